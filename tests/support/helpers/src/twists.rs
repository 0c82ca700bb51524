//! What the harnesses of `transactions!` share. These are macros, so that this crate needs no suite or store.

/// Adds the messages of a play to a transaction or step.
#[macro_export]
macro_rules! emit {
    ($tx:ident, $play:ident, $twist:ident) => {{
        use idem_conformance::transactions::Twist;
        let message = idem_core::outbox::Message::json("row", "row")?;
        if $twist == Some(Twist::TwoMoreMessages) {
            for id in $tx.emit_all([message.clone(), message.clone()]).await? {
                $play.emitted.tell(&id);
            }
        }
        let message = if $twist == Some(Twist::StableId) { message.stable_id() } else { message };
        let id = $tx.emit(message).await;
        if $twist != Some(Twist::DatabaseRollsBack) {
            $play.emitted.tell(&id?);
        }
    }};
}

/// The statement with which Postgres plays a twist.
#[macro_export]
macro_rules! postgres_twist {
    ($twist:ident) => {{
        use idem_conformance::transactions::Twist;
        match $twist {
            Some(Twist::DatabaseRollsBack) => "SELECT 1 / 0",
            Some(Twist::MessageFails) => "ALTER TABLE idempotency_key_outbox ADD CHECK (false) NOT VALID",
            Some(Twist::RecordFails) => "ALTER TABLE idempotency_key ADD CHECK (false) NOT VALID",
            Some(Twist::CommitFails) => {
                "DO 'BEGIN CREATE TABLE twist (n int UNIQUE INITIALLY DEFERRED);
                 INSERT INTO twist VALUES (1), (1); END'"
            }
            _ => "SELECT '' AS value",
        }
    }};
}

//! What the completion of one operation writes, and how it is sent in a shared transaction or alone.

use std::{sync::Arc, time::Duration};

use idem_core::{
    StoredResponse,
    error::{StoreError, StoreErrorKind},
    outbox::{Message, MessageId},
    store::{Claim, RecoveryPoint},
};
use sqlx::{
    SqlStr,
    postgres::{PgArguments, PgConnection},
};

use crate::{
    connection::{Connections, Failure, after_sending, code_of},
    outbox,
};

pub(crate) const COMMITTING: &str = "commit";

/// A statement of the application.
pub(crate) struct Query {
    pub(crate) sql: SqlStr,
    pub(crate) arguments: PgArguments,
    pub(crate) is_persistent: bool,
    pub(crate) needs_one_row: bool,
}

/// Everything that the end of one operation writes.
pub(crate) struct Writes {
    pub(crate) claim: Arc<Claim>,
    pub(crate) deferred: Option<RecoveryPoint>,
    pub(crate) statements: Vec<Query>,
    pub(crate) messages: Vec<(MessageId, Message)>,
    pub(crate) response: StoredResponse,
    pub(crate) retention: Duration,
}

/// Why the statements were not all done.
pub(crate) enum WriteError {
    /// A repeat may succeed, as after a deadlock or a lost connection.
    Transient(StoreError),
    Permanent(StoreError),
}

impl Writes {
    /// The round trips of [`send`](Self::send). All messages go in one statement.
    pub(crate) fn trips(&self) -> usize {
        self.statements.len() + self.messages.len().min(1)
    }

    /// Sends the statements and the messages.
    pub(crate) async fn send(
        &self,
        connections: &Connections,
        tx: &mut PgConnection,
    ) -> Result<(), WriteError> {
        for (index, statement) in self.statements.iter().enumerate() {
            let failed = |why: &str| refusal(StoreErrorKind::Unavailable, index, why);
            let query = sqlx::query_with(statement.sql.clone(), statement.arguments.clone());
            let query = query.persistent(statement.is_persistent && connections.has_named_statements());
            let done = query.execute(&mut *tx).await.map_err(|error| {
                let why =
                    code_of(&error).map_or("got no answer".to_owned(), |code| format!("failed with {code}"));
                let failure = after_sending(error);
                let is_transient = matches!(
                    failure,
                    Failure::Conflict(_) | Failure::Locked(_) | Failure::Other(StoreErrorKind::Unknown, _)
                ) && !failure.has_wrong_values();
                let error = failed(&why).with_source(failure.not_done().into_error(COMMITTING));
                if is_transient { WriteError::Transient(error) } else { WriteError::Permanent(error) }
            })?;
            if statement.needs_one_row && done.rows_affected() != 1 {
                return Err(WriteError::Permanent(failed(&format!(
                    "affected {} rows instead of 1",
                    done.rows_affected()
                ))));
            }
        }
        let added = outbox::insert(connections, tx, Some(self.claim.fence().operation), &self.messages);
        added.await.map_err(WriteError::Permanent)
    }
}

pub(crate) fn refusal(kind: StoreErrorKind, index: usize, why: &str) -> StoreError {
    StoreError::new(kind, COMMITTING).because(format!("statement {} of the write set {why}", index + 1))
}

//! A macro that writes the methods with which one store forwards calls to another.

/// In an implementation of a store's trait, `__forward!(self, self.store => sweep find)` writes these
/// methods. Their types have to be in scope. Not a stable interface.
///
/// `__forward!(for Store)` is for a store with the field `keyring`, whose code for the four traits is on
/// `Unencrypted(Store)`. It sends every call through [`Encrypted`](crate::encryption::Encrypted) if there is
/// a keyring, so that no method can forget it.
#[doc(hidden)]
#[macro_export]
macro_rules! __forward {
    ($this:ident, $to:expr => $($name:ident)+) => { $($crate::__forward!(@$name ($this, $to));)+ };
    (for $store:ident) => {
        /// The store as it reads and writes its tables, below the encryption.
        #[derive(Debug)]
        pub(crate) struct Unencrypted(pub(crate) $store);

        const _: () = {
            use std::{ops::{Deref, Range}, time::{Duration, SystemTime}};
            use $crate::{*, admin::{*, copy::*}, encryption::Encrypted, error::StoreError, outbox::*, store::*};
            use uuid::Uuid;

            impl Deref for Unencrypted {
                type Target = $store;
                fn deref(&self) -> &$store { &self.0 }
            }
            fn calls(store: &$store) -> Box<dyn $crate::service::Backend> {
                match (Unencrypted(store.clone()), &store.keyring) {
                    (store, Some(keyring)) => Box::new(Encrypted::new(store, keyring.clone())),
                    (store, None) => Box::new(store),
                }
            }
            #[deny(clippy::missing_trait_methods)]
            const _: () = {
                impl KeyStore for $store { $crate::__forward!(self, calls(self) => KeyStore); }
                impl Admin for $store { $crate::__forward!(self, calls(self) => Admin); }
                impl Search for $store { $crate::__forward!(self, calls(self) => Search); }
                impl OutboxStore for $store { $crate::__forward!(self, calls(self) => OutboxStore); }
            };
        };
    };
    (@KeyStore ($this:ident, $to:expr)) => { $crate::__forward!($this, $to => claim look renew checkpoint complete
        release ended key_status cancel_key max_recovery_data identity takes_unsynced_claims
        takes_start_records); };
    (@Admin ($this:ident, $to:expr)) => { $crate::__forward!($this, $to => sweep stuck find resolve decisions
        drop_answers sweep_decisions erase_scope export_rows import_rows log_actions list_log); };
    (@Search ($this:ident, $to:expr)) => { $crate::__forward!($this, $to => search latest_decisions place
        list_records count_begun count_states messages_of list_jobs find_messages failing_events
        tables_with_row_security); };
    (@OutboxStore ($this:ident, $to:expr)) => { $crate::__forward!($this, $to => claim_messages mark_published
        mark_failed release_messages wait_for_messages wait_for_jobs is_in_progress outbox_depth dead_letters
        emit_again retry_dead_letters discard_dead_letters discard_messages); };

    (@claim $to:tt) => { $crate::__forward!($to claim<'a>(request: &'a ClaimRequest) -> ClaimOutcome); };
    (@look $to:tt) => { $crate::__forward!($to
        look<'a>(request: &'a ClaimRequest) -> Option<ClaimOutcome>); };
    (@renew $to:tt) => { $crate::__forward!($to renew<'a>(claim: &'a Claim, lease: Duration) -> ()); };
    (@checkpoint $to:tt) => { $crate::__forward!($to
        checkpoint<'a, 'b>(claim: &'a Claim, point: &'b RecoveryPoint, repeat: Repeat) -> ()); };
    (@complete $to:tt) => { $crate::__forward!($to
        complete<'a, 'b>(claim: &'a Claim, response: &'b StoredResponse, retention: Duration) -> ()); };
    (@release $to:tt) => { $crate::__forward!($to
        release<'a>(claim: &'a Claim, retention: Duration) -> ()); };
    (@ended $to:tt) => { $crate::__forward!($to ended<'a>(claim: &'a Claim)); };
    (@key_status $to:tt) => { $crate::__forward!($to key_status<'a>(id: &'a KeyId) -> KeyStatus); };
    (@cancel_key $to:tt) => { $crate::__forward!($to
        cancel_key<'a>(id: &'a KeyId, retention: Duration) -> KeyStatus); };
    (@max_recovery_data $to:tt) => { $crate::__forward!($to max_recovery_data -> usize); };
    (@identity $to:tt) => { $crate::__forward!($to identity -> Option<String>); };
    (@takes_unsynced_claims $to:tt) => { $crate::__forward!($to takes_unsynced_claims -> bool); };
    (@takes_start_records $to:tt) => { $crate::__forward!($to takes_start_records -> bool); };

    (@sweep $to:tt) => { $crate::__forward!($to sweep<>(limit: u32) -> u64); };
    (@stuck $to:tt) => { $crate::__forward!($to stuck<>(limit: u32) -> Vec<Stuck>); };
    (@find $to:tt) => { $crate::__forward!($to find<'a>(id: &'a KeyId) -> Option<Record>); };
    (@resolve $to:tt) => { $crate::__forward!($to
        resolve<'a, 'b, 'c>(seen: &'a Record, decision: &'b Decision, decided: &'c Decided, retention: Duration) -> ()); };
    (@decisions $to:tt) => { $crate::__forward!($to decisions<'a>(id: &'a KeyId) -> Vec<LoggedDecision>); };
    (@drop_answers $to:tt) => { $crate::__forward!($to
        drop_answers<>(older_than: Duration, limit: u32) -> u64); };
    (@sweep_decisions $to:tt) => { $crate::__forward!($to
        sweep_decisions<>(older_than: Duration, limit: u32) -> u64); };
    (@erase_scope $to:tt) => { $crate::__forward!($to
        erase_scope<'a>(scope: &'a Scope, dry_run: bool) -> Erased); };
    (@export_rows $to:tt) => { $crate::__forward!($to
        export_rows<'a>(table: Table, after: Option<&'a Row>) -> Vec<Row>); };
    (@import_rows $to:tt) => { $crate::__forward!($to import_rows<'a>(rows: &'a [Row]) -> ()); };
    (@log_actions $to:tt) => { $crate::__forward!($to
        log_actions<'a>(actions: &'a [$crate::admin::LogEntry]) -> u64); };
    (@list_log $to:tt) => { $crate::__forward!($to list_log<'a>(table: $crate::admin::LogTable,
        filter: &'a $crate::admin::LogFilter) -> Vec<$crate::admin::LogEntry>); };

    (@search $to:tt) => { $crate::__forward!($to search<'a, 'b>(wanted: &'a Wanted<'b>) -> Vec<Record>); };
    (@latest_decisions $to:tt) => { $crate::__forward!($to
        latest_decisions<>() -> Vec<(KeyId, LoggedDecision)>); };
    (@place $to:tt) => { $crate::__forward!($to place<>() -> (String, SystemTime)); };
    (@list_records $to:tt) => { $crate::__forward!($to list_records<'a>(filter: &'a Filter) -> Listing); };
    (@count_begun $to:tt) => { $crate::__forward!($to count_begun<>(span: Range<SystemTime>) -> u64); };
    (@count_states $to:tt) => { $crate::__forward!($to count_states<>(newest: u32) -> Counts); };
    (@messages_of $to:tt) => { $crate::__forward!($to
        messages_of<>(operation: OperationId) -> Vec<StoredMessage>); };
    (@list_jobs $to:tt) => { $crate::__forward!($to list_jobs<'a>(filter: &'a JobFilter) -> JobListing); };
    (@find_messages $to:tt) => { $crate::__forward!($to
        find_messages<'a>(ids: &'a [Uuid]) -> Vec<StoredMessage>); };
    (@failing_events $to:tt) => { $crate::__forward!($to failing_events<>(limit: u32) -> Vec<StoredMessage>); };
    (@tables_with_row_security $to:tt) => { $crate::__forward!($to
        tables_with_row_security<>() -> Vec<(String, bool)>); };

    (@claim_messages $to:tt) => { $crate::__forward!($to
        claim_messages<'a, 'b>(request: &'a BatchRequest, cursor: &'b mut Cursor) -> Option<Vec<ClaimedMessage>>); };
    (@mark_published $to:tt) => { $crate::__forward!($to
        mark_published<'a>(token: Uuid, ids: &'a [MessageId], keep: Duration) -> u64); };
    (@mark_failed $to:tt) => { $crate::__forward!($to
        mark_failed<'a>(token: Uuid, failed: &'a [FailedMessage]) -> Vec<MessageId>); };
    (@release_messages $to:tt) => { $crate::__forward!($to
        release_messages<'a>(token: Uuid, ids: &'a [MessageId]) -> u64); };
    (@wait_for_messages $to:tt) => { $crate::__forward!($to wait_for_messages<'a>(cursor: &'a mut Cursor)); };
    (@wait_for_jobs $to:tt) => { $crate::__forward!($to wait_for_jobs<'a>(cursor: &'a mut Cursor)); };
    (@is_in_progress $to:tt) => { $crate::__forward!($to is_in_progress<'a>(id: &'a KeyId) -> bool); };
    (@outbox_depth $to:tt) => { $crate::__forward!($to outbox_depth<>() -> Depth); };
    (@dead_letters $to:tt) => { $crate::__forward!($to dead_letters<>(limit: u32) -> Vec<DeadLetter>); };
    (@emit_again $to:tt) => { $crate::__forward!($to emit_again<'a>(ids: &'a [MessageId]) -> u64); };
    (@retry_dead_letters $to:tt) => { $crate::__forward!($to
        retry_dead_letters<'a>(ids: &'a [MessageId]) -> u64); };
    (@discard_dead_letters $to:tt) => { $crate::__forward!($to
        discard_dead_letters<'a>(ids: &'a [MessageId]) -> u64); };
    (@discard_messages $to:tt) => { $crate::__forward!($to discard_messages<'a>(ids: &'a [MessageId]) -> u64); };

    (output) => { () };
    (output $ok:ty) => { Result<$ok, StoreError> };
    // A method as `async_trait` declares it: each reference has a lifetime of its own.
    (($this:ident, $to:expr) $name:ident<$($life:lifetime),*>($($value:ident: $type:ty),*) $(-> $ok:ty)?) => {
        fn $name<'this, $($life,)* 'call>(&'this $this, $($value: $type),*)
            -> std::pin::Pin<Box<dyn Future<Output = $crate::__forward!(output $($ok)?)> + Send + 'call>>
        where 'this: 'call, $($life: 'call,)* Self: 'call {
            Box::pin(async move { $to.$name($($value),*).await })
        }
    };
    (($this:ident, $to:expr) $name:ident -> $type:ty) => { fn $name(&$this) -> $type { $to.$name() } };
}

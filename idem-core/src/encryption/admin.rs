//! [`Admin`] for an encrypted store: the calls of operators and of the worker.

use std::time::Duration;

use async_trait::async_trait;

use super::Encrypted;
use crate::{
    KeyId, Scope,
    admin::{
        Admin, Decided, Decision, Erased, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::StoreError,
    journal::encrypted,
    store::{Record, state::check_resolve},
};

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<S: Admin> Admin for Encrypted<S> {
    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        let mut stuck = self.store.stuck(limit).await?;
        stuck.iter_mut().for_each(Stuck::unmark_route);
        Ok(Stuck::longest(stuck, limit))
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        self.store.find(id).await?.map(|record| self.open(record).map_err(|why| why.at("find"))).transpose()
    }

    /// If the journal cannot be decrypted, the only possible decision is to complete the operation with a
    /// response.
    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        // The store cannot compare sealed journals, so the decision is checked here.
        let mut without_journal = Record { point: None, ..seen.clone() };
        let is_journal_sealed =
            seen.point.as_ref().is_some_and(|point| encrypted::sealed(point.data()).is_some());
        let completes_unreadable = is_journal_sealed && matches!(decision, Decision::Complete(_));
        check_resolve(if completes_unreadable { &without_journal } else { seen }, decision, retention)?;
        if let Some(request) =
            without_journal.request.as_mut().filter(|it| self.keyring.seals() && it.sealed().is_none())
        {
            *request = request.seal(&self.keyring, &seen.id);
        }
        let sealed = match decision {
            Decision::Complete(response) => Decision::Complete(self.seal_response(&seen.id, response)),
            Decision::NotDone => Decision::NotDone,
            Decision::Resume(point) => {
                Decision::Resume(self.seal_point(&seen.id, point, "resolve")?.with_doubt(point.keeps_doubt()))
            }
        };
        self.store.resolve(&without_journal, &sealed, decided, retention).await
    }

    crate::__forward!(self, self.store => sweep decisions drop_answers sweep_decisions erase_scope
        export_rows import_rows log_actions list_log);
}

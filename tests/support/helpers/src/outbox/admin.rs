//! The keys beside the outbox, the sweep of both, and the searches of operators.

use std::{
    cmp::Reverse,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStatus, KeyStore, StoredResponse,
    admin::{
        Admin, Decided, Decision, JobFilter, JobListing, LoggedDecision, Search, Stuck, Wanted,
        copy::{self, StoredMessage},
    },
    error::StoreError,
    outbox::measure,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat},
};
use uuid::Uuid;

use super::{
    MemoryOutbox,
    table::{Position, Row, Stage},
};

impl KeyStore for MemoryOutbox {
    idem_core::__forward!(self, self.keys => KeyStore);
}

#[async_trait]
impl Admin for MemoryOutbox {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let records = self.keys.sweep(limit).await?;
        let swept = records + self.sweep_messages(u64::from(limit) - records);
        if swept < u64::from(limit) {
            measure(self).await;
        }
        Ok(swept)
    }

    idem_core::__forward!(self, self.keys => stuck find resolve decisions);
}

#[async_trait]
impl Search for MemoryOutbox {
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let mut found = Vec::new();
        for row in self.rows_of_keys(copy::Table::Records).await? {
            if let copy::Row::Record(record) = row
                && wanted.matches(&record)
            {
                found.push(*record);
            }
        }
        found.sort_by_key(|record| Reverse(record.created_at));
        found.truncate(wanted.limit() as usize);
        Ok(found)
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        let mut latest = Vec::new();
        for row in self.rows_of_keys(copy::Table::Decisions).await? {
            if let copy::Row::Decisions(id, decisions) = row {
                latest.extend(decisions.into_iter().map(|decision| (id.clone(), decision)));
            }
        }
        latest.sort_by_key(|(_, decision)| Reverse(decision.at));
        latest.truncate(100);
        Ok(latest)
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Ok(("memory".to_owned(), self.time()))
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        let is_wanted = |row: &Row| {
            row.message.content_type().starts_with("application/vnd.idem.job.")
                && !row.is_published()
                && row.is_dead() == filter.is_dead
                && filter.topic.as_ref().is_none_or(|topic| topic == row.message.topic())
        };
        let cursor = |it: &StoredMessage| (it.dead_at.unwrap_or(it.due_at), it.position, it.id);
        let table = &self.state().table;
        let jobs = table.numbered_rows().filter(|(_, row)| is_wanted(row)).map(without_content);
        let mut page = JobListing::default();
        page.messages = jobs.filter(|it| cursor(it) > filter.after).collect();
        page.messages.sort_by_key(cursor);
        if page.messages.len() > filter.limit as usize {
            page.messages.truncate(filter.limit as usize);
            page.next = page.messages.last().map(cursor);
        }
        Ok(page)
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        let with_content = |(position, row): (Position, &Row)| {
            let mut stored = without_content((position, row));
            stored.headers = row.message.encode_headers();
            stored.payload = row.message.payload().clone();
            stored
        };
        let table = &self.state().table;
        Ok(table.numbered_rows().filter(|(_, row)| ids.contains(&row.id.uuid())).map(with_content).collect())
    }
}

impl MemoryOutbox {
    fn sweep_messages(&self, limit: u64) -> u64 {
        let now = self.now();
        let table = &mut self.state().table;
        let is_expired =
            |row: &Row| matches!(row.stage, Stage::Published { expires_at, .. } if expires_at <= now);
        let expired = table.rows().filter(|row| is_expired(row)).map(|row| row.id);
        let ids: Vec<_> = expired.take(usize::try_from(limit).unwrap_or(usize::MAX)).collect();
        table.delete(&ids, is_expired)
    }

    async fn rows_of_keys(&self, table: copy::Table) -> Result<Vec<copy::Row>, StoreError> {
        let mut rows = Vec::new();
        loop {
            let page = self.keys.export_rows(table, rows.last()).await?;
            if page.is_empty() {
                return Ok(rows);
            }
            rows.extend(page);
        }
    }
}

fn without_content((position, row): (Position, &Row)) -> StoredMessage {
    let time = |micros: i64| SystemTime::UNIX_EPOCH + Duration::from_micros(micros.unsigned_abs());
    let mut stored = StoredMessage::default();
    stored.id = row.id.uuid();
    stored.position = position.cast_signed();
    stored.operation = row.operation;
    stored.topic = row.message.topic().into();
    stored.order_key = row.message.order_key().map(str::to_owned);
    stored.content_type = row.message.content_type().into();
    stored.created_at = time(row.created_at);
    stored.due_at = time(row.due_at);
    stored.token = row.token;
    stored.tries = row.tries.cast_signed();
    stored.error.clone_from(&row.error);
    stored.dead_at = row.dead_since().map(time);
    if let Stage::Published { since, expires_at } = row.stage {
        stored.published_at = Some(time(since));
        stored.expires_at = Some(time(expires_at));
    }
    stored
}

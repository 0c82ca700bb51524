//! Erasing a scope, and copying. This store has no inbox and no outbox.

use std::{
    collections::{BTreeSet, HashSet},
    time::{Duration, SystemTime},
};

use idem_core::{
    KeyId, Scope,
    admin::{
        Erased,
        copy::{Row, Table},
    },
    error::{StoreError, StoreErrorKind},
    store::{Record, RepeatUntil, State, Transition},
};

use super::MemoryStore;

impl MemoryStore {
    pub(super) fn erase(&self, scope: &Scope, dry_run: bool) -> Erased {
        let (mut erased, mut open) = (Erased::default(), HashSet::new());
        let is_own = |record: &Record| record.id.scope() == scope;
        self.shards.each(|records| {
            for record in records.values().filter(|record| is_own(record) && !record.is_tombstone()) {
                if record.state == State::InProgress {
                    erased.leave_open(&record.id);
                    open.insert(record.operation);
                } else {
                    erased.records += 1;
                }
            }
            let rule =
                |record: &Record| is_own(record).then(|| idem_core::store::state::tombstone(record))?;
            records.entomb(rule, if dry_run { 0 } else { usize::MAX }, &self.room);
        });
        self.log().retain(|id, entries| {
            entries.retain(|entry| {
                let goes = id.scope() == scope && !open.contains(&entry.operation);
                erased.decisions += u64::from(goes);
                dry_run || !goes
            });
            !entries.is_empty()
        });
        self.actions().retain(|entry| {
            let goes = entry.key.as_ref().is_some_and(|id| id.scope() == scope)
                && entry.operation.is_none_or(|operation| !open.contains(&operation));
            erased.decisions += u64::from(goes);
            dry_run || !goes
        });
        erased
    }

    pub(super) fn export(&self, table: Table, after: (&str, &str)) -> Vec<Row> {
        let mut ids = BTreeSet::new();
        let mut offer = |id: &KeyId| {
            if (id.scope().as_str(), id.key().as_str()) > after
                && ids.insert(id.clone())
                && ids.len() > Row::PAGE
            {
                ids.pop_last();
            }
        };
        if table == Table::Records {
            self.shards.each(|records| records.values().for_each(|record| offer(&record.id)));
        } else if table == Table::Decisions {
            self.log().keys().for_each(offer);
        }
        let rows = ids.into_iter().filter_map(|id| {
            if table == Table::Records {
                let record = self.shards.with(&id, |records| records.get(&id).cloned())?;
                return Some(Row::Record(Box::new(in_micros(record))));
            }
            let mut entries = self.log().get(&id)?.clone();
            for entry in &mut entries {
                round(&mut entry.at);
            }
            Some(Row::Decisions(id, entries))
        });
        let mut bytes = 0;
        rows.take_while(|row| {
            let has_room = bytes < Row::PAGE_BYTES;
            bytes += row.size();
            has_room
        })
        .collect()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "this store has no other table")]
    pub(super) fn import(&self, row: &Row) -> Result<(), StoreError> {
        match row {
            Row::Record(record) => self.step(&record.id, |old, _| Transition {
                write: old.is_none().then(|| Record::clone(record)),
                answer: Ok(()),
            }),
            Row::Decisions(id, entries) => {
                self.log().entry(id.clone()).or_insert_with(|| entries.clone());
                Ok(())
            }
            _ => Err(StoreError::new(StoreErrorKind::Invalid, "import_rows")
                .because("the memory store has no inbox and no outbox")),
        }
    }
}

/// Cuts the times to microseconds, as the other stores keep them, so that a copy compares as equal.
fn in_micros(mut record: Record) -> Record {
    let Record { claimed_at, lease_until, created_at, expires_at, repeat_until, state, .. } = &mut record;
    [claimed_at, lease_until, created_at, expires_at].into_iter().for_each(round);
    if let RepeatUntil::At(end) = repeat_until {
        round(end);
    }
    if let State::Completed { ended_at, .. } | State::Failed { ended_at } = state {
        round(ended_at);
    }
    record
}

fn round(time: &mut SystemTime) {
    let nanos = time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.subsec_nanos() % 1000);
    *time -= Duration::from_nanos(nanos.into());
}

//! Reads all records, and notes for each payment of the export which call has made it.
//!
//! A call *has* an id that is a whole value in its result or, without a result, in the response. It *owns* a
//! payment by that id, or by a provider key. Only one owner is kept for each payment, so memory does not grow
//! with the store.

use std::{collections::BTreeMap, time::SystemTime};

use idem_console::{
    __command::{refused, values_in},
    Desk, Refused,
};
use idem_core::{
    Fingerprint, KeyId,
    admin::{Filter, Recorded},
    engine::ProviderKey,
    store::{OperationId, Record, State},
};

use super::export::Export;

const PAGE: u32 = 500;
/// How many unreadable records are named.
const NAMED: usize = 100;

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Owner {
    pub(super) id: KeyId,
    pub(super) operation: OperationId,
    pub(super) fingerprint: Fingerprint,
    pub(super) created_at: SystemTime,
    pub(super) effect: String,
    pub(super) is_open: bool,
    /// The status of the response, if the operation has one.
    pub(super) status: Option<u16>,
    /// Each decision raises the fencing token.
    pub(super) may_have_decisions: bool,
    pub(super) has_id: bool,
    /// The call has a result without this id, or is recorded as not done.
    pub(super) disagrees: bool,
}

/// What the records say about one payment.
#[derive(Default)]
pub(super) struct Evidence {
    /// The call that explains it best.
    pub(super) owner: Option<Owner>,
    /// Some call has its id, be it the owner or another one.
    pub(super) is_a_result: bool,
    /// Another payment that has moved money, and that one of its owners owns too.
    pub(super) of_same_call: Option<usize>,
}

#[derive(Default)]
pub(super) struct Owners {
    /// By the place of the payment in the export.
    pub(super) evidence: Vec<Evidence>,
    pub(super) records: usize,
    pub(super) unreadable: usize,
    pub(super) unreadable_names: Vec<String>,
    pub(super) has_seen_effect: bool,
    pub(super) has_matched_id: bool,
    pub(super) has_matched_key: bool,
}

/// One effect of a record. Without `recorded`, the record says that no call was carried out.
#[derive(Default)]
struct Call {
    recorded: Option<Recorded>,
    keys: Vec<ProviderKey>,
}

/// Reads the records to their end, however many there are.
pub(super) async fn find_owners(
    desk: &Desk,
    export: &Export,
    effects: &[String],
    progress: &mut (dyn FnMut(usize) + Send),
) -> Result<Owners, Refused> {
    let mut owners = Owners::default();
    owners.evidence.resize_with(export.payments.len(), Evidence::default);
    let mut filter = Filter::default();
    filter.limit = PAGE;
    loop {
        let page = desk.store().list_records(&filter).await?;
        for record in &page.records {
            if let Some(value) = record.sealed().first() {
                return refused(format!(
                    "{} cannot be audited, because {value}. Give that key with --keyring or IDEM_KEYRING",
                    record.id.name()
                ));
            }
            owners.read(record, export, effects);
        }
        for name in page.unreadable {
            owners.note_unreadable(name);
        }
        progress(owners.records);
        let Some(next) = page.next else { return Ok(owners) };
        filter.before = next;
    }
}

impl Owners {
    fn note_unreadable(&mut self, name: String) {
        self.unreadable += 1;
        if self.unreadable_names.len() < NAMED {
            self.unreadable_names.push(name);
        }
    }

    fn read(&mut self, record: &Record, export: &Export, effects: &[String]) {
        let Ok(recorded) = Recorded::of(record) else { return self.note_unreadable(record.id.name()) };
        self.records += 1;
        let response = match &record.state {
            State::Completed { response, .. } => Some(response),
            State::InProgress | State::Failed { .. } => None,
        };
        for (effect, call) in calls(record, recorded, effects, !export.by_key.is_empty()) {
            self.has_seen_effect |= call.recorded.is_some();
            let lacks_result = call.recorded.as_ref().is_some_and(|it| it.result.is_none());
            let content = if lacks_result {
                response.map(|it| &it.body()[..])
            } else {
                call.recorded.as_ref().and_then(|it| it.result.as_deref()).map(str::as_bytes)
            };
            let payments = self.owned(export, content.unwrap_or_default(), &call.keys);
            for (&at, &has_id) in &payments {
                let owner = Owner {
                    id: record.id.clone(),
                    operation: record.operation,
                    fingerprint: record.fingerprint,
                    created_at: record.created_at,
                    effect: effect.clone(),
                    is_open: record.state.ended_at().is_none(),
                    status: response.map(idem_core::StoredResponse::status),
                    may_have_decisions: record.token > 1,
                    has_id,
                    disagrees: !has_id && !lacks_result,
                };
                let other = payments.keys().copied().find(|other| *other != at && export.has_moved(*other));
                if let Some(evidence) = self.evidence.get_mut(at) {
                    evidence.add(owner, other);
                }
            }
        }
    }

    /// Returns the places of the payments that a call owns, each with whether the call has its id.
    fn owned(&mut self, export: &Export, content: &[u8], keys: &[ProviderKey]) -> BTreeMap<usize, bool> {
        let keys = keys.iter().flat_map(|key| [key.hex(), key.uuid()]);
        let by_key = keys.filter_map(|key| export.by_key.get(key.as_str())).flatten();
        let mut owned: BTreeMap<_, _> = by_key.map(|at| (*at, false)).collect();
        self.has_matched_key |= !owned.is_empty();
        for at in values(content).iter().filter_map(|value| export.by_id.get(value.as_str())) {
            owned.insert(*at, true);
            self.has_matched_id = true;
        }
        owned
    }
}

impl Evidence {
    fn add(&mut self, owner: Owner, of_same_call: Option<usize>) {
        self.is_a_result |= owner.has_id;
        self.of_same_call = self.of_same_call.or(of_same_call);
        // An open operation may still book the payment. Among ended ones, the oldest has made it.
        let rank = |it: &Owner| (!it.is_open, !it.has_id, it.created_at);
        if self.owner.as_ref().is_none_or(|known| rank(&owner) < rank(known)) {
            self.owner = Some(owner);
        }
    }
}

/// Returns the calls of the named effects, by their names.
fn calls(
    record: &Record,
    recorded: Vec<Recorded>,
    names: &[String],
    needs_keys: bool,
) -> BTreeMap<String, Call> {
    let is_named = |effect: &str| {
        names
            .iter()
            .any(|name| name.strip_suffix('*').map_or(name == effect, |start| effect.starts_with(start)))
    };
    let mut calls = BTreeMap::<String, Call>::new();
    for effect in recorded.into_iter().filter(|it| is_named(&it.name)) {
        calls.insert(effect.name.clone(), Call { recorded: Some(effect), keys: Vec::new() });
    }
    if !needs_keys {
        return calls;
    }
    for (effect, key) in record.keys_of_effects().into_iter().filter(|(effect, _)| is_named(effect)) {
        calls.entry(effect).or_default().keys.push(key);
    }
    // A call that was taken for not done may have left nothing in the journal.
    for name in names.iter().filter(|name| !name.ends_with('*')) {
        calls
            .entry(name.clone())
            .or_insert_with(|| Call { recorded: None, keys: vec![record.provider_key(name)] });
    }
    calls
}

/// A response that is no JSON may be the bare id.
fn values(content: &[u8]) -> Vec<String> {
    match serde_json::from_slice(content) {
        Ok(json) => values_in(&json),
        Err(_) => vec![String::from_utf8_lossy(content).trim().to_owned()],
    }
}

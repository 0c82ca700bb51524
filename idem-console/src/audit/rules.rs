//! Decides for each payment whether a person has to look at it. The first rule that fits wins.

use std::collections::HashMap;

use idem_core::Scope;
use uuid::Uuid;

use super::{
    export::{Export, Payment},
    id_list::IdList,
    owners::{Owner, Owners},
};

pub(super) enum Verdict<'a> {
    /// The books have a text that is no id, in this line.
    NoId(usize, &'a str),
    Payment(&'a Payment, Option<&'a Owner>, Class<'a>),
}

pub(super) enum Class<'a> {
    /// It is booked, and has moved no money.
    Unpaid,
    /// No call has its id, and this other payment has its key or its call.
    SameCall(&'a Payment),
    /// This earlier payment was made for the same request under another scope.
    OtherScope(&'a Payment),
    Open,
    Unbooked,
}

#[derive(Default)]
pub(super) struct Verdicts<'a> {
    pub(super) findings: Vec<Verdict<'a>>,
    pub(super) open: Vec<Verdict<'a>>,
    pub(super) accepted: usize,
}

impl<'a> Verdicts<'a> {
    pub(super) fn of(export: &'a Export, booked: &'a IdList, accepted: &IdList, owners: &'a Owners) -> Self {
        let same_key = same_keys(export);
        let other_scope = other_scopes(export, owners);
        let payment_at = |at: Option<&usize>| export.payments.get(*at?);
        let mut verdicts = Self::default();
        for (line, text) in booked.no_ids() {
            // Many rows can have such a text, so accepting one would hide all later ones.
            verdicts.add(Verdict::NoId(line, text), false);
        }
        for (at, payment) in export.payments.iter().enumerate() {
            let evidence = owners.evidence.get(&at);
            let owner = evidence.and_then(|it| it.owner.as_ref());
            let same_call = same_key.get(&at).or(evidence.and_then(|it| it.of_same_call.as_ref()));
            let same_call = same_call.filter(|_| !evidence.is_some_and(|it| it.is_had_by_a_call));
            let is_booked = booked.has(&payment.id);
            let class = if !payment.has_moved {
                is_booked.then_some(Class::Unpaid)
            } else if let Some(other) = payment_at(same_call) {
                Some(Class::SameCall(other))
            } else if let Some(first) = payment_at(other_scope.get(&at)) {
                Some(Class::OtherScope(first))
            } else if is_booked {
                None
            } else if owner.is_some_and(|it| it.is_open) {
                Some(Class::Open)
            } else {
                Some(Class::Unbooked)
            };
            if let Some(class) = class {
                verdicts.add(Verdict::Payment(payment, owner, class), accepted.has(&payment.id));
            }
        }
        verdicts
    }

    fn add(&mut self, verdict: Verdict<'a>, is_accepted: bool) {
        if is_accepted {
            self.accepted += 1;
        } else if matches!(verdict, Verdict::Payment(_, _, Class::Open)) {
            self.open.push(verdict);
        } else {
            self.findings.push(verdict);
        }
    }
}

/// For each paid id that shares a provider key with another paid id, returns the place of that one.
fn same_keys(export: &Export) -> HashMap<usize, usize> {
    let mut others = HashMap::new();
    for places in export.by_key.values() {
        let paid: Vec<_> = places.iter().copied().filter(|at| export.has_moved(*at)).collect();
        let Some(&first) = paid.first() else { continue };
        for &at in paid.iter().filter(|at| **at != first) {
            others.insert(at, first);
            others.entry(first).or_insert(at);
        }
    }
    others
}

/// Finds payments whose request was paid before under another scope, and returns the place of the first payment.
///
/// Only a random key shows that, since two accounts may each have an `order-1`. So may two jobs.
fn other_scopes(export: &Export, owners: &Owners) -> HashMap<usize, usize> {
    let mut requests = HashMap::<_, Vec<(&Owner, usize)>>::new();
    for (&at, evidence) in owners.evidence.iter().filter(|(at, _)| export.has_moved(**at)) {
        let Some(owner) = &evidence.owner else { continue };
        if let Ok(key) = Uuid::try_parse(owner.id.key().as_str())
            && !owner.id.scope().as_str().starts_with(Scope::JOB_PREFIX)
        {
            requests.entry((key, owner.fingerprint.to_bytes(), &owner.effect)).or_default().push((owner, at));
        }
    }
    let mut firsts = HashMap::new();
    for calls in requests.values() {
        let Some((first, place)) = calls.iter().min_by_key(|(owner, at)| (owner.created_at, *at)) else {
            continue;
        };
        let later = calls.iter().filter(|(owner, _)| owner.id.scope() != first.id.scope());
        firsts.extend(later.map(|(_, at)| (*at, *place)));
    }
    firsts
}

//! Decides for each payment whether a person has to look at it. The first rule that fits wins.

use std::{
    cmp::Ordering,
    collections::{HashMap, HashSet},
    time::SystemTime,
};

use idem_core::Scope;
use uuid::Uuid;

use super::{
    books::Books,
    export::Export,
    owners::{Owner, Owners},
    payment::Payment,
};

pub(super) enum Verdict<'a> {
    /// The books have a text that is no id, in this line.
    NoId(usize, &'a str),
    /// A row has moved money, and has no id.
    RowWithoutId(&'a Payment),
    Payment(&'a Payment, Option<&'a Owner>, Class<'a>),
}

pub(super) enum Class<'a> {
    /// It is booked, and has moved no money.
    Unpaid,
    /// It is booked, and its money has come back.
    Undone,
    /// The booked sum is not the paid one.
    OtherSum,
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
    /// The ids that are booked although no row has paid them, also the accepted ones.
    pub(super) unpaid: HashSet<&'a str>,
}

impl<'a> Verdicts<'a> {
    pub(super) fn of(export: &'a Export, books: &'a Books, owners: &'a Owners) -> Self {
        let same_key = same_keys(export);
        let other_scope = other_scopes(export, owners);
        let payment_at = |at: Option<&usize>| export.payments.get(*at?);
        let mut verdicts = Self::default();
        // Many rows can have such a text, so accepting one would hide all later ones.
        verdicts.findings.extend(books.no_ids().into_iter().map(|(line, text)| Verdict::NoId(line, text)));
        verdicts.findings.extend(export.without_id.iter().map(Verdict::RowWithoutId));
        for (at, (payment, evidence)) in export.payments.iter().zip(&owners.evidence).enumerate() {
            let owner = evidence.owner.as_ref();
            let same_call = same_key.get(&at).or(evidence.of_same_call.as_ref());
            let same_call = same_call.filter(|_| !evidence.is_a_result);
            let class = if !payment.has_moved() {
                without_money(payment)
            } else if let Some(other) = payment_at(same_call) {
                Some(Class::SameCall(other))
            } else if let Some(first) = payment_at(other_scope.get(&at)) {
                Some(Class::OtherScope(first))
            } else if payment.is_booked() {
                (!payment.sums.agree()).then_some(Class::OtherSum)
            } else if owner.is_some_and(|it| it.is_open) {
                Some(Class::Open)
            } else {
                Some(Class::Unbooked)
            };
            if matches!(class, Some(Class::Unpaid)) {
                verdicts.unpaid.insert(&payment.id);
            }
            if let Some(class) = class {
                verdicts.add(Verdict::Payment(payment, owner, class), payment.is_accepted);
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

/// Judges an id that has moved no money, or whose money has all come back.
fn without_money(payment: &Payment) -> Option<Class<'static>> {
    let sums = &payment.sums;
    let has_amounts = !sums.all().is_empty();
    let is_booked_as_paid = if has_amounts { sums.has_booked_money() } else { payment.is_booked() };
    let has_undone_rows = payment.undone_rows > 0;
    let has_paid_rows = payment.paid_rows > 0;
    if is_booked_as_paid && has_undone_rows {
        Some(Class::Undone)
    } else if is_booked_as_paid && !has_paid_rows {
        Some(Class::Unpaid)
    } else if has_undone_rows && !has_paid_rows {
        // The payment is older than the export, so its sum is unknown.
        None
    } else {
        (!sums.agree()).then_some(Class::OtherSum)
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
    let mut requests = Vec::new();
    for (at, evidence) in owners.evidence.iter().enumerate().filter(|(at, _)| export.has_moved(*at)) {
        let Some(owner) = &evidence.owner else { continue };
        if let Ok(key) = Uuid::try_parse(owner.id.key().as_str())
            && !owner.id.scope().as_str().starts_with(Scope::JOB_PREFIX)
        {
            requests.push(Request { key, owner, at });
        }
    }
    requests.sort_unstable_by(|one, other| one.compare(other).then_with(|| one.age().cmp(&other.age())));
    let mut firsts = HashMap::new();
    for calls in requests.chunk_by(|one, other| one.compare(other).is_eq()) {
        let Some((first, later)) = calls.split_first() else { continue };
        let later = later.iter().filter(|it| it.owner.id.scope() != first.owner.id.scope());
        firsts.extend(later.map(|it| (it.at, first.at)));
    }
    firsts
}

/// The request with a random key that has made the payment at this place.
struct Request<'a> {
    key: Uuid,
    owner: &'a Owner,
    at: usize,
}

impl Request<'_> {
    /// Two are equal if they have made the same call, whatever their scopes.
    fn compare(&self, other: &Self) -> Ordering {
        let call = |it: &Self| (it.owner.fingerprint.to_bytes(), &it.owner.effect);
        self.key.cmp(&other.key).then_with(|| call(self).cmp(&call(other)))
    }

    fn age(&self) -> (SystemTime, usize) {
        (self.owner.created_at, self.at)
    }
}

//! Each release is killed with open requests and jobs, and the next one takes over.
//!
//! The time moves only while no server runs, so the order alone decides who finishes an operation.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use idem_test_kit::{Bank, Mood, TestStore, on_both};
use tokio::time::{sleep, timeout};

use crate::{
    app::{TABLE, booked, days},
    bank,
    process::{Process, Release, Settings},
    server::{GRACE, test_name},
};

on_both! {
    each_key_is_charged_and_booked_once_through_every_switch
    each_key_is_charged_and_booked_once_with_encryption_under_a_nested_router
}

const SWITCHES: [(Release, Release); 4] = [
    (Release::ByHand, Release::Service),
    (Release::Service, Release::BackWithName),
    (Release::BackWithName, Release::Service),
    (Release::Service, Release::BackWithoutName),
];

async fn each_key_is_charged_and_booked_once_through_every_switch<S: TestStore>() {
    switch_and_go_back::<S>("/members", false).await;
}

async fn each_key_is_charged_and_booked_once_with_encryption_under_a_nested_router<S: TestStore>() {
    switch_and_go_back::<S>("/v1/members", true).await;
}

async fn switch_and_go_back<S: TestStore>(path: &'static str, is_encrypted: bool) {
    let (store, place) = S::open().await;
    store.execute(TABLE).await;
    let bank = Bank::default();
    let settings =
        Settings { database: place.url().to_owned(), bank: bank::serve(&bank).await, is_encrypted };
    let mut club = Story { store, bank, settings, path, paid: BTreeMap::new(), cancelled: BTreeSet::new() };
    for (old, new) in SWITCHES {
        let members = Members::of(old, new);
        club.kill_after_the_charges(old, &members).await;
        club.finish_by_retries(old, new, &members).await;
        club.finish_by_worker(new, &members).await;
        club.pass_a_period(new).await;
    }
    // The successors that the last release has queued run too.
    club.pass_a_period(Release::BackWithoutName).await;
}

/// The members who join before one switch. Each is named for what happens to its request or first renewal.
struct Members {
    waiting: String,
    cancelled_before: String,
    cancelled_after: String,
    run_early: String,
    retried_request: String,
    abandoned_request: String,
    killed_in_relay: String,
    killed_in_run: String,
}

impl Members {
    fn of(old: Release, new: Release) -> Self {
        let name = |fate: &str| format!("{old:?} to {new:?}: {fate}");
        Self {
            waiting: name("waiting"),
            cancelled_before: name("cancelled before"),
            cancelled_after: name("cancelled after"),
            run_early: name("run early"),
            retried_request: name("retried request"),
            abandoned_request: name("abandoned request"),
            killed_in_relay: name("killed in relay"),
            killed_in_run: name("killed in run"),
        }
    }
}

struct Story<S> {
    store: S,
    bank: Bank,
    settings: Settings,
    path: &'static str,
    /// For how many periods each member should have been charged.
    paid: BTreeMap<String, u32>,
    cancelled: BTreeSet<String>,
}

impl<S: TestStore> Story<S> {
    async fn kill_after_the_charges(&mut self, old: Release, members: &Members) {
        let server = self.start(old).await;
        for (path, member) in [
            (self.path, &members.waiting),
            (self.path, &members.cancelled_before),
            (self.path, &members.cancelled_after),
            (self.path, &members.killed_in_relay),
            (self.path, &members.killed_in_run),
            (self.path, &members.run_early),
            ("/run", &members.run_early),
        ] {
            server.post(path, member).await;
            self.expect_charge(member);
        }
        self.cancel(&server, &members.cancelled_before).await;

        self.bank.books().mood = Mood::Hangs;
        let open = [
            (self.path, &members.retried_request),
            (self.path, &members.abandoned_request),
            ("/queue", &members.killed_in_relay),
            ("/run", &members.killed_in_run),
        ];
        for (path, member) in open {
            tokio::spawn(server.request(path, member).send());
            self.expect_charge(member);
        }
        until("the bank has charged", async || self.bank.ledger().len() >= self.payments(&[]).len()).await;
        server.kill().await;
        self.bank.books().mood = Mood::Pays;
        self.audit(&open.map(|(_, member)| member)).await;
    }

    /// The leases end, and the worker's grace does not. So only the client and the relay try again.
    async fn finish_by_retries(&mut self, old: Release, new: Release, members: &Members) {
        self.store.elapse(GRACE / 4).await;
        let server = self.start(new).await;
        assert_eq!(server.post(self.path, &members.retried_request).await, format!("{new:?}"));
        assert_eq!(server.post(self.path, &members.waiting).await, format!("{old:?}"), "it is no replay");
        self.cancel(&server, &members.cancelled_after).await;
        let open = [&members.abandoned_request, &members.killed_in_run];
        until("the relay has finished its job", async || self.has_booked_all_but(&open).await).await;
        server.stop().await;
        self.audit(&open).await;
    }

    async fn finish_by_worker(&self, new: Release, members: &Members) {
        self.store.elapse(GRACE).await;
        let server = self.start(new).await;
        until("the worker has finished the rest", async || self.has_booked_all_but(&[]).await).await;
        assert_eq!(server.post(self.path, &members.abandoned_request).await, format!("{new:?}"));
        server.stop().await;
        self.audit(&[]).await;
    }

    /// Every waiting message becomes due, including those whose jobs were cancelled or have run early.
    async fn pass_a_period(&mut self, release: Release) {
        let due = self.waiting_messages().await;
        self.store.elapse(days(60)).await;
        self.bank.forget_keys();
        let server = self.start(release).await;
        until("the due jobs have ended", async || self.waiting_messages().await.is_disjoint(&due)).await;
        server.stop().await;
        let active: Vec<_> = self.paid.keys().filter(|it| !self.cancelled.contains(*it)).cloned().collect();
        for member in &active {
            self.expect_charge(member);
        }
        self.audit(&[]).await;
        assert_eq!(self.waiting_messages().await.len(), active.len(), "each renewal queues one successor");
    }

    async fn start(&self, release: Release) -> Process {
        Process::start(test_name(S::DIALECT), release, &self.settings).await
    }

    async fn cancel(&mut self, server: &Process, member: &str) {
        assert_eq!(server.post("/cancel", member).await, "cancelled");
        self.cancelled.insert(member.to_owned());
    }

    fn expect_charge(&mut self, member: &str) {
        *self.paid.entry(member.to_owned()).or_default() += 1;
    }

    /// Returns the expected payments, sorted, without the last one of each member in `open`.
    fn payments(&self, open: &[&String]) -> Vec<String> {
        let mut payments = Vec::new();
        for (member, periods) in &self.paid {
            let periods = periods - u32::from(open.contains(&member));
            payments.extend((0..periods).map(|period| format!("{member}/{period}")));
        }
        payments.sort();
        payments
    }

    async fn has_booked_all_but(&self, open: &[&String]) -> bool {
        booked(&self.store).await.len() >= self.payments(open).len()
    }

    async fn audit(&self, open: &[&String]) {
        assert_eq!(self.bank.ledger(), self.payments(&[]), "the charges");
        assert_eq!(booked(&self.store).await, self.payments(open), "the rows");
    }

    async fn waiting_messages(&self) -> BTreeSet<String> {
        let select = "SELECT CAST(id AS text) FROM idempotency_key_outbox WHERE published_at IS NULL";
        self.store.texts(select).await.into_iter().collect()
    }
}

/// Waits until the condition holds. The limit only ends a test that hangs.
async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(Duration::from_mins(2), waiting).await.is_ok(), "waited in vain until {what}");
}

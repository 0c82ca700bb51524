//! The release that is wired by hand is killed with open requests and jobs, and the service takes over.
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

const JOIN: &str = "/v1/members";

on_both! {
    each_key_is_charged_and_booked_once_through_the_switch
}

async fn each_key_is_charged_and_booked_once_through_the_switch<S: TestStore>() {
    let (store, place) = S::open().await;
    store.execute(TABLE).await;
    let bank = Bank::default();
    let settings = Settings { database: place.url().to_owned(), bank: bank::serve(&bank).await };
    let mut club = Story { store, bank, settings, paid: BTreeMap::new(), cancelled: BTreeSet::new() };
    let members = Members::new();
    club.kill_after_the_charges(&members).await;
    club.finish_by_retries(&members).await;
    club.finish_by_worker(&members).await;
    club.pass_a_period().await;
    // The successors that the service has queued run too.
    club.pass_a_period().await;
}

/// The members who join before the switch. Each is named for what happens to its request or first renewal.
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
    fn new() -> Self {
        Self {
            waiting: "waiting".to_owned(),
            cancelled_before: "cancelled before".to_owned(),
            cancelled_after: "cancelled after".to_owned(),
            run_early: "run early".to_owned(),
            retried_request: "retried request".to_owned(),
            abandoned_request: "abandoned request".to_owned(),
            killed_in_relay: "killed in relay".to_owned(),
            killed_in_run: "killed in run".to_owned(),
        }
    }
}

struct Story<S> {
    store: S,
    bank: Bank,
    settings: Settings,
    /// For how many periods each member should have been charged.
    paid: BTreeMap<String, u32>,
    cancelled: BTreeSet<String>,
}

impl<S: TestStore> Story<S> {
    async fn kill_after_the_charges(&mut self, members: &Members) {
        let server = self.start(Release::ByHand).await;
        for (path, member) in [
            (JOIN, &members.waiting),
            (JOIN, &members.cancelled_before),
            (JOIN, &members.cancelled_after),
            (JOIN, &members.killed_in_relay),
            (JOIN, &members.killed_in_run),
            (JOIN, &members.run_early),
            ("/run", &members.run_early),
        ] {
            server.post(path, member).await;
            self.expect_charge(member);
        }
        self.cancel(&server, &members.cancelled_before).await;

        self.bank.books().mood = Mood::Hangs;
        let open = [
            (JOIN, &members.retried_request),
            (JOIN, &members.abandoned_request),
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
    async fn finish_by_retries(&mut self, members: &Members) {
        self.store.elapse(GRACE / 4).await;
        let server = self.start(Release::Service).await;
        assert_eq!(server.post(JOIN, &members.retried_request).await, "Service");
        assert_eq!(server.post(JOIN, &members.waiting).await, "ByHand", "it is no replay");
        self.cancel(&server, &members.cancelled_after).await;
        let open = [&members.abandoned_request, &members.killed_in_run];
        until("the relay has finished its job", async || self.has_booked_all_but(&open).await).await;
        server.stop().await;
        self.audit(&open).await;
    }

    async fn finish_by_worker(&self, members: &Members) {
        self.store.elapse(GRACE).await;
        let server = self.start(Release::Service).await;
        until("the worker has finished the rest", async || self.has_booked_all_but(&[]).await).await;
        assert_eq!(server.post(JOIN, &members.abandoned_request).await, "Service");
        server.stop().await;
        self.audit(&[]).await;
    }

    /// Every waiting message becomes due, including those whose jobs were cancelled or have run early.
    async fn pass_a_period(&mut self) {
        let due = self.waiting_messages().await;
        self.store.elapse(days(60)).await;
        self.bank.forget_keys();
        let server = self.start(Release::Service).await;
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

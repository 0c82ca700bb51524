//! A shop whose clients leave after one failure, its worker, and its operator.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    admin::{Decided, Doubt},
    engine::{Completed, EffectName},
    store::{ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat, StoredRequest},
    worker::{Finding, Handler, OpenEffect, Worker},
};
use tokio::time::{Instant, sleep};

use crate::{
    provider::{Kind, Order, Provider},
    store::Store,
};

pub(crate) const WINDOW: Duration = Duration::from_hours(6);
/// What is left of the lease of a process that crashes.
const REST_OF_LEASE: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) store: Store,
    pub(crate) provider: Provider,
    /// Its calls run at most once, so the worker asks about them instead of repeating them.
    pub(crate) reconciles: bool,
}

fn id(order: usize) -> KeyId {
    KeyId::new(Scope::new("shop").unwrap(), order.to_string().parse().unwrap())
}

impl Shop {
    /// Its provider is up.
    pub(crate) fn new() -> Self {
        Self { store: Store::new(false), provider: Provider::down_for(Duration::ZERO), reconciles: false }
    }

    /// Returns the worker of a new process, which has the routes `pay` and `other`.
    pub(crate) fn worker(&self) -> Worker {
        let store = self.store.admin();
        let engine = Engine::new(Arc::clone(&store));
        let handler = || {
            let shop = self.clone();
            let decode = |data: Bytes| Ok(str::from_utf8(&data)?.parse::<usize>()?);
            Handler::new(&engine, Policy::default(), decode, move |op, order| {
                shop.clone().pay(op, order, false)
            })
        };
        let worker = Worker::new(&store).finish("pay", handler()).finish("other", handler());
        let provider = self.provider.clone();
        worker.reconcile(EffectName::new("charge"), async move |open: OpenEffect| {
            let is_known = provider.call(open.case.id.key().as_str().parse()?).await;
            Ok(if is_known { Finding::Happened(1) } else { Finding::StillUnknown })
        })
    }

    async fn pay(self, mut op: Operation, order: usize, is_client: bool) -> Result<Completed, BoxError> {
        let kind = self.provider.change(order, |order| order.kind);
        let effect = if self.reconciles { Effect::at_most_once() } else { Effect::keyed(WINDOW) };
        let call = async |_| {
            let works = if is_client { kind == Kind::Unbookable } else { self.provider.call(order).await };
            if works { Ok(1) } else { Err(Fault::unknown("500")) }
        };
        op.effect("charge", effect, call).await?;
        if matches!(kind, Kind::Unbookable | Kind::SettledUnbookable) {
            return Err("the booking fails".into());
        }
        self.provider.change(order, |order| order.booked = Some(Instant::now()));
        Ok(op.complete(StoredResponse::new(201, "")?).await?)
    }

    fn add(&self, kind: Kind, ready: Instant) -> usize {
        let mut books = self.provider.books();
        let ready = ready.max(self.provider.back_at);
        books.orders.push(Order { kind, ready, first_repeat: None, booked: None });
        books.orders.len() - 1
    }

    /// A client sends a new order, whose run fails. Returns its number.
    pub(crate) async fn fail(&self, route: &str, kind: Kind) -> usize {
        let order = self.add(kind, Instant::now());
        self.send(order, StoredRequest::new(route, order.to_string()).unwrap()).await;
        order
    }

    /// The worker's tries of this order fail before they write anything.
    pub(crate) async fn fail_undecodable(&self) {
        let order = self.add(Kind::Bad, Instant::now());
        self.send(order, StoredRequest::new("pay", "no number").unwrap()).await;
    }

    async fn send(&self, order: usize, request: StoredRequest) {
        let engine = Engine::new(self.store.admin());
        let prepared = engine.prepare(id(order), Fingerprint::of("pay").finish(), &Policy::default());
        let shop = self.clone();
        assert!(prepared.store_request(request).run(move |op| shop.pay(op, order, true)).await.is_err());
    }

    /// Leaves the record of a process that has died in the call of a fresh order.
    pub(crate) async fn crash(&self) {
        let order = self.add(Kind::Fresh, Instant::now() + REST_OF_LEASE);
        let store = self.store.admin();
        let claim =
            ClaimRequest::new(id(order), Fingerprint::of("pay").finish(), REST_OF_LEASE, Policy::RETENTION);
        let claim = claim.unwrap().with_request(StoredRequest::new("pay", order.to_string()).unwrap());
        let Ok(ClaimOutcome::Claimed(claim)) = store.claim(&claim).await else { panic!("the key is free") };
        let (open, repeat) =
            if self.reconciles { ("never", Repeat::Never) } else { ("keyed", Repeat::Until(WINDOW)) };
        let journal = format!(r#"{{"v":1,"effects":[{{"name":"charge","open":"{open}"}}]}}"#);
        store.checkpoint(&claim, &RecoveryPoint::new(1, "charge", journal).unwrap(), repeat).await.unwrap();
    }

    /// The operator records that the order's call has happened, as soon as no worker runs it.
    pub(crate) async fn settle(self, order: usize) {
        let store = self.store.admin();
        let decided = Decided::new("the operator", "paid").unwrap();
        loop {
            let seen = store.find(&id(order)).await.unwrap().unwrap();
            let decision = Doubt::of(&seen).unwrap().happened("charge", &1).unwrap().resume().unwrap();
            if store.resolve(&seen, &decision, &decided, Policy::RETENTION).await.is_ok() {
                return self.provider.change(order, |order| order.ready = Instant::now());
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns how many minutes each order of this kind has waited for its booking so far, the shortest first.
    pub(crate) fn waits(&self, kind: Kind) -> Vec<f64> {
        let books = self.provider.books();
        let wait = |it: &Order| it.booked.unwrap_or_else(Instant::now).duration_since(it.ready);
        let orders = books.orders.iter().filter(|it| it.kind == kind);
        let mut waits: Vec<_> = orders.map(|it| wait(it).as_secs_f64() / 60.0).collect();
        assert!(!waits.is_empty(), "no order is {kind:?}");
        waits.sort_by(f64::total_cmp);
        waits
    }

    pub(crate) fn booked(&self) -> usize {
        self.provider.books().orders.iter().filter(|it| it.booked.is_some()).count()
    }
}

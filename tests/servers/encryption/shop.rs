//! A service that puts a marker into every field, and counts its calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, StoredResponse,
    admin::{Decided, Decision},
    engine::{Answer, Completed, EffectName, RunError},
    outbox::{MemoryPublisher, Message, Outgoing, Relay},
    store::StoredRequest,
    worker::{Finding, Handler, Worker},
};
use idem_test_kit::{OperationTx as _, TestStore};

use crate::id;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Usual,
    /// Its journal is stored in parts.
    Long,
    /// It fails after its charge and its step.
    Stopped,
    /// The provider refuses.
    Refused,
    Doubt,
}

#[derive(Clone)]
pub(crate) struct Shop<S> {
    pub(crate) store: S,
    pub(crate) engine: Engine,
    pub(crate) calls: Arc<AtomicUsize>,
    marker: &'static str,
}

impl<S: TestStore> Shop<S> {
    pub(crate) fn new(store: S, marker: &'static str) -> Self {
        Self { engine: Engine::new(store.clone()), store, calls: Arc::default(), marker }
    }

    /// Another process of the same service.
    pub(crate) fn with(&self, store: S) -> Self {
        Self { engine: Engine::new(store.clone()), store, ..self.clone() }
    }

    pub(crate) fn text(&self, field: &str) -> String {
        format!("{} {field}.", self.marker)
    }

    pub(crate) fn answer(&self) -> StoredResponse {
        StoredResponse::json(201, &self.text("answer")).unwrap().header("link", self.text("header"))
    }

    pub(crate) fn message(&self, field: &str) -> Message {
        Message::json("ordered", &self.text(field))
            .unwrap()
            .header("note", self.text("message header"))
            .unwrap()
    }

    async fn work(self, mut op: Operation, kind: Kind) -> Result<Completed, BoxError> {
        let charge = EffectName::new("charge").reference(self.text("reference"));
        let call = async |_| match kind {
            Kind::Refused => Err(idem::Fault::NotDone("declined".into())),
            Kind::Usual | Kind::Long | Kind::Stopped | Kind::Doubt => {
                self.calls.fetch_add(1, Relaxed);
                if kind == Kind::Doubt {
                    Err(std::io::Error::other(self.text("error")))?
                } else {
                    Ok(self.text("result"))
                }
            }
        };
        op.effect(charge, Effect::at_most_once(), call).await?;
        self.store.emit_in_step(&mut op, "reserve", self.message("payload"), self.text("step")).await?;
        for number in 0..if kind == Kind::Long { 40 } else { 1 } {
            op.record(format!("value {number}"), self.text("value").repeat(20)).await?;
        }
        if kind == Kind::Stopped {
            return Err(self.text("failure").into());
        }
        let mut tx = self.store.begin(op).await?;
        tx.emit_all(vec![self.message("payload")]).await?;
        Ok(tx.complete(self.answer()).await?)
    }

    pub(crate) async fn order(&self, id: &KeyId, kind: Kind) -> Result<Answer, RunError<BoxError>> {
        let (shop, request) = (self.clone(), StoredRequest::new("orders", self.text("request")).unwrap());
        let run = self.engine.prepare(id.clone(), Fingerprint::of("order").finish(), &Policy::default());
        run.route("orders".to_owned()).store_request(request).run(move |op| shop.work(op, kind)).await
    }

    /// It finds each charge, and finishes each order.
    pub(crate) fn worker(&self) -> Worker {
        let (shop, request, finding) = (self.clone(), self.text("request"), self.text("finding"));
        let read = move |data| {
            assert_eq!(data, request, "a handler gets only plain requests");
            Ok(())
        };
        let handler = Handler::new(&self.engine, Policy::default(), read, move |op, ()| {
            shop.clone().work(op, Kind::Usual)
        });
        let look = move |_| std::future::ready(Ok(Finding::Happened(finding.clone())));
        Worker::new(&self.store)
            .grace(Duration::ZERO)
            .finish("orders", handler)
            .reconcile(EffectName::new("charge"), look)
    }

    pub(crate) async fn decide(
        &self,
        id: &KeyId,
        decision: &Decision,
    ) -> Result<(), idem::error::StoreError> {
        let (seen, decided) = (self.store.find(id).await?.unwrap(), Decided::new("anna", "asked").unwrap());
        self.store.resolve(&seen, decision, &decided, Policy::RETENTION).await
    }

    pub(crate) async fn add(&self) {
        let mut tx = self.store.pool().begin().await.unwrap();
        self.store.add(&mut tx, self.message("own payload")).await;
        self.store.add_all(&mut tx, vec![self.message("own payload")]).await;
        tx.commit().await.unwrap();
    }

    pub(crate) async fn publish(&self) -> Vec<Outgoing> {
        let (broker, mut messages) = MemoryPublisher::bounded(1000);
        let relay = Relay::new(self.store.clone(), broker);
        while relay.pass().await.unwrap().published > 0 {}
        std::iter::from_fn(|| messages.try_recv().ok()).collect()
    }

    /// Writes each field on each path that both stores have.
    ///
    /// The worker gets `spare_passes`, a second apart, because a slow Redis can keep the hint of an ended run.
    pub(crate) async fn use_every_path(&self, spare_passes: usize) {
        for kind in [Kind::Usual, Kind::Long, Kind::Stopped, Kind::Doubt] {
            drop(self.order(&id(), kind).await);
        }
        // The first pass finishes one and looks the other up, and the second finishes that one.
        let mut settled = 0;
        for pass in 0..2 + spare_passes {
            if pass >= 2 {
                if settled == 3 {
                    break;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            let report = self.worker().pass().await.unwrap();
            assert_eq!(report.unsettled, 0);
            settled += report.settled;
        }
        assert_eq!(settled, 3);
        let decided = id();
        drop(self.order(&decided, Kind::Doubt).await);
        let answer = StoredResponse::new(201, self.text("decided")).unwrap();
        self.decide(&decided, &Decision::Complete(answer)).await.unwrap();
        for kind in [Kind::Stopped, Kind::Doubt] {
            drop(self.order(&id(), kind).await);
        }
        self.add().await;
    }
}

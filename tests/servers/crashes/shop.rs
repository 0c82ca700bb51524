//! The work of the processes that are killed: a step, a charge, and the transaction that ends the operation.

use std::{net::SocketAddr, str::FromStr, time::Duration};

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope, StoredResponse,
    engine::{Answer, RunError},
    fingerprint::Fingerprints,
    outbox::Message,
};

use crate::provider;

pub(crate) const LEASE: Duration = Duration::from_mins(1);

/// Whether the charge may be repeated after an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Repeatable,
    Keyed,
    AtMostOnce,
}

impl Kind {
    fn effect(self) -> Effect {
        match self {
            Self::Repeatable => Effect::repeatable(),
            Self::Keyed => Effect::keyed(Duration::from_hours(24)),
            Self::AtMostOnce => Effect::at_most_once(),
        }
    }
}

impl FromStr for Kind {
    type Err = BoxError;

    fn from_str(name: &str) -> Result<Self, BoxError> {
        [Self::Repeatable, Self::Keyed, Self::AtMostOnce]
            .into_iter()
            .find(|kind| format!("{kind:?}") == name)
            .ok_or_else(|| format!("no kind: {name}").into())
    }
}

/// One run of the one operation.
pub(crate) async fn run(
    store: &PostgresStore,
    provider: SocketAddr,
    kind: Kind,
) -> Result<Answer, RunError<BoxError>> {
    let engine = Engine::new(store.clone());
    let store = store.clone();
    let work = async move |mut op: Operation| {
        let draft: i64 = store
            .step(&mut op, "drafted", async |tx| {
                let insert = sqlx::query_scalar("INSERT INTO draft DEFAULT VALUES RETURNING id");
                Ok(insert.fetch_one(&mut **tx).await?)
            })
            .await?;
        let charge: u64 = op
            .effect("charge", kind.effect(), async |key| Ok(provider::charge(provider, &key.hex()).await?))
            .await?;
        let mut tx = store.begin(op).await?;
        sqlx::query("INSERT INTO orders (draft) VALUES ($1)").bind(draft).execute(&mut *tx).await?;
        tx.emit(Message::json("charged", &charge)?).await?;
        Ok::<_, BoxError>(tx.complete(StoredResponse::json(201, &charge)?).await?)
    };
    engine.run(key(), print(), &Policy::default().lease(LEASE), work).await
}

fn key() -> KeyId {
    KeyId::new(Scope::new("tenant-1").unwrap(), "order-1".parse().unwrap())
}

fn print() -> Fingerprints {
    let mut bytes = [1; 33];
    bytes[0] = 1;
    Fingerprints::new(Fingerprint::from_bytes(bytes))
}

//! The ways in which the crate reaches the server.

use std::time::Duration;

use idem_core::{
    BoxError, Engine, Operation, Policy,
    engine::Answer,
    outbox::{MemoryPublisher, Message, Relay},
};
use idem_postgres::PostgresStore;
use idem_test_support::Postgres;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection, Row as _};

use crate::rig::{Rig, answer, id, patient, print};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Path {
    Keys,
    Begin,
    BeginIn,
    WriteSet,
    Step,
    Outbox,
    Relay,
    Inbox,
    Migrate,
    Check,
}

pub(super) async fn shop(server: &Postgres) -> Rig {
    let rig = Rig::on(server, 4, patient()).await;
    rig.sql("CREATE TABLE orders (item text NOT NULL)").await;
    rig
}

/// Counts with a simple query, which is safe behind every pooler.
pub(super) async fn count(rig: &Rig, rows: &str) -> i64 {
    rig.direct.fetch_one(AssertSqlSafe(format!("SELECT count(*) FROM {rows}"))).await.unwrap().get(0)
}

pub(super) async fn order(connection: &mut PgConnection, name: &str) -> Result<(), BoxError> {
    sqlx::query("INSERT INTO public.orders VALUES ($1)")
        .bind(name)
        .persistent(false)
        .execute(connection)
        .await?;
    Ok(())
}

impl Path {
    pub(super) const ALL: [Self; 10] = [
        Self::Keys,
        Self::Begin,
        Self::BeginIn,
        Self::WriteSet,
        Self::Step,
        Self::Outbox,
        Self::Relay,
        Self::Inbox,
        Self::Migrate,
        Self::Check,
    ];

    pub(super) fn is_begun_by_caller(self) -> bool {
        matches!(self, Self::BeginIn | Self::Outbox | Self::Inbox)
    }

    pub(super) fn writes(self) -> bool {
        !matches!(self, Self::Migrate | Self::Check)
    }

    /// A part of one of its statements.
    pub(super) fn statement(self) -> &'static str {
        match self {
            Self::Keys | Self::BeginIn | Self::WriteSet => "SET status = 'completed'",
            Self::Step => "SET checkpoint",
            Self::Begin | Self::Outbox | Self::Relay => "_outbox",
            Self::Inbox => "_inbox",
            Self::Migrate => "BEGIN",
            Self::Check => "fsync",
        }
    }

    pub(super) fn commits_with(self, sql: &str) -> bool {
        if matches!(self, Self::Keys | Self::Relay) {
            sql.contains(self.statement())
        } else {
            sql == "COMMIT"
        }
    }

    /// Returns the name of its key, event or topic.
    pub(super) async fn prepare(self, rig: &Rig, number: usize) -> String {
        let name = format!("{self:?}{number}");
        if self == Self::Relay {
            Self::Outbox.go(&rig.store, &name).await.unwrap();
        }
        name
    }

    /// Succeeds if the caller may take the work for done.
    pub(super) async fn go(self, store: &PostgresStore, name: &str) -> Result<(), BoxError> {
        match self {
            Self::Keys | Self::Begin | Self::BeginIn | Self::WriteSet | Self::Step => {
                return self.operate(store, name).await;
            }
            Self::Outbox => {
                let mut tx = store.pool().begin().await?;
                store.outbox().add(&mut tx, Message::json(name, &1)?).await?;
                store.commit(tx).await?;
            }
            Self::Relay => {
                let (publisher, _received) = MemoryPublisher::bounded(1000);
                if Relay::new(store.clone(), publisher).pass().await?.published == 0 {
                    return Err("nothing was published".into());
                }
            }
            Self::Inbox => {
                let mut tx = store.pool().begin().await?;
                if store.inbox().once(&mut tx, "shop", name).await? {
                    order(&mut tx, name).await?;
                    store.commit(tx).await?;
                }
            }
            Self::Migrate => {
                assert_eq!(store.migration().await?, "");
                store.migrate().await?;
            }
            Self::Check => drop(store.check().await?),
        }
        Ok(())
    }

    async fn operate(self, store: &PostgresStore, name: &str) -> Result<(), BoxError> {
        let (engine, key, store, name) =
            (Engine::new(store.clone()), id(name), store.clone(), name.to_owned());
        let work = move |mut op: Operation| async move {
            if self == Self::WriteSet {
                let order = sqlx::query("INSERT INTO public.orders VALUES ($1)").bind(&name);
                return Ok(store.write_set(op).execute(order).complete(answer()).await?);
            }
            if self == Self::Step {
                let name = name.clone();
                store.step(&mut op, "order", async move |tx| order(tx, &name).await).await?;
            }
            let mut tx = if self == Self::Begin {
                store.begin(op).await?
            } else if self == Self::BeginIn {
                store.begin_in(store.pool().begin().await?, op).await?
            } else {
                return Ok::<_, BoxError>(op.complete(answer()).await?);
            };
            order(&mut tx, &name).await?;
            tx.emit(Message::json(&*name, &1)?).await?;
            Ok(tx.complete(answer()).await?)
        };
        match engine.run(key, print(1), &Policy::default().settle_within(Duration::from_secs(8)), work).await
        {
            Ok(Answer::Executed(_) | Answer::Replayed(_)) => Ok(()),
            other => Err(format!("{other:?}").into()),
        }
    }

    /// Looks from another connection.
    pub(super) async fn is_done_once(self, rig: &Rig, name: &str) {
        let rows = match self {
            Self::Keys => "idempotency_key WHERE status = 'completed' AND key",
            Self::Begin | Self::BeginIn | Self::WriteSet | Self::Step | Self::Inbox => "orders WHERE item",
            Self::Outbox => "idempotency_key_outbox WHERE topic",
            Self::Relay => "idempotency_key_outbox WHERE published_at IS NOT NULL AND topic",
            Self::Migrate | Self::Check => return,
        };
        assert_eq!(count(rig, &format!("{rows} = '{name}'")).await, 1, "{name}");
    }
}

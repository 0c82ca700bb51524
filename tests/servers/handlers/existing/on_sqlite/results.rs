//! Results that idem could not record.

use std::{
    io,
    sync::{Arc, Mutex},
};

use axum::{Router, routing::post};
use idem::{
    engine::data_layer::{WriteId, write_once},
    prelude::*,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sqlx::SqlitePool;

use super::{
    cases::rig::{Rig, restock, send},
    commit, refuse,
};

#[derive(Clone, Serialize, Deserialize)]
struct User {
    name: String,
    #[serde(skip_serializing)]
    #[expect(dead_code, reason = "only serde uses it")]
    password_hash: String,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all(serialize = "lowercase"))]
enum Token {
    Secret,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sends a request twice whose write adds a unit and returns `result`. Returns the statuses and the units in stock.
async fn write_with<T>(result: T) -> ([u16; 2], i64)
where
    T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let rig = Rig::new().await;
    let pool = SqlitePool::connect(&rig.tables.url).await.unwrap();
    let app = rig.app.clone();
    let handler = async move |mut op: Operation| {
        let write = async |id: WriteId| {
            let mut tx = pool.begin().await?;
            sqlx::query("UPDATE stock SET units = units + 1").execute(&mut *tx).await?;
            commit(tx, id, result).await
        };
        let written = write_once(&mut op, "write", Effect::repeatable(), &*app.repository, write).await?;
        written.map(drop).map_err(|refusal| refuse(&refusal))
    };
    let idem =
        Idempotency::recommended(Engine::new(rig.app.store.clone()), |_| Scope::new(7).ok()).store_requests();
    let router = Router::new().route("/stock", post(idem.resumable(handler)));
    let statuses = [send(router.clone(), restock()).await.0, send(router, restock()).await.0];
    assert_eq!(rig.tables.number("SELECT count(*) FROM done").await, 1, "a result or a refusal is stored");
    (statuses, rig.tables.units().await)
}

fn user() -> User {
    User { name: "secret".to_owned(), password_hash: "secret".to_owned() }
}

#[tokio::test]
async fn a_result_that_is_too_large_or_does_not_decode_is_refused_before_its_commit() {
    let largest = Policy::MAX_RESULT - r#"{"Ok":""}"#.len();
    assert_eq!(write_with("x".repeat(largest)).await, ([200, 200], 2));
    assert_eq!(write_with("x".repeat(largest + 1)).await, ([422, 422], 1));
    assert_eq!(write_with(user()).await, ([422, 422], 1));
    assert_eq!(write_with(f64::NAN).await, ([422, 422], 1));
    assert_eq!(write_with(Some(None::<i64>)).await, ([422, 422], 1));
}

#[tokio::test]
async fn the_log_names_a_missing_field_and_no_value() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    assert_eq!([write_with(user()).await, write_with(Token::Secret).await], [([422, 422], 1); 2]);
    let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    assert_eq!(text.matches("a data error").count(), 2, "{text}");
    assert!(text.contains("password_hash") && !text.contains("secret"), "{text}");
}

//! Hosted servers and their proxies, which refuse a login with a message of their own.

use std::{
    mem,
    sync::{Arc, Mutex},
};

use futures_util::future::join_all;
use idem_core::{KeyStore as _, error::StoreErrorKind};
use idem_postgres::PostgresStore;
use idem_test_support::postgres;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tokio::{
    io::{self, AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::settings;
use crate::rig::{Rig, asks, id, pool_to};

const FULL: &str = "max clients reached";

/// Gets whether a login carries the store's settings, and returns the message with which to refuse it.
type Rule = Box<dyn FnMut(bool) -> Option<&'static str> + Send>;

/// A proxy that refuses logins with the code XX000, and forwards the others.
struct Gate {
    options: PgConnectOptions,
    rule: Arc<Mutex<Rule>>,
    connections: Arc<Mutex<JoinSet<io::Result<()>>>>,
}

impl Gate {
    async fn before(rig: &Rig) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let rule: Arc<Mutex<Rule>> = Arc::new(Mutex::new(Box::new(|_| None)));
        let shared = Arc::clone(&rule);
        let connections = Arc::new(Mutex::new(JoinSet::new()));
        let accepted = Arc::clone(&connections);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                accepted.lock().unwrap().spawn(log_in(client, Arc::clone(&shared)));
            }
        });
        Self {
            options: rig.database.options().host("127.0.0.1").port(port).ssl_mode(PgSslMode::Disable),
            rule,
            connections,
        }
    }

    fn refuse(&self, rule: impl FnMut(bool) -> Option<&'static str> + Send + 'static) {
        *self.rule.lock().unwrap() = Box::new(rule);
    }

    /// Also ends a login that has passed the gate and that the server does not list yet.
    async fn hang_up(&self) {
        let mut connections = mem::take(&mut *self.connections.lock().unwrap());
        connections.shutdown().await;
    }

    async fn store(&self) -> PostgresStore {
        PostgresStore::with(pool_to(self.options.clone(), 8), settings(30_000)).await.unwrap()
    }
}

async fn log_in(mut client: TcpStream, rule: Arc<Mutex<Rule>>) -> io::Result<()> {
    let length = client.read_u32().await?;
    let mut startup = vec![0; length as usize - 4];
    client.read_exact(&mut startup).await?;
    let has_settings = String::from_utf8_lossy(&startup).contains("plan_cache_mode");
    let refusal = rule.lock().unwrap()(has_settings);
    if let Some(message) = refusal {
        let fields = format!("SFATAL\0VFATAL\0CXX000\0M{message}\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap();
        return client.write_all(&[b"E", &length.to_be_bytes()[..], fields.as_bytes()].concat()).await;
    }
    let mut server = TcpStream::connect(postgres().addr()).await?;
    server.write_all(&[&length.to_be_bytes()[..], &startup].concat()).await?;
    io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}

#[tokio::test]
async fn a_refused_login_shows_the_servers_message() {
    let rig = Rig::new().await;
    let gate = Gate::before(&rig).await;
    let store = gate.store().await;
    gate.refuse(|_| Some(FULL));
    let error = store.migrate().await.unwrap_err();
    assert!(error.to_string().contains(FULL), "{error}");
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);

    gate.hang_up().await;
    // The first claims may find a connection that has ended.
    let mut errors = Vec::new();
    for _ in 0..4 {
        errors.push(store.claim(&asks(&id("key"))).await.unwrap_err().to_string());
    }
    assert!(errors.iter().any(|it| it.contains(FULL)), "{errors:?}");
}

#[tokio::test]
async fn a_refused_statement_shows_only_its_code() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS
           $$BEGIN RAISE internal_error USING MESSAGE = 'cannot store ' || NEW.key; END$$;
         CREATE TRIGGER tell BEFORE INSERT ON idempotency_key FOR EACH ROW EXECUTE FUNCTION tell()",
    )
    .await;
    let error = rig.store.claim(&asks(&id("secret"))).await.unwrap_err().to_string();
    assert!(error.contains("XX000") && !error.contains("secret"), "{error}");
}

#[tokio::test]
async fn a_server_that_demands_tls_is_answered_with_the_feature_if_sqlx_lacks_it() {
    let rig = Rig::new().await;
    let gate = Gate::before(&rig).await;
    let store = gate.store().await;
    gate.refuse(|_| Some("SSL connection is required"));
    let error = store.migrate().await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("SSL connection is required"), "{text}");
    assert_eq!(text.contains("tls-rustls"), !sqlx_core::net::tls::available(), "{text}");
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);
}

#[tokio::test]
async fn a_login_that_is_refused_once_means_no_pooler() {
    let rig = Rig::new().await;
    let gate = Gate::before(&rig).await;
    let mut once = Some("the compute is starting");
    gate.refuse(move |has_settings| once.take_if(|_| has_settings));
    let store = gate.store().await;
    // Several connections are opened at once, and none may take the probe of another for a pooler.
    for migrated in join_all((0..6).map(|_| store.migrate())).await {
        migrated.unwrap();
    }
    assert!(!store.check().await.unwrap().has_pooler);
}

#[tokio::test]
async fn a_proxy_that_always_refuses_the_settings_is_a_pooler() {
    let rig = Rig::new().await;
    let gate = Gate::before(&rig).await;
    gate.refuse(|has_settings| has_settings.then_some("unsupported startup parameter"));
    let store = gate.store().await;
    store.migrate().await.unwrap();
    assert!(store.check().await.unwrap().has_pooler);
}

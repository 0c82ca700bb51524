//! URLs, and what stands between the store and its server.

use idem_core::error::StoreErrorKind;
use idem_postgres::{Hosts, PostgresStore};
use idem_test_support::{Postgres, Proxy, postgres};
use sqlx::{AssertSqlSafe, Executor as _, PgPool};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{Path, in_the_end, pause, shop};

async fn set_read_only(server: &Postgres, value: &str) {
    let pool = PgPool::connect_with(server.options()).await.unwrap();
    let set = format!(
        "BEGIN READ WRITE; ALTER DATABASE postgres SET default_transaction_read_only = {value}; COMMIT"
    );
    pool.execute(AssertSqlSafe(set)).await.unwrap();
}

#[tokio::test]
async fn the_pool_follows_the_host_that_accepts_writes() {
    let (a, b) = tokio::join!(Postgres::builder().start(), Postgres::builder().start());
    for server in [&a, &b] {
        let store = PostgresStore::connect(&server.url()).await.unwrap();
        store.migrate().await.unwrap();
        store.pool().execute("CREATE TABLE orders (item text)").await.unwrap();
        set_read_only(server, "on").await;
    }
    let (proxy, database) = (Proxy::to(b.addr()).await, postgres().database().await);
    let (first, second) = (a.options().get_port(), proxy.options(&database).get_port());
    let url = format!(
        "postgres://postgres:a,b@127.0.0.1:{first},127.0.0.1:{second}/postgres?target_session_attrs=read-write"
    );
    let none = PostgresStore::connect(&url).await.unwrap_err().to_string();
    assert!(none.contains(&format!("{first}: read-only; 127.0.0.1:{second}: read-only")), "{none}");

    set_read_only(&b, "off").await;
    let listed = format!("postgres:///postgres?user=postgres&host=127.0.0.1,127.0.0.1&port={first},{second}");
    assert_eq!(listed.parse::<Hosts>().unwrap().primary().await.unwrap().get_port(), second);
    let store = PostgresStore::connect(&url).await.unwrap();
    Path::Begin.go(&store, "before").await.unwrap();

    proxy.black_hole(true);
    set_read_only(&a, "off").await;
    in_the_end(async {
        while store.pool().connect_options().get_port() != first {
            pause().await;
        }
    })
    .await;
    for path in [Path::Inbox, Path::Begin] {
        path.go(&store, "after").await.expect("no connection to the silent host is used");
    }
}

#[test]
fn a_url_that_cannot_lead_to_the_primary_is_refused() {
    for (url, why) in [
        ("postgres://u:secret@a,b/db?target_session_attrs=standby", "read-write"),
        ("postgres://u:secret@a:1,b:x/db", "not a Postgres URL"),
        ("postgres:///db?host=a,b,c&port=1,2", "one for each host"),
        ("postgres:///db?host=/run/a,/run/b", "sockets"),
    ] {
        let error = url.parse::<Hosts>().unwrap_err();
        assert!(error.kind() == StoreErrorKind::Invalid && error.to_string().contains(why), "{error}");
        assert!(!format!("{error:?}").contains("secret"));
    }
    let hosts: Hosts = "postgresql://u:secret@[::1]:1,b,c:3".parse().unwrap();
    assert_eq!(format!("{hosts:?}"), "Hosts { count: 3, .. }");
}

#[tokio::test]
async fn a_lack_of_tls_is_named() {
    let server = Postgres::builder().start().await;
    let error =
        PostgresStore::connect(&format!("postgres://{}?sslmode=require", server.addr())).await.unwrap_err();
    let text = error.to_string();
    // Which side lacks it depends on the features of the build.
    let is_ours = text.contains("tls-rustls") && error.kind() == StoreErrorKind::Invalid;
    assert!(!is_ours || text.contains("sqlx 0.9"), "{text}");
    assert!(is_ours || text.contains("server does not support TLS"), "{text}");
}

/// Passes a connection on unless it has start-up parameters that proxies refuse.
async fn refuse_parameters(mut client: TcpStream, code: &str) -> std::io::Result<()> {
    let length = client.read_u32().await?;
    let mut startup = vec![0; length as usize - 4];
    client.read_exact(&mut startup).await?;
    let text = String::from_utf8_lossy(&startup);
    if let Some(name) = ["extra_float_digits", "options"].into_iter().find(|name| text.contains(name)) {
        let fields = format!("SFATAL\0VFATAL\0C{code}\0Munsupported startup parameter: {name}\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        return client.write_all(&[b"E", &length[..], fields.as_bytes()].concat()).await;
    }
    let mut server = TcpStream::connect(postgres().addr()).await?;
    server.write_all(&[&length.to_be_bytes()[..], &startup].concat()).await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}

#[tokio::test]
async fn the_store_starts_behind_a_proxy_that_refuses_parameters() {
    let rig = shop(postgres()).await;
    for code in ["08P01", "0A000", "XX000"] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(refuse_parameters(client, code));
            }
        });
        let url = rig.database.url().replace(&postgres().addr(), &address) + "&sslmode=disable";
        Path::Begin.go(&PostgresStore::connect(&url).await.unwrap(), code).await.unwrap();
        let own = PostgresStore::new(PgPool::connect_lazy(&url).unwrap()).await.unwrap_err();
        assert!(own.to_string().contains("extra_float_digits(None)"), "{own}");
    }
}

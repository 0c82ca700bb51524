//! Addresses, each beside psql, on a server with TLS. The server makes its certificates with `openssl`.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "its helpers fail like the test, and wait for a server"
)]

use std::{fs, process::Stdio, time::Duration};

use idem_postgres::PostgresStore;
use idem_test_support::{Database, Postgres};
use sqlx::{AssertSqlSafe, PgPool};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    process::Command,
};

const CERTIFICATES: &str = "set -e; umask 077
for name in ours other; do
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=$name -keyout $name.key -out $name.crt
done
openssl req -newkey rsa:2048 -nodes -subj /CN=localhost -keyout server.key -out server.csr
echo subjectAltName=DNS:localhost >extensions
openssl x509 -req -in server.csr -CA ours.crt -CAkey ours.key -extfile extensions -out server.crt
openssl x509 -req -in server.csr -signkey server.key -out old.crt
printf '[ca]\\ndefault_ca=ca\\ndatabase=revoked\\ndefault_md=sha256\\n' >ca.conf; touch revoked
openssl ca -config ca.conf -cert ours.crt -keyfile ours.key -revoke server.crt
openssl ca -config ca.conf -cert ours.crt -keyfile ours.key -gencrl -crldays 9 -out root.crl
(echo host all secretive all scram-sha-256; cat pg_hba.conf) >rules; cp rules pg_hba.conf";

struct Server {
    pool: PgPool,
    database: Database,
    folder: tempfile::TempDir,
    postgres: Postgres,
}

impl Server {
    async fn start() -> Self {
        let postgres = Postgres::builder().start().await;
        let database = postgres.database().await;
        let server =
            Self { pool: database.pool(2).await, database, folder: tempfile::tempdir().unwrap(), postgres };
        PostgresStore::new(server.pool.clone()).await.unwrap().migrate().await.unwrap();
        server.sql(&format!("COPY (SELECT WHERE false) TO PROGRAM $${CERTIFICATES}$$")).await;
        server.sql("CREATE ROLE secretive SUPERUSER LOGIN PASSWORD 'hush?+#1'").await;
        for name in ["ours.crt", "other.crt"] {
            fs::write(server.folder.path().join(name), server.text(&format!("pg_read_file('{name}')")).await)
                .unwrap();
        }
        server.set("ssl", "on").await;
        server
    }

    async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.unwrap();
    }

    async fn text(&self, expression: &str) -> String {
        sqlx::query_scalar(AssertSqlSafe(format!("SELECT {expression}"))).fetch_one(&self.pool).await.unwrap()
    }

    async fn set(&self, name: &str, value: &str) {
        self.sql(&format!("ALTER SYSTEM SET {name} = '{value}'")).await;
        self.sql("SELECT pg_reload_conf()").await;
        while self.text(&format!("current_setting('{name}')")).await != value {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns whether it has connected, and all that it has said. `line` has variables, and then the URL.
    async fn run(&self, program: &str, words: &[&str], line: &str) -> (bool, String) {
        let line =
            line.replace("PORT", &self.postgres.options().get_port().to_string()).replace("PG5", "PGPORT");
        let line =
            line.replace("DB", self.database.name()).replace("FILES", self.folder.path().to_str().unwrap());
        let (variables, url) = line.rsplit_once(' ').unwrap_or(("", &line));
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("HOME", self.folder.path())
            .envs(variables.split(' ').filter_map(|it| it.split_once('=')));
        let output = command.args(words).arg(url).stdin(Stdio::null()).output().await.unwrap();
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
    }

    async fn idem(&self, line: &str) -> (bool, String) {
        self.run(env!("CARGO_BIN_EXE_idem"), &["log", "--database"], line).await
    }

    async fn psql(&self, line: &str) -> (bool, String) {
        let program = self.text("setting || '/psql' FROM pg_config WHERE name = 'BINDIR'").await;
        self.run(&program, &["-Xw", "-cSELECT"], line).await
    }
}

#[tokio::test]
async fn a_url_of_psql_works_or_gets_an_error_that_names_its_option() {
    let server = Server::start().await;
    let url = |options: &str| format!("postgres://postgres@localhost:PORT/DB?{options}");
    let with = |variables: &str, options| format!("{variables} {}", url(options));
    // What psql does, unless that depends on its version; and the words of our error, if there is one.
    let table = [
        (url(""), Some(true), None),
        (url("sslmode=allow"), Some(true), None),
        (url("sslmode=require"), Some(true), None),
        (url("ssl=true"), Some(true), None),
        (url("sslmode=require&sslrootcert=FILES/ours.crt"), Some(true), None),
        (url("sslmode=require&sslrootcert=FILES/missing.crt"), Some(true), None),
        (url("sslmode=require&sslrootcert=FILES/other.crt"), Some(false), Some("sslrootcert")),
        (with("PGSSLROOTCERT=FILES/other.crt", "sslmode=require"), Some(false), Some("sslrootcert")),
        (url("sslmode=verify-full&sslrootcert=FILES/ours.crt"), Some(true), None),
        (url("sslmode=verify-full&sslrootcert=FILES/missing.crt"), Some(false), Some("sslrootcert")),
        (url("sslmode=verify-full&sslrootcert=FILES/ours.crt&host=127.0.0.1"), Some(false), Some("sslmode")),
        (with("SSL_CERT_FILE=FILES/ours.crt", "sslmode=verify-full&sslrootcert=system"), None, None),
        (with("SSL_CERT_FILE=FILES/ours.crt PGSSLROOTCERT=system", ""), None, None),
        (with("SSL_CERT_FILE=FILES/other.crt", "sslrootcert=system"), None, Some("sslrootcert")),
        (url("sslmode=require&sslrootcert=system"), None, Some("sslrootcert")),
        (with("PGSERVICE=shop", ""), Some(false), Some("PGSERVICE")),
        (with("PGREQUIRESSL=1 PGSSLROOTCERT=FILES/other.crt", ""), Some(false), Some("sslrootcert")),
        (url("port=abc"), Some(false), Some("port must")),
        (
            "jdbc:postgresql://secretive:hush@localhost:PORT/DB".to_owned(),
            Some(false),
            Some("not a Postgres URL"),
        ),
        ("postgres://postgres@localhost:PORT/DB&password=hush".to_owned(), Some(false), Some("`?`")),
        ("mysql://postgres:hush@localhost:PORT/DB".to_owned(), None, Some("sqlite:// or postgres://")),
        ("Mariadb+x://postgres:hush@localhost:PORT/DB".to_owned(), None, Some("sqlite:// or postgres://")),
        ("pg://postgres@localhost:PORT/DB".to_owned(), None, None),
        (url("sslmode=requir"), Some(false), Some("sslmode")),
        (with("PGSSLMODE=verify_full", ""), Some(false), Some("sslmode")),
        (url("sslMode=require"), Some(false), Some("sslMode")),
        (url("channel_binding=prefer&gssencmode=disable&ssl_min_protocol_version=TLSv1.2"), Some(true), None),
        (url("channel_binding=require"), Some(false), Some("channel_binding")),
        (with("PGCHANNELBINDING=require", ""), Some(false), Some("PGCHANNELBINDING")),
        (url("require_auth=scram-sha-256"), Some(false), Some("require_auth")),
        (url("gssencmode=require"), Some(false), Some("gssencmode")),
        (url("sslpassword=hush"), Some(true), Some("sslpassword")),
        (url("sslcrl=FILES/missing.crl"), Some(true), Some("sslcrl")),
        (
            url("connect_timeout=5&keepalives=1&target_session_attrs=read-write&options=-c%20jit%3Doff"),
            Some(true),
            None,
        ),
        (url("token=hush&hush"), Some(false), None),
        (url("host=localhost%2c127.0.0.1"), Some(true), None),
        ("PGHOST=localhost,127.0.0.1 PG5=PORT postgres:///DB?user=postgres".to_owned(), Some(true), None),
        ("PGHOST=127.0.0.1 postgres://postgres@:PORT/DB".to_owned(), Some(true), None),
        ("postgresql://postgres@/DB?host=localhost&port=PORT".to_owned(), Some(true), None),
        ("postgres://secretive:hush?+#1@localhost:PORT/DB".to_owned(), Some(true), None),
        (url("user=secretive&password=hush%3F+%231"), Some(true), None),
        ("postgres://secretive:hush@localhost:PORT/DB".to_owned(), Some(false), Some("password")),
    ];
    let mut wrong = Vec::new();
    for (line, by_psql, error) in table {
        let ((psql, _), (ours, said)) = (server.psql(&line).await, server.idem(&line).await);
        let is_right = error.map_or(ours, |words| !ours && said.contains(words)) && !said.contains("hush");
        if !is_right || by_psql.is_some_and(|expected| expected != psql) {
            wrong.push(format!("{line}: psql {psql}, idem {ours}: {said}"));
        }
    }

    // As Citus installs itself. Since version 3.2, `openssl` makes no certificate of version 1 here.
    server.set("ssl_cert_file", "old.crt").await;
    let [prefer, require] = [server.idem(&url("")).await, server.idem(&url("sslmode=require")).await];
    wrong.extend((!prefer.0).then_some(prefer.1));
    wrong
        .extend((!require.0 && !require.1.contains("a certificate of version 3")).then(|| require.1.clone()));
    // This host leads to the same server, but its text does not say so.
    for hosts in ["0.0.0.0:PORT", "0.0.0.0:PORT,0.0.0.0:PORT"] {
        let url = format!("postgres://postgres@{hosts}/DB");
        let (unasked, asked) =
            (server.idem(&url).await, server.idem(&format!("{url}?sslmode=disable")).await);
        let is_right = unasked.0 == require.0 && (unasked.0 || unasked.1.contains("sslmode=disable"));
        wrong.extend((!is_right).then(|| format!("{url} after a failed handshake: {}", unasked.1)));
        wrong.extend((!asked.0).then_some(asked.1));
    }

    let check = async |words: &[&str]| server.run(env!("CARGO_BIN_EXE_idem"), words, &url("")).await;
    let (refused, accepted) = (
        check(&["check", "--database"]).await,
        check(&["check", "--durable-without-fsync", "--database"]).await,
    );
    wrong.extend((refused.0 || !refused.1.contains("--durable-without-fsync")).then_some(refused.1));
    wrong.extend((!accepted.0).then_some(accepted.1));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn a_list_of_revoked_certificates_that_psql_reads_is_refused() {
    let server = Server::start().await;
    let folder = server.folder.path().join(".postgresql");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("root.crl"), server.text("pg_read_file('root.crl')").await).unwrap();
    let url = |options: &str| format!("postgres://postgres@localhost:PORT/DB?{options}");
    // Before version 15, psql ignores HOME and takes the folder from the password file.
    let is_old = server.text("current_setting('server_version_num')").await.starts_with("14");
    let list = if is_old { "PGSSLCRL=FILES/.postgresql/root.crl " } else { "" };
    let psql = async |url: &str| server.psql(&format!("{list}{url}")).await;
    for mode in ["require", "verify-ca", "verify-full"] {
        let url = url(&format!("sslmode={mode}&sslrootcert=FILES/ours.crt"));
        let (psql, ours) = (psql(&url).await, server.idem(&url).await);
        assert!(!psql.0 && !ours.0 && ours.1.contains("root.crl"), "{psql:?} {ours:?}");
    }
    for url in ["", "sslmode=disable", "sslmode=require"].map(url) {
        assert!(psql(&url).await.0 && server.idem(&url).await.0, "{url}");
    }
    assert!(server.idem(&format!("SSL_CERT_FILE=FILES/ours.crt {}", url("sslrootcert=system"))).await.0);
}

/// The message and its code are those of `PgBouncer`.
#[tokio::test]
async fn a_pooler_that_refuses_the_password_is_no_outage() {
    let pooler = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://shop@{}/shop?sslmode=disable", pooler.local_addr().unwrap());
    let refuse = async {
        let (mut client, _) = pooler.accept().await.unwrap();
        let length = client.read_u32().await.unwrap() as usize;
        client.read_exact(&mut vec![0; length - 4]).await.unwrap();
        let fields = b"SFATAL\0C08P01\0MSASL authentication failed\0\0";
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        client.write_all(&[&b"E"[..], &length, fields].concat()).await.unwrap();
        client
    };
    let error = tokio::join!(PostgresStore::connect(&url), refuse).0.unwrap_err();
    assert_eq!(error.kind(), idem::error::StoreErrorKind::Invalid);
    assert!(error.to_string().contains("SASL authentication failed"), "{error}");
}

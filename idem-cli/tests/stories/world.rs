//! A service whose server can be killed in its call to the gateway, and the command that looks at it.

use super::*;

/// A service with its database, and the gateway's list of charges.
pub(crate) struct World {
    pub(crate) database: Database,
    pub(crate) pool: PgPool,
    pub(crate) store: PostgresStore,
    pub(crate) folder: tempfile::TempDir,
}

/// The output of the command, and its exit code.
#[derive(Debug)]
pub(crate) struct Said {
    pub(crate) text: String,
    pub(crate) error: String,
    pub(crate) code: i32,
}

impl World {
    pub(crate) async fn new() -> Self {
        Self::of(postgres().database().await).await
    }

    pub(crate) async fn of(database: Database) -> Self {
        let pool = database.pool(4).await;
        let store = PostgresStore::with(pool.clone(), idem_test_support::patient()).await.expect("a store");
        store.migrate().await.expect("migrated");
        Self { database, pool, store, folder: tempfile::tempdir().expect("a folder") }
    }

    /// The gateway has charged for `order-1`, and the server was killed before it knew.
    pub(crate) async fn in_doubt() -> Self {
        let world = Self::new().await;
        world.kill("order-1", true).await;
        world.elapse(10).await;
        world
    }

    /// Runs the command without a terminal.
    pub(crate) async fn idem(&self, arguments: &[&str]) -> Said {
        idem(&self.database.url(), arguments).await
    }

    /// Creates the role `limited`. That needs a server of its own, since a role makes every store on the server
    /// send more statements, which other tests count.
    pub(crate) async fn url_of_role(&self, rights: &str) -> String {
        let create = format!("CREATE ROLE limited; GRANT {rights} ON ALL TABLES IN SCHEMA public TO limited");
        sqlx::raw_sql(sqlx::AssertSqlSafe(create)).execute(&self.pool).await.expect("a role");
        let url = self.database.url();
        format!("{url}{}options=-c%20role%3Dlimited", if url.contains('?') { '&' } else { '?' })
    }

    pub(crate) fn charges(&self) -> Vec<String> {
        let list = fs::read_to_string(self.folder.path().join("charges")).unwrap_or_default();
        list.lines().map(ToOwned::to_owned).collect()
    }

    /// Kills a server in its call to the gateway. `charges` says whether the gateway has charged by then.
    pub(crate) async fn kill(&self, order: &str, charges: bool) {
        let mut server = Command::new(env::current_exe().expect("this program"));
        server.args(["world::server", "--exact", "--ignored", "--nocapture"]);
        server.env(
            "ORDER",
            format!("{} {} {order} {charges}", self.database.url(), self.folder.path().display()),
        );
        let mut server = server.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
        let mut lines = BufReader::new(server.stdout.take().expect("its output")).lines();
        while !lines.next_line().await.expect("it speaks").expect("it is in its call").ends_with("calling") {}
        server.kill().await.expect("killed");
    }

    /// Lets time pass for the records.
    pub(crate) async fn elapse(&self, minutes: u64) {
        elapse(&self.pool, "idempotency_key", Duration::from_mins(minutes)).await;
    }

    pub(crate) async fn retry(&self, order: &str) -> Answer {
        charge(&self.store, order, self.folder.path(), Some(true)).await.expect("an answer")
    }

    /// The name of the only operation in doubt.
    pub(crate) async fn doubt(&self) -> String {
        let doubts = self.idem(&["doubts", "--json"]).await;
        let doubts: Value = serde_json::from_str(&doubts.text).expect("JSON");
        assert_eq!(doubts.as_array().map(Vec::len), Some(1), "{doubts}");
        doubts.pointer("/0/name").and_then(Value::as_str).expect("a name").to_owned()
    }

    /// The same with the version that a person sees now.
    pub(crate) async fn seen(&self) -> String {
        let shown = self.idem(&["show", &self.doubt().await, "--json"]).await;
        let shown: Value = serde_json::from_str(&shown.text).expect("JSON");
        let part = |name| shown.get(name).expect("a part").to_string().replace('"', "");
        format!("{}@{}", part("name"), part("version"))
    }
}

pub(crate) async fn idem(url: &str, arguments: &[&str]) -> Said {
    let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
    command.args(arguments).env("DATABASE_URL", url).env("USER", "anna").stdin(Stdio::null());
    let output = command.output().await.expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    Said {
        text: text(output.stdout),
        error: text(output.stderr),
        code: output.status.code().expect("it ends"),
    }
}

/// The handler of the service. The gateway charges, and answers if `answers` is true; `None` hangs before the charge.
async fn charge(
    store: &PostgresStore,
    order: &str,
    folder: &Path,
    charges: Option<bool>,
) -> Result<Answer, BoxError> {
    let id = KeyId::new(Scope::new("acct_7")?, order.parse()?);
    let same = Fingerprint::of("charge").body(order.as_bytes()).finish();
    let list = folder.join("charges");
    let work = async move |mut op: Operation| {
        let call = async move |_| {
            if charges.is_some() {
                let mut list = fs::OpenOptions::new().create(true).append(true).open(list)?;
                writeln!(list, "ch_1")?;
            }
            if charges != Some(true) {
                println!("calling");
                std::future::pending::<()>().await;
            }
            Ok("ch_1".to_owned())
        };
        let charge: String = op.effect("charge", Effect::at_most_once(), call).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &charge)?).await?)
    };
    let policy = Policy::default().lease(Duration::from_secs(30));
    Ok(Engine::new(store.clone()).run(id, same, &policy, work).await?)
}

#[tokio::test]
#[ignore = "the server that the others kill"]
async fn server() {
    let task = env::var("ORDER").expect("a task");
    let [url, folder, order, charges] = task.split(' ').collect::<Vec<_>>()[..] else { panic!("four parts") };
    let store = PostgresStore::connect(url).await.expect("a store");
    drop(charge(&store, order, Path::new(folder), (charges == "true").then_some(false)).await);
}

//! A role from which row-level security hides the rows gets no all-clear.

use axum::{body::to_bytes, http::Request};
use idem_console::{Console, Desk, Person};
use tower::ServiceExt as _;

use super::*;

const ALL_CLEAR: &str = "No operation is in doubt";
const HIDES: &str = "Row-level security hides every row of idempotency_key";

/// A charge is in doubt, and monitoring has a role that may only read.
struct Monitored {
    world: World,
    url: String,
    _server: Postgres,
}

impl Monitored {
    async fn start() -> Self {
        let server = Postgres::builder().start().await;
        let world = World::of(server.database().await).await;
        world.kill("order-1", true).await;
        world.elapse(10).await;
        fs::write(world.folder.path().join("export.csv"), "id,status\nch_1,paid\n").expect("written");
        fs::write(world.folder.path().join("books.txt"), "ch_1\n").expect("written");
        Self { url: world.url_of_role("SELECT").await, world, _server: server }
    }

    async fn sql(&self, sql: &'static str) {
        sqlx::raw_sql(sql).execute(&self.world.pool).await.expect("the owner may do that");
    }

    /// Runs the check, a search and an audit.
    async fn verdicts(&self) -> [Said; 3] {
        let path = |name| self.world.folder.path().join(name).display().to_string();
        let audit = [
            "audit",
            &path("export.csv"),
            "--booked",
            &path("books.txt"),
            "--id-column=id",
            "--where=status=paid",
            "--effect=charge",
            "--min-paid=0",
        ];
        [
            idem(&self.url, &["--check", "--overdue", "1h"]).await,
            idem(&self.url, &["find", "order-1"]).await,
            idem(&self.url, &audit).await,
        ]
    }

    async fn assert_refused(&self, case: &str) {
        for said in self.verdicts().await {
            assert!(said.code == 1 && said.text.is_empty() && said.error.contains(HIDES), "{case}: {said:?}");
        }
    }

    async fn first_page(&self) -> String {
        let store = PostgresStore::connect(&self.url).await.expect("a store");
        let console = Console::new(Desk::new(store), |_: &_| Some(Person::new("operator")));
        let request = Request::get("/").body(String::new()).expect("a request");
        let page = console.router().oneshot(request).await.expect("a page").into_body();
        String::from_utf8_lossy(&to_bytes(page, usize::MAX).await.expect("its body")).into_owned()
    }
}

#[tokio::test]
async fn a_role_that_sees_no_row_gets_no_all_clear() {
    let it = Monitored::start().await;
    it.sql("ALTER TABLE idempotency_key ENABLE ROW LEVEL SECURITY").await;
    it.assert_refused("no policy").await;
    let overview = idem(&it.url, &[]).await;
    assert_eq!(overview.code, 0, "{overview:?}");
    for text in [overview.text, it.first_page().await] {
        assert!(text.contains(HIDES) && !text.contains(ALL_CLEAR), "{text}");
    }
    for command in ["--json", "doubts"] {
        let said = idem(&it.url, &[command]).await;
        assert!(said.code == 0 && said.error.contains(HIDES), "{said:?}");
    }
    let owner = it.world.idem(&["--check"]).await;
    assert!(owner.code == 5 && owner.error.is_empty(), "{owner:?}");

    it.sql(
        "CREATE ROLE other; CREATE POLICY others ON idempotency_key TO other USING (true);
         CREATE POLICY deletes ON idempotency_key FOR DELETE USING (true);
         CREATE POLICY writes ON idempotency_key WITH CHECK (true);
         CREATE POLICY restricts ON idempotency_key AS RESTRICTIVE USING (true)",
    )
    .await;
    it.assert_refused("policies that show this role nothing").await;

    it.sql("ALTER TABLE idempotency_key DISABLE ROW LEVEL SECURITY").await;
    it.sql("ALTER TABLE idempotency_key_outbox ENABLE ROW LEVEL SECURITY").await;
    it.assert_refused("the outbox").await;
    it.sql("ALTER TABLE idempotency_key_migration ENABLE ROW LEVEL SECURITY").await;
    it.assert_refused("the tables seem to be missing").await;
    it.sql("CREATE POLICY reads ON idempotency_key_outbox USING (true)").await;
    let said = idem(&it.url, &["--check"]).await;
    assert!(said.code == 1 && said.error.contains("unless each table has a policy"), "{said:?}");
}

#[tokio::test]
async fn a_policy_for_the_role_keeps_every_result_and_adds_a_warning() {
    let it = Monitored::start().await;
    let before = it.verdicts().await;
    assert_eq!([before[0].code, before[1].code], [5, 0], "{before:?}");
    assert!(before.iter().all(|said| said.code != 1 && said.code != 2 && !said.error.contains("Row-level")));
    it.sql(
        "ALTER TABLE idempotency_key ENABLE ROW LEVEL SECURITY; CREATE ROLE staff; GRANT staff TO limited",
    )
    .await;
    for policy in [
        "CREATE POLICY reads ON idempotency_key FOR SELECT TO limited USING (true)",
        "CREATE POLICY reads ON idempotency_key TO staff USING (true)",
        "CREATE POLICY reads ON idempotency_key USING (true)",
    ] {
        it.sql(policy).await;
        for (said, before) in it.verdicts().await.iter().zip(&before) {
            assert_eq!(said.code, before.code, "{policy}: {said:?}");
            assert_eq!(said.text.lines().count(), before.text.lines().count(), "{policy}: {said:?}");
            assert!(said.error.contains("may hide rows of idempotency_key"), "{policy}: {said:?}");
        }
        it.sql("DROP POLICY reads ON idempotency_key").await;
    }
}

#[tokio::test]
async fn a_policy_that_shows_nothing_gives_no_all_clear() {
    let it = Monitored::start().await;
    it.sql(
        "ALTER TABLE idempotency_key ENABLE ROW LEVEL SECURITY;
         CREATE POLICY tenants ON idempotency_key USING (scope = current_setting('app.tenant', true))",
    )
    .await;
    for text in [idem(&it.url, &[]).await.text, it.first_page().await] {
        assert!(text.contains("may hide rows") && !text.contains(ALL_CLEAR), "{text}");
    }
}

//! Three incidents, each taken to its end by the runbook: a batch, blocked keyed charges, and calls that hang.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, Job, KeyId, Operation, Policy, Scope, StoredResponse,
    engine::{EffectName, ProviderKey},
    store::StoredRequest,
};
use idem_sqlite::SqliteStore;
use tokio::sync::{Barrier, Semaphore, oneshot};

use super::{block, paste, version};
use crate::Said;

const RUNBOOK: &str = include_str!("../../../../docs/guides/alerts.md");
const SETTLE: &str = include_str!("../../../../docs/guides/settle.md");
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// What the provider does with a new key. It then replies with 500, unless it `Answers`.
#[derive(Clone, Copy, PartialEq)]
enum Provider {
    Answers,
    Pays,
    Declines,
    DoesNothing,
}

#[derive(Default)]
struct Books {
    /// What each provider key has led to, with the id of its row in the export.
    calls: BTreeMap<String, (Provider, String)>,
    booked: Vec<String>,
}

#[derive(Clone)]
struct Shop {
    store: SqliteStore,
    books: Arc<Mutex<Books>>,
    folder: Arc<tempfile::TempDir>,
}

impl Shop {
    async fn open() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let url = format!("sqlite://{}/shop.db", folder.path().display());
        let store = SqliteStore::connect(&url).await.expect("a store");
        store.migrate().await.expect("tables");
        Self { store, books: Arc::default(), folder: folder.into() }
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().expect("no panic")
    }

    /// The provider replays its first reply to a key, also its 500.
    fn call(&self, key: &ProviderKey, provider: Provider) -> Result<Option<String>, Fault> {
        let mut books = self.books();
        let id = format!("ch_{}", 1000 + books.calls.len());
        let (first, id) = books.calls.entry(key.hex()).or_insert((provider, id)).clone();
        if first == Provider::Answers { Ok(Some(id)) } else { Err(Fault::unknown("500")) }
    }

    /// Runs a request whose work returns the ids to book.
    async fn run<F>(&self, key: &str, work: impl FnOnce(Operation) -> F + Send + 'static)
    where
        F: Future<Output = Result<(Operation, Vec<Option<String>>), BoxError>> + Send + 'static,
    {
        let shop = self.clone();
        let booking = async move |op| {
            let (op, ids) = work(op).await?;
            shop.books().booked.extend(ids.into_iter().flatten());
            Ok::<_, BoxError>(op.complete(StoredResponse::new(200, "done")?).await?)
        };
        let id = KeyId::new(Scope::new("acct").expect("a scope"), key.parse().expect("a key"));
        let (engine, policy) =
            (Engine::new(self.store.clone()), Policy::default().lease(Duration::from_hours(1)));
        let policy = policy.max_execution(Duration::from_hours(2));
        let prepared =
            engine.prepare(id, Fingerprint::of(key).finish(), &policy).route("POST /pay".to_owned());
        let request = StoredRequest::new("POST /pay", b"{}".to_vec()).expect("a request");
        // Most runs end with an error.
        drop(prepared.store_request(request).run(booking).await);
    }

    async fn charge(&self, key: &str, order: &'static str, provider: Provider) {
        let shop = self.clone();
        self.run(key, async move |mut op| {
            let name = EffectName::from("charge").reference(order);
            let id = op.effect(name, KEYED, async |key| shop.call(&key, provider)).await?;
            Ok((op, vec![id]))
        })
        .await;
    }

    async fn block(&self, key: &str, order: &'static str, provider: Provider) {
        for _ in 0..4 {
            self.charge(key, order, provider).await;
        }
    }

    async fn wait(&self, minutes: u64) {
        self.store.__elapse(Duration::from_mins(minutes)).await.expect("moved");
    }

    /// Writes the provider's export, with a row `Missing` for each other key if an operator has looked them up.
    fn export(&self, has_missing: bool) {
        let mut export = "Idempotency key,Status,Charge ID\n".to_owned();
        for (key, (provider, id)) in &self.books().calls {
            match provider {
                Provider::Answers | Provider::Pays => writeln!(export, "{key},Paid,{id}"),
                Provider::Declines => writeln!(export, "{key},Failed,{id}"),
                Provider::DoesNothing if has_missing => writeln!(export, "{key},Missing,"),
                Provider::DoesNothing => Ok(()),
            }
            .expect("a row");
        }
        fs::write(self.folder.path().join("export.csv"), export).expect("written");
    }

    async fn paste(&self, lines: &str) -> Said {
        paste(self.folder.path(), &lines.replace(" --why", " --yes --why")).await
    }

    async fn follow(&self, heading: &str) -> Said {
        self.paste(block(SETTLE, heading, "sh")).await
    }

    async fn seen(&self, key: &str) -> String {
        version(&self.paste(&format!("idem show {key}")).await).to_owned()
    }

    async fn name(&self, key: &str) -> String {
        self.seen(key).await.split('@').next().expect("a name").to_owned()
    }

    async fn assert_audit_passes(&self, paid: usize) {
        self.export(false);
        fs::write(self.folder.path().join("booked.txt"), self.books().booked.join("\n")).expect("written");
        let audit = "idem audit export.csv --id-column 'Charge ID' --where Status=Paid --effect '*' \
            --booked booked.txt --expect booked.txt";
        let said = self.paste(audit).await;
        assert!(
            said.code == 0 && said.text.contains(&format!("{paid}, of which booked: {paid},")),
            "{said:?}"
        );
    }
}

#[tokio::test]
async fn the_calls_of_a_batch_are_settled_together() {
    let shop = Shop::open().await;
    shop.charge("earlier", "order-0", Provider::Answers).await;
    let pay_all = async |is_first: bool| {
        let provider = shop.clone();
        let all_begun = Barrier::new(if is_first { 8 } else { 1 });
        let work = async move |mut op: Operation| {
            let list = (0..8)
                .map(|it| (EffectName::from(format!("pay {it}")).reference(format!("seller-{it}")), it));
            let call = async |item: u32, key: ProviderKey| {
                all_begun.wait().await;
                if !is_first {
                    provider.books().calls.remove(&key.hex());
                }
                let outcome = match item {
                    _ if !is_first => Provider::Answers,
                    0..5 => Provider::Pays,
                    5 => Provider::Declines,
                    _ => Provider::DoesNothing,
                };
                provider.call(&key, outcome).map(|id| id.map(|_| format!("ch_again_{item}"))).inspect(|id| {
                    provider.books().calls.insert(key.hex(), (outcome, id.clone().expect("an id")));
                })
            };
            let ids = op.effects(list, Effect::at_most_once(), 8, call).await?;
            Ok((op, ids))
        };
        shop.run("payouts", work).await;
    };
    pay_all(true).await;
    shop.wait(10).await;
    assert!(shop.paste("idem").await.text.contains("in 1 operation"));

    shop.export(false);
    assert_eq!(shop.follow("Settle what was paid").await.code, 3, "a part of a batch decides nothing");
    shop.export(true);
    let said = shop.follow("A batch is in doubt").await;
    assert!(said.code == 0 && said.text.contains("6 happened and 2 did not"), "{said:?}");
    pay_all(false).await;
    shop.assert_audit_passes(8).await;
}

#[tokio::test]
async fn the_texts_for_a_whole_handler_say_who_runs_it_and_who_writes_its_rows() {
    let shop = Shop::open().await;
    for key in ["paid", "unpaid"] {
        shop.run(key, async |mut op| {
            op.at_most_once().await?;
            Err("killed".into())
        })
        .await;
    }
    shop.wait(10).await;
    let said = shop.paste(&format!("idem answer {} 200 --why x", shop.seen("paid").await)).await;
    assert!(said.code == 0 && said.text.contains("its rows for you, so check them"), "{said:?}");
    let said =
        shop.paste(&format!("idem settle {} --not-done handler --why x", shop.seen("unpaid").await)).await;
    assert!(said.code == 0 && said.text.contains("Only its client's retry runs it"), "{said:?}");
}

#[tokio::test]
async fn blocked_keyed_charges_are_settled_from_a_file() {
    let shop = Shop::open().await;
    let orders = [
        ("k1", "order-1", Provider::Pays),
        ("k2", "order-2", Provider::Pays),
        ("k3", "order-3", Provider::Declines),
        ("k4", "order-4", Provider::DoesNothing),
    ];
    for (key, order, provider) in orders {
        shop.block(key, order, provider).await;
    }
    shop.charge("again", "order-1", Provider::Answers).await;
    shop.wait(10).await;
    assert_eq!(shop.paste("idem stop k2 --why x").await.code, 0);
    shop.wait(10).await;
    shop.export(false);

    let said = shop.follow("Settle what was paid").await;
    assert!(said.code == 3 && said.text.contains("keys of 3 blocked or stopped operations"), "{said:?}");
    let said = shop.follow("Settle the paid calls").await;
    assert!(said.code == 5 && said.text.contains("2 decisions are written"), "{said:?}");
    let twin = format!("but {} (response 200) has completed", shop.name("again").await);
    assert!(said.text.contains(&twin) && said.text.contains("refund one"), "{said:?}");
    assert!(said.text.contains("the same effect and reference, order-1."), "{said:?}");
    assert!(said.text.contains(&format!("{} stays stopped", shop.name("k2").await)), "{said:?}");
    assert!(shop.paste("idem show k2").await.text.contains("stopped"));

    assert!(shop.follow("Settle the declined calls").await.text.contains("1 decision is written"));
    let line = block(SETTLE, "Give the rest a new key", "sh").replace("NAME@VERSION", &shop.seen("k4").await);
    assert_eq!(shop.paste(&line).await.code, 0);
    for (key, order, _) in orders {
        shop.charge(key, order, Provider::Answers).await;
    }
    shop.assert_audit_passes(4).await;
}

#[tokio::test]
async fn a_blocked_batch_with_a_decline_needs_both_statuses_in_one_pass() {
    let shop = Shop::open().await;
    shop.charge("earlier", "order-0", Provider::Answers).await;
    let pay_all = async || {
        let provider = shop.clone();
        let all_begun = Barrier::new(4);
        let work = async move |mut op: Operation| {
            let list = (0..4).map(|it| (EffectName::from(format!("pay {it}")), it));
            let call = async |item: u32, key: ProviderKey| {
                all_begun.wait().await;
                provider.call(&key, if item == 0 { Provider::Pays } else { Provider::Declines })
            };
            let ids = op.effects(list, KEYED, 4, call).await?;
            Ok((op, ids))
        };
        shop.run("payouts", work).await;
    };
    for _ in 0..3 {
        pay_all().await;
    }
    shop.wait(10).await;
    shop.export(false);
    let said = shop.follow("Settle the paid calls").await;
    assert!(said.code == 5 && said.text.contains("decides 0 of 1"), "{said:?}");
    assert_eq!(said.text.matches(&shop.name("payouts").await).count(), 1, "{said:?}");

    let said = shop.follow("Settle a blocked batch").await;
    assert!(said.code == 0 && said.text.contains("4 happened and 0 did not"), "{said:?}");
    pay_all().await;
    shop.assert_audit_passes(2).await;
}

#[tokio::test]
async fn a_file_settles_a_blocked_call_only_as_happened_and_only_by_its_current_key() {
    let shop = Shop::open().await;
    shop.block("k1", "order-1", Provider::DoesNothing).await;
    shop.wait(10).await;
    let old_key = shop.books().calls.keys().next().cloned().unwrap();
    let reconcile = async |cell: &str, status: &str| {
        fs::write(shop.folder.path().join("one.csv"), format!("key,status,id\n{cell},{status},ch_9000\n"))
            .unwrap();
        let flags = "--blocked --key-column key --happened paid --not-done none --why x";
        shop.paste(&format!("idem reconcile one.csv {flags}")).await
    };
    let said = reconcile(&old_key, "none").await;
    assert!(said.code == 5 && said.text.contains("only as happened"), "{said:?}");
    assert!(reconcile("order-1", "paid").await.text.contains("decides 0 of 1"));

    let renew = format!("idem settle {} --not-done charge --new-key --why x", shop.seen("k1").await);
    assert_eq!(shop.paste(&renew).await.code, 0);
    shop.block("k1", "order-1", Provider::DoesNothing).await;
    shop.wait(10).await;
    let said = reconcile(&old_key, "paid").await;
    assert!(
        said.text.contains("decides 0 of 1") && said.text.contains("both keys may have paid"),
        "{said:?}"
    );
}

#[tokio::test]
async fn a_twin_is_no_reason_to_leave_a_payment_unbooked_or_to_refund_a_decline() {
    let shop = Shop::open().await;
    for (key, order, provider) in [("k1", "order-1", Provider::Pays), ("k2", "order-2", Provider::Declines)] {
        shop.block(key, order, provider).await;
        shop.charge(&format!("{key}-again"), order, Provider::Answers).await;
    }
    shop.paste("idem stop k1 --why x").await;
    shop.wait(10).await;
    shop.export(false);
    assert!(shop.follow("Settle the paid calls").await.text.contains("1 decision is written"));
    let said = shop.paste("idem retry k1 --dry-run --why x").await.text;
    assert!(said.contains("If one has paid, only a run books that call"), "{said}");
    let said = shop.follow("Settle the declined calls").await.text;
    assert!(
        said.contains("1 decision is written") && said.contains("refund one if both have paid"),
        "{said}"
    );
}

/// The command asks only on a terminal, which `script` of util-linux gives it.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_retry_warns_of_a_twin_before_it_asks() {
    let shop = Shop::open().await;
    shop.block("k1", "order-1", Provider::DoesNothing).await;
    shop.paste("idem stop k1 --why x").await;
    shop.charge("again", "order-1", Provider::Answers).await;
    let on_terminal = "echo n | SHELL=/bin/sh script -qec 'idem retry k1 --why x' /dev/null";
    let said = paste(shop.folder.path(), on_terminal).await;
    let (question, _) = said.text.split_once("[y/N]").expect(&said.text);
    assert!(question.contains("Warning:") && question.contains(&shop.name("again").await), "{said:?}");
    assert_eq!(said.code, 3, "{said:?}");
}

#[tokio::test]
async fn a_file_that_leaves_a_call_blocked_exits_with_5() {
    let shop = Shop::open().await;
    shop.block("k1", "order-1", Provider::Pays).await;
    shop.export(false);
    shop.block("k2", "order-2", Provider::Pays).await;
    shop.wait(10).await;
    let said = shop.follow("Settle the paid calls").await;
    assert!(said.code == 5 && said.text.contains("decides 1 of 2"), "{said:?}");
}

#[tokio::test]
async fn a_fresh_retry_of_an_old_request_does_not_count_as_hanging() {
    let shop = Shop::open().await;
    shop.charge("k1", "order-1", Provider::DoesNothing).await;
    shop.wait(60).await;
    let (operator, (tell, told)) = (shop.clone(), oneshot::channel());
    shop.run("k1", async move |op| {
        drop(tell.send(operator.paste("idem").await.text));
        Ok((op, Vec::new()))
    })
    .await;
    let said = told.await.unwrap();
    assert!(said.contains("No operation is in doubt") && !said.contains("has been running"), "{said}");
}

#[tokio::test]
async fn a_retry_names_a_twin_that_has_paid_meanwhile() {
    let shop = Shop::open().await;
    shop.block("k1", "order-1", Provider::DoesNothing).await;
    shop.paste("idem stop k1 --why x").await;
    shop.wait(10).await;
    shop.paste(&format!("idem settle {} --not-done charge --why x", shop.seen("k1").await)).await;
    assert!(shop.paste("idem list").await.text.contains("order-1"), "the list keeps the reference");
    assert!(shop.paste("idem doubts --all").await.text.contains("order-1"));
    assert!(!shop.paste("idem retry k1 --dry-run --why x").await.text.contains("has completed"));

    shop.charge("again", "order-1", Provider::Answers).await;
    let twin = format!("but {} (response 200) has completed", shop.name("again").await);
    for which in ["k1", "--scope acct", "k1 --json"] {
        let said = shop.paste(&format!("idem retry {which} --dry-run --why x")).await;
        assert!(said.code == 0 && said.text.contains(&twin), "{said:?}");
    }
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test joins its tasks")]
async fn calls_that_hang_withhold_the_all_clear_until_they_are_booked() {
    let shop = Shop::open().await;
    let begun = Arc::new(Barrier::new(2));
    let timeouts = Arc::new(Semaphore::new(0));
    let hang = {
        let (begun, timeouts) = (Arc::clone(&begun), Arc::clone(&timeouts));
        async move || {
            begun.wait().await;
            drop(timeouts.acquire().await);
        }
    };

    let of_job = hang.clone();
    let job = Job::new(&Engine::new(shop.store.clone()), "report", async move |_: Operation, (): ()| {
        of_job().await;
        Ok::<_, BoxError>(())
    });
    let hour = Duration::from_hours(1);
    let job = job.policy(Policy::default().lease(hour).max_execution(2 * hour));
    let job = tokio::spawn(async move { job.run(1, ()).await.is_ok() });
    begun.wait().await;
    assert!(!shop.paste("idem").await.text.contains("running"));
    shop.wait(6).await;
    let said = shop.paste("idem").await.text;
    assert!(said.contains("No operation is in doubt") && said.contains("1 job has been running"), "{said}");

    let (sender, provider) = (shop.clone(), shop.clone());
    let work = async move |mut op: Operation| {
        let call = async |key| {
            provider.call(&key, Provider::Answers)?;
            hang().await;
            Err(Fault::unknown("timed out"))
        };
        let id = op.effect("charge", KEYED, call).await?;
        Ok((op, vec![id]))
    };
    let request = tokio::spawn(async move { sender.run("k1", work).await });
    begun.wait().await;
    shop.wait(12).await;
    let said = shop.paste("idem").await.text;
    assert!(
        said.contains("1 request has been running for over five minutes, the longest for 12m. See"),
        "{said}"
    );
    assert!(!said.contains("No operation is in doubt"), "{said}");
    assert_eq!(shop.paste("idem --check --overdue 5m").await.code, 0);
    assert!(shop.paste(block(RUNBOOK, "Calls hang", "sh")).await.text.contains(&shop.name("k1").await));
    shop.export(false);
    let said = shop.follow("Settle the paid calls").await;
    assert!(said.code == 5 && said.text.contains("is running, or has just run"), "{said:?}");

    timeouts.add_permits(1);
    request.await.unwrap();
    assert!(job.await.unwrap());
    let provider = shop.clone();
    shop.run("k1", async move |mut op| {
        let id = op.effect("charge", KEYED, async |key| provider.call(&key, Provider::Answers)).await?;
        Ok((op, vec![id]))
    })
    .await;
    assert!(shop.paste("idem").await.text.contains("No operation is in doubt"));
    shop.assert_audit_passes(1).await;
}

//! The first page and plain `idem` show incidents: a state, a route or job, and a cause.

use super::*;

on_both! {
    an_outage_is_one_card_for_each_cause
    a_job_in_doubt_is_on_one_card
    the_items_of_a_batch_are_one_incident
    many_doubts_and_causes_are_read_within_bounds
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    an_outage_is_settled_from_its_cards_by_clicks
}

impl Incident {
    /// Leaves an operation in doubt about a call that has failed with this error.
    pub(super) async fn fail(&self, order: u32, route: &str, effect: &str, error: String) {
        let calls = Arc::clone(&self.calls);
        let name = EffectName::from(effect.to_owned()).reference(format!("invoice {order}, 25 EUR"));
        let work = async move |mut op: Operation| {
            let call = async move |key: idem::engine::ProviderKey| {
                calls.lock().expect("no panic").push((order, key.hex(), key.uuid()));
                Err(idem::Fault::unknown(error))
            };
            let charge: Value = op.effect(name, Effect::at_most_once(), call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &charge)?).await?)
        };
        let (engine, policy) = (Engine::new(Arc::clone(&self.store)), Policy::default());
        let prepared = engine.prepare(Self::id(order), Fingerprint::of(&order.to_string()).finish(), &policy);
        let request = idem::store::StoredRequest::new(route, "{}").expect("a request");
        drop(prepared.route(route.to_owned()).store_request(request).run(work).await);
    }

    /// 100 charges are in doubt, of three causes. Each error has an id of its own.
    async fn suffer_an_outage(&self) {
        for order in 1..=100 {
            let cause = match order {
                1..=70 => "504 Gateway Timeout",
                71..=90 => "502 Bad Gateway",
                _ => "<b>connection reset",
            };
            self.fail(order, "POST /charges", "charge", format!("{cause}, request req_{order}x")).await;
        }
    }
}

/// The text of each card.
pub(super) fn cards(page: &str) -> Vec<&str> {
    page.split("<article").skip(1).filter_map(|rest| rest.split("</article>").next()).collect()
}

pub(super) fn link(card: &str) -> &str {
    card.rsplit("href=\"").next().and_then(|rest| rest.split('"').next()).expect("a link")
}

/// A word without digits, which no pattern joins with another.
fn word(number: u32) -> String {
    number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect()
}

#[tokio::test]
async fn a_card_names_the_calls_in_their_order_and_tells_which_have_a_result() {
    let it = Incident::on_sqlite().await;
    let work = async |mut op: Operation| {
        for name in ["rate", "reserve", "authorise", "charge", "label"] {
            let call = async |_| if name == "label" { Err(idem::Fault::unknown("504")) } else { Ok(()) };
            op.effect(name, Effect::keyed(DAY / 4), call).await?;
        }
        Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
    };
    let engine = Engine::new(Arc::clone(&it.store));
    drop(engine.run(Incident::id(1), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    it.tells(&[], 0, &["after a result of reserve, authorise, charge and others, and the start of label"])
        .await;
}

async fn an_outage_is_one_card_for_each_cause(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.shows("/", None, &["No operation is in doubt"]).await;
    incident.suffer_an_outage().await;
    let groups = [
        "70 calls of charge may have happened: POST /charges",
        "504 Gateway Timeout, request #",
        "20 calls",
        "10 calls",
    ];
    incident.tells(&[], 0, &groups).await;
    let checked = incident.tells(&["--check", "--overdue", "0s"], 5, &["100 in doubt"]).await;
    assert!(!checked.contains("504 Gateway"), "{checked}");

    let page = shop.shows("/", None, &["100 in doubt"]).await;
    assert!(cards(&page).len() == 3 && !page.contains("<b>connection"), "{page}");
    for (card, (count, cause)) in cards(&page).into_iter().zip([(70, "504 G"), (20, "502 B"), (10, "reset")])
    {
        assert!(card.contains(&format!("<b>{count}</b>")) && card.contains(cause), "{card}");
        let list = shop.shows(link(card), None, &[cause, "Preview the file", "Enter findings"]).await;
        assert_eq!(list.matches(r#"name="seen""#).count(), count);
        // A cause tells no outcome, so nothing is chosen and no button decides them alike.
        assert!(!list.contains(" checked") && !list.contains(r#"name="outcome""#), "{list}");
        assert!(!list.contains(r#"type="hidden""#), "the file is compared with all doubts: {list}");
    }
    shop.shows("/doubts?incident=gone", None, &["no operations left"]).await;
}

async fn a_job_in_doubt_is_on_one_card(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("renewal", "sub_1", "call").await;
    shop.pass(&["renewal"], 20).await;
    shop.elapse(DAY).await;
    shop.queue("receipt", "a", "no template").await;
    // The renewal is tried again too, and its message fails.
    shop.pass(&["renewal", "receipt"], 20).await;
    let delay = "UPDATE idempotency_key_outbox SET due_at = due_at + ";
    match &shop.store {
        Store::Sqlite(store) => {
            let sql = sqlx::AssertSqlSafe(format!("{delay}1800000000"));
            sqlx::raw_sql(sql).execute(store.pool()).await.expect("a long backoff");
        }
        Store::Postgres(store) => {
            let sql = sqlx::AssertSqlSafe(format!("{delay}interval '30 minutes'"));
            sqlx::raw_sql(sql).execute(store.pool()).await.expect("a long backoff");
        }
    }
    assert_eq!(incident.jobs(&["--state=failing"], "job").await.len(), 2);
    let page = shop.shows("/", None, &["1 in doubt", "1 failing job<"]).await;
    let [doubt, failing] = cards(&page)[..] else { panic!("{page}") };
    assert!(doubt.contains(">job renewal<") && failing.contains(">job receipt<"), "{page}");
    assert!(!shop.shows(link(doubt), None, &["job renewal"]).await.contains("idem:job"));
}

async fn the_items_of_a_batch_are_one_incident(incident: Incident) {
    for order in 1..=12 {
        let item = format!("payout {}", word(order));
        incident.fail(order, "POST /payouts", &item, "503 from the bank".to_owned()).await;
    }
    let page = Shop::of(&incident).await.shows("/", None, &["<b>12</b>", ">503 from the bank<"]).await;
    assert_eq!(cards(&page).len(), 1, "{page}");
}

async fn many_doubts_and_causes_are_read_within_bounds(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for order in 1..1000 {
        incident.fail(order, "POST /charges", "charge", format!("{} {}", word(order), "x".repeat(900))).await;
    }
    let (_, now) = incident.store.place().await.expect("the time");
    let letter = |number: u32| {
        let mut it = StoredMessage::default();
        (it.id, it.created_at, it.due_at, it.dead_at) = (uuid::Uuid::new_v4(), now, now, Some(now));
        (it.topic, it.content_type, it.error) = ("paid".to_owned(), "a/b".to_owned(), Some(word(number)));
        Row::Message(it.into())
    };
    for letters in (0..10_000).map(letter).collect::<Vec<_>>().chunks(500) {
        incident.store.import_rows(letters).await.expect("dead letters");
    }
    shop.queue("renewal", "sub_1", "call").await;
    shop.pass(&["renewal"], 20).await;
    incident.tells(&["stop", "--scope=renewal", "--why=fraud", "--yes"], 0, &[]).await;
    incident.fail(1000, "POST /refunds", "refund", "504".to_owned()).await;

    let texts =
        ["1,000 in doubt", "<b>800</b>", "cause not read", "smaller incidents", "10,000 dead", "fraud"];
    let page = shop.shows("/", None, &texts).await;
    assert!(cards(&page).len() == 13 && page.len() < 30_000, "{page}");
    let unread = shop.shows(link(cards(&page)[0]), None, &["This page has 200 of its 800"]).await;
    let letters = shop.shows("/letters", None, &["100 largest of 10,000"]).await;
    assert!(unread.len() < 300_000 && letters.len() < 300_000, "{} {}", unread.len(), letters.len());
}

async fn an_outage_is_settled_from_its_cards_by_clicks(incident: Incident) {
    incident.pay(1001, json!("ch_1001")).await.expect("paid");
    incident.suffer_an_outage().await;
    let status = |order| match order {
        1..=85 => "Paid",
        86..=88 => "Canceled",
        _ => "Pending",
    };
    let rows = (1..=90).map(|order| format!("{},{},ch_{order}\n", incident.key(order), status(order)));
    let export = incident.folder.path().join("export.csv");
    fs::write(&export, format!("Key,Status,ID\n{}", rows.collect::<Vec<_>>().concat())).expect("written");

    let mut browser = Command::new("python3");
    browser
        .args(["-Bu", "../tests/verification/browser", env!("CARGO_BIN_EXE_idem"), "--outage"])
        .arg(export);
    assert!(browser.env("DATABASE_URL", &incident.url).status().await.expect("it runs").success());
    for order in 1..=100 {
        let expected = if order <= 85 { format!("ch_{order}") } else { "again".to_owned() };
        assert_eq!(incident.retry(order).await, Some(json!(expected)), "{order}");
    }
}

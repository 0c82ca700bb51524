async fn app_with(store: Store, payees: impl IntoIterator<Item = &str>) -> App {
    let table = "CREATE TABLE payouts (id text PRIMARY KEY, payee text, cents bigint, state text, transfer text)";
    sqlx::raw_sql(table).execute(store.pool()).await.unwrap();
    let mut tx = store.pool().begin().await.unwrap();
    for payee in payees {
        let add = sqlx::query("INSERT INTO payouts VALUES ($1, $2, 500, 'due', NULL)");
        add.bind(uuid::Uuid::new_v4().to_string()).bind(payee).execute(&mut *tx).await.unwrap();
    }
    store.commit(tx).await.unwrap();
    App { store, bank: Bank::default() }
}

async fn states(app: &App) -> String {
    let read = sqlx::query_scalar("SELECT count(*) || ' ' || state FROM payouts GROUP BY state ORDER BY state");
    let states: Vec<String> = read.fetch_all(app.store.pool()).await.unwrap();
    states.join(", ")
}

async fn run(job: &Job<(String, u32), ()>, date: &str) -> bool {
    job.run((date, 0), (date.to_owned(), 0)).await.is_ok()
}

/// The mistake: it records the due rows, and marks them only at its end.
async fn pay_recorded(mut op: Operation, app: App, _: (String, u32)) -> Result<(), BoxError> {
    let due = sqlx::query_as("SELECT id, payee FROM payouts WHERE state = 'due' ORDER BY payee");
    let rows: Vec<(String, String)> = op.record("due", due.fetch_all(app.store.pool()).await?).await?;
    let list = rows.iter().map(|(id, payee)| (format!("pay {id}"), payee));
    op.effects(list, KEYED, 8, async |payee, key| app.bank.pay(payee, 500, &key).await).await?;
    let mut tx = app.store.begin(op).await?;
    sqlx::query("UPDATE payouts SET state = 'paid'").execute(&mut *tx).await?;
    Ok(tx.finish(()).await?)
}

#[tokio::test]
async fn two_nights_with_a_failing_payee_pay_each_row_once_only_if_they_claim() {
    for (claims, payouts) in [(true, 10), (false, 20)] {
        let (store, _harness) = store().await;
        let app = app_with(store, [&["ann"; 9][..], &["failing"]].concat()).await;
        let engine = Engine::new(app.store.clone());
        let job = if claims {
            PAY_DUE.job(&engine, app.clone(), pay_due)
        } else {
            PAY_DUE.job(&engine, app.clone(), pay_recorded)
        };
        *app.bank.is_down.lock().unwrap() = true;
        assert_eq!([run(&job, "2027-01-01").await, run(&job, "2027-01-02").await], [false, claims]);
        *app.bank.is_down.lock().unwrap() = false;
        assert!(run(&job, "2027-01-01").await && run(&job, "2027-01-02").await);
        assert_eq!((app.bank.payouts(), &*states(&app).await), (payouts, "10 paid"));
    }
}

#[tokio::test]
async fn two_batches_at_once_pay_more_rows_than_one_part_holds_and_leave_a_refused_one() {
    let (store, _harness) = store().await;
    let app = app_with(store, std::iter::repeat_n("ann", 2001).chain(["closed"])).await;
    let job = PAY_DUE.job(&Engine::new(app.store.clone()), app.clone(), pay_due);
    assert_eq!(tokio::join!(run(&job, "2027-01-01"), run(&job, "2027-01-02")), (true, true));
    let relay = Relay::without_publisher(app.store.clone()).job(&job).within(Duration::from_secs(30));
    let unpublished = "SELECT 1 FROM idempotency_key_outbox WHERE published_at IS NULL";
    while sqlx::query(unpublished).fetch_optional(app.store.pool()).await.unwrap().is_some() {
        relay.pass().await.unwrap();
    }
    assert_eq!((app.bank.payouts(), &*states(&app).await), (2001, "2001 paid, 1 refused"));
}

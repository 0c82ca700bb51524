#[derive(Clone)]
struct Shop {
    store: Store,
    bank: Bank,
}

async fn pay(
    mut op: Operation,
    State(Shop { store, bank }): State<Shop>,
    Extension(Account(account)): Extension<Account>,
    Path(order): Path<String>,
) -> Result<Reply<Json<String>>, Problem> {
    let update = sqlx::query_scalar(RESERVE).bind(&order).bind(account);
    let reserved: Option<i64> =
        store.step(&mut op, "reserve", async |tx| Ok(update.fetch_optional(&mut **tx).await?)).await?;
    let Some(cents) = reserved else {
        return Err(Problem::new(StatusCode::CONFLICT, "The order cannot be paid now"));
    };

    let call = async |key: ProviderKey| classify(bank.charge(key.hex(), cents).await, &key);
    let outcome = op.effect(CHARGE.reference(&order), KEYED, call).await?;

    let mut tx = store.begin(op).await?;
    match outcome {
        Outcome::Paid { charge } => {
            sqlx::query(BOOK).bind(&order).bind(&charge).execute(&mut *tx).await?;
            Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
        }
        Outcome::Declined => {
            sqlx::query(RELEASE).bind(&order).execute(&mut *tx).await?;
            let declined = Problem::new(StatusCode::PAYMENT_REQUIRED, "The card was declined");
            Ok(tx.complete(Err(declined)).await?)
        }
    }
}

/// Starts the service with the unpaid order of account 42, and signs this account in.
async fn start(trial: &Trial<Rig>, bank: &Provider, account: i64) -> Result<Router, BoxError> {
    let shop = Shop { store: store_of(trial), bank: Bank(bank.clone()) };
    sqlx::raw_sql(ORDERS).execute(shop.store.pool()).await?;
    let mut service = Service::new(&trial.engine(), &shop.store, shop.clone());
    service.reconcile_early(CHARGE, async |open, shop| {
        let charge = shop.bank.0.find(open.case.provider_key.hex());
        certain(Ok(charge.map(|charge| Outcome::Paid { charge })))
    });
    let idem = Idempotency::for_account::<Account>(trial.engine());
    let router: Router<Shop> = service.route("POST /orders/{order}/payment", idem.resumable(pay));
    trial.start(service);
    Ok(router.layer(Extension(Account(account))).with_state(shop))
}

/// Returns the order's state and its charge.
async fn row(trial: &Trial<Rig>) -> Result<(String, Option<String>), BoxError> {
    Ok(sqlx::query_as("SELECT state, charge FROM orders").fetch_one(store_of(trial).pool()).await?)
}

/// The trials of each crash test refuse the call, lose its reply, and kill the process.
#[tokio::test]
async fn the_order_is_paid_once_and_a_second_tab_pays_nothing() {
    for quirk in [None, Some(Quirk::RejectsRepeats)] {
        crash_test(harness().await, async |trial| {
            let bank = quirk.into_iter().fold(trial.provider("bank"), Provider::with);
            let router = start(trial, &bank, 42).await?;
            assert_eq!(trial.send(&router, &payment("first-tab")).await.status(), 201);
            assert_eq!(router.oneshot(payment("second-tab")).await?.status(), 409);
            assert_eq!(bank.ledger(), ["5000"]);
            assert_eq!(row(trial).await?, ("paid".into(), Some("bank_1".into())));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_decline_releases_the_order() {
    for provider in [Provider::declining, |bank: Provider| bank.with(Quirk::Rejects)] {
        crash_test(harness().await, async |trial| {
            let bank = provider(trial.provider("bank"));
            let router = start(trial, &bank, 42).await?;
            assert_eq!(trial.send(&router, &payment("first-tab")).await.status(), 402);
            assert_eq!((bank.ledger().len(), row(trial).await?), (0, ("unpaid".into(), None)));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn another_account_cannot_pay_the_order() {
    crash_test(harness().await, async |trial| {
        let bank = trial.provider("bank");
        let router = start(trial, &bank, 7).await?;
        assert_eq!(trial.send(&router, &payment("first-tab")).await.status(), 409);
        assert_eq!((bank.ledger().len(), row(trial).await?), (0, ("unpaid".into(), None)));
        Ok(())
    })
    .await;
}

// Generated from the page of this name by ../pages.rs.

#[derive(Clone)]
struct Account(String);

async fn pay_out(
    op: Operation,
    Extension(account): Extension<Account>,
    amount: String,
) -> Result<Reply, Problem> {
    Ok(op.complete(StoredResponse::json(201, &(account.0, amount))?).await?.into())
}

fn routes(worker: Worker, idem: &Idempotency) -> (Worker, Router) {
    let idem = idem.clone().completable("payouts").restore(|scope, extensions| {
        extensions.insert(Account(scope.as_str().to_owned()));
    });
    let pay_out = idem.resumable(pay_out);
    // The whole path, with the prefixes of all routers around it.
    let worker = worker.finish("payouts", pay_out.finisher("/v1/payouts", ()));
    (worker, Router::new().nest("/v1", Router::new().route("/payouts", post(pay_out))))
}

// Generated from the page of this name by ../pages.rs.

#[derive(Debug, thiserror::Error)]
#[error("the balance is too low")]
struct NoFunds;

enum AppError {
    Refused(NoFunds),
    Failed(Problem),
}

impl From<idem::Error> for AppError {
    fn from(error: idem::Error) -> Self {
        match error.downcast::<NoFunds>() {
            Ok(own) => Self::Refused(own),
            Err(other) => Self::Failed(other.into()),
        }
    }
}

impl IntoResponse for AppError {
    fn into_response(self) -> Response {
        match self {
            Self::Refused(why) => (StatusCode::PAYMENT_REQUIRED, why.to_string()).into_response(),
            Self::Failed(problem) => problem.into_response(),
        }
    }
}

async fn withdraw(
    mut op: Operation,
    State(store): State<PostgresStore>,
    Json(cents): Json<u32>,
) -> Result<Reply, AppError> {
    let account = op.id().scope().as_str().to_owned();
    // The check is part of the step, so a resumed run does not check the debited balance.
    let debit = store.step(&mut op, "debit", async |tx| {
        let update = sqlx::query("UPDATE wallet SET cents = cents - $1 WHERE account = $2 AND cents >= $1");
        let done = update.bind(i64::from(cents)).bind(&account).execute(&mut **tx).await?;
        if done.rows_affected() == 0 { Err(NoFunds.into()) } else { Ok(()) }
    });
    debit.await?;
    let keyed = Effect::keyed(Duration::from_hours(6));
    let receipt: String = op.effect("pay", keyed, async |key| Ok(pay(cents, &key.hex()).await?)).await?;
    let answer = StoredResponse::json(201, &receipt)?;
    Ok(op.complete(answer).await?.into())
}

// What users have copied from the guide of 0.1.10, word for word. Never change it.

/// Fails if the id has a result already, which rolls back the repeated write.
async fn remember(executor: impl SqliteExecutor<'_>, id: &str, result: String) -> Result<(), DataError> {
    sqlx::query("INSERT INTO done (id, result) VALUES ($1, $2)")
        .bind(id)
        .bind(result)
        .execute(executor)
        .await?;
    Ok(())
}

/// Encodes the result of a write. One that idem could not record is refused, which rolls the write back.
fn checked<T: Serialize + DeserializeOwned>(result: &T) -> Result<String, DataError> {
    let cause = match serde_json::to_string(&Ok::<_, Refusal>(result)) {
        // If your policy sets `max_result`, use that limit.
        Ok(json) if json.len() > Policy::MAX_RESULT => format!("it has {} bytes", json.len()),
        Ok(json) => match serde_json::from_str::<Result<T, Refusal>>(&json) {
            Ok(_) => return Ok(json),
            Err(error) => cause_of(&error),
        },
        Err(error) => cause_of(&error),
    };
    tracing::error!(cause, "a write is refused, since its result cannot be stored");
    Err(DataError::Refused(Refusal::Unstorable))
}

/// Encodes the result of a booking, which is at most an id. Money has moved, so it is never refused.
fn booked(row: Option<&str>) -> String {
    json!({ "Ok": row }).to_string()
}

/// serde's own message quotes values, so this takes only the name of a missing field from it.
fn cause_of(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let missing = message.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    format!("serde error of the category {:?}, missing field: {missing:?}", error.classify())
}

/// For a write that something has to follow, such as a charge or a job. The window needs a retention of at least
/// seven days.
const MUST_FINISH: Effect = Effect::keyed(Duration::from_hours(7 * 24));

/// Makes a write of the data layer once. Every run gets its first result or refusal.
async fn write_once<T, F>(
    op: &mut Operation,
    name: &'static str,
    effect: Effect,
    repository: &dyn Repository,
    write: impl FnOnce(String) -> F + Send,
) -> Result<Result<T, Refusal>, idem::Error>
where
    T: Serialize + DeserializeOwned + Send,
    F: Future<Output = Result<T, DataError>> + Send,
{
    let id = format!("{} {name}", op.fence().operation);
    let call = async |_: ProviderKey| {
        let error = match write(id.clone()).await {
            Ok(value) => return Ok(Ok(value)),
            Err(error) => error,
        };
        if let DataError::Refused(refusal) = &error {
            // If this fails because an earlier run has written, `recall` finds that run's result.
            _ = repository.remember_refusal(&id, refusal).await;
        }
        recall(repository, &id, error).await
    };
    op.effect(name, effect, call).await
}

/// Books a call that has moved money, under the id that this call has returned. A refusal counts as an error, so
/// the operation stays open until it is booked.
async fn book_once<T, F>(
    op: &mut Operation,
    name: &'static str,
    call_id: &str,
    repository: &dyn Repository,
    write: impl FnOnce(String) -> F + Send,
) -> Result<T, idem::Error>
where
    T: Serialize + DeserializeOwned + Send,
    F: Future<Output = Result<T, DataError>> + Send,
{
    let id = format!("{call_id} {name}");
    let call = async |_: ProviderKey| match write(id.clone()).await {
        Ok(value) => Ok(value),
        Err(error) => Ok(recall(repository, &id, error).await?.map_err(DataError::Refused)?),
    };
    op.effect(name, Effect::repeatable(), call).await
}

/// Returns what is stored under `id`. If nothing is, the outcome is unknown, since a commit may still arrive.
async fn recall<T: DeserializeOwned>(
    repository: &dyn Repository,
    id: &str,
    error: DataError,
) -> Result<Result<T, Refusal>, Fault> {
    let stored = repository.recall(id).await?.ok_or_else(|| Fault::unknown(error))?;
    serde_json::from_str(&stored).map_err(|error| Fault::unknown(cause_of(&error)))
}

//! Unary calls of tonic with an idempotency key.

use std::time::Duration;

use idem::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, Completed, RunError},
    error::{ErrorKind, Invalid},
    store::{Key, StoredRequest},
    worker::Handler,
};
use prost::Message;
use tonic::{
    Code, Request, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

/// How long a duplicate waits for the answer of the call in progress.
const WAIT: Duration = Duration::from_secs(10);

/// A success, for `complete`.
pub fn reply(message: &impl Message) -> Result<StoredResponse, Invalid> {
    StoredResponse::new(200, message.encode_to_vec())
}

/// A final refusal, for `complete`.
pub fn refusal(code: Code, message: &str) -> Result<StoredResponse, Invalid> {
    Ok(StoredResponse::new(400, message.to_owned())?.header("grpc-status", i32::from(code).to_string()))
}

/// Runs `work` until it has completed the operation of the call's key, and then replays its answer.
pub async fn unary<In, Out, Fut>(
    engine: &Engine,
    policy: &Policy,
    scope: Scope,
    method: &str,
    request: Request<In>,
    work: impl FnOnce(Operation, In) -> Fut + Send + 'static,
) -> Result<Response<Out>, Status>
where
    In: Message + 'static,
    Out: Message + Default,
    Fut: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    let id = KeyId::new(scope, key(request.metadata())?);
    let message = request.into_inner();
    // Map fields have to be `BTreeMap`s, since a `HashMap` is encoded in another order each time.
    let encoded = message.encode_to_vec();
    let same = Fingerprint::of(method).body(&encoded).finish();
    let mut prepared = engine.prepare(id, same, policy).route(method.to_owned()).wait(WAIT);
    // A message of over 1.5 MiB is not stored, so only its client can resume it.
    if let Ok(stored) = StoredRequest::new(method, encoded) {
        prepared = prepared.store_request(stored);
    }
    match prepared.run(|op| work(op, message)).await {
        Ok(Answer::Executed(stored)) => answer(&stored, "false"),
        Ok(Answer::Replayed(stored)) => answer(&stored, "true"),
        Ok(Answer::Cancelled) => answer(&StoredResponse::cancelled(), "true"),
        Ok(Answer::Expired | Answer::ExpiredUnfinished) => answer(&StoredResponse::expired(), "true"),
        Ok(Answer::NotKept) => answer(&StoredResponse::not_kept(200), "false"),
        Ok(Answer::Mismatch) => Err(Status::invalid_argument("the key was used for another request")),
        Ok(Answer::InDoubt { .. }) => Err(Status::unknown("the outcome awaits a decision; keep the key")),
        Ok(Answer::InProgress { retry_after }) => {
            let mut status = Status::unavailable("a call with this key is in progress");
            status.metadata_mut().insert("grpc-retry-pushback-ms", (retry_after.as_millis() as u64).into());
            Err(status)
        }
        Err(RunError::Engine(error)) => Err(failed(Some(&error))),
        Err(RunError::Work(error)) => Err(failed(error.downcast_ref())),
        Ok(Answer::Unfinished) | Err(RunError::Panicked) => Err(failed(None)),
    }
}

/// Returns what `Worker::finish` needs to finish the calls of one method whose clients have left.
pub fn finisher<In, Fut>(
    engine: &Engine,
    policy: Policy,
    work: impl Fn(Operation, In) -> Fut + Send + Sync + 'static,
) -> Handler
where
    In: Message + Default + 'static,
    Fut: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    Handler::new(engine, policy, |stored| Ok(In::decode(stored)?), work)
}

fn key(metadata: &MetadataMap) -> Result<Key, Status> {
    let [key] = metadata.get_all("idempotency-key").iter().collect::<Vec<_>>()[..] else {
        return Err(Status::invalid_argument("send exactly one idempotency-key"));
    };
    String::from_utf8_lossy(key.as_bytes()).parse().map_err(|why| Status::invalid_argument(format!("{why}")))
}

fn answer<Out: Message + Default>(
    stored: &StoredResponse,
    replayed: &'static str,
) -> Result<Response<Out>, Status> {
    let not_kept = || Status::data_loss("the call has ended, and its answer was not kept");
    let mut answer = match stored.headers().iter().find(|(name, _)| name == "grpc-status") {
        Some((_, code)) => Err(Status::new(Code::from_bytes(code), String::from_utf8_lossy(stored.body()))),
        None if stored.status() == 200 => {
            Out::decode(&stored.body()[..]).map(Response::new).map_err(|_| not_kept())
        }
        None => Err(not_kept()),
    };
    let metadata = answer.as_mut().map_or_else(Status::metadata_mut, Response::metadata_mut);
    metadata.insert("idempotent-replayed", MetadataValue::from_static(replayed));
    answer
}

/// The engine has logged the cause.
fn failed(error: Option<&idem::Error>) -> Status {
    match error.map(idem::Error::kind) {
        None | Some(ErrorKind::Invalid | ErrorKind::Corrupt) => {
            Status::internal("internal error; keep the key")
        }
        Some(_) => Status::unavailable("the call has no answer yet; retry with the same key"),
    }
}

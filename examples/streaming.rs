//! A slow call whose progress reaches the client as server-sent events. The client hangs up, the call is booked all
//! the same, and a retry gets the stored end. `docs/guides/slow-calls.md` explains the code.
//!
//! ```text
//! cargo run --example streaming
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]
#![expect(clippy::disallowed_methods, reason = "the layer's task ends with its request")]

use std::{convert::Infallible, sync::Arc};

use axum::{
    Extension, Json, Router,
    body::{Body, BodyDataStream, to_bytes},
    extract::{Request, State},
    http::StatusCode,
    middleware::{Next, from_fn},
    response::{
        IntoResponse,
        sse::{Event, Sse},
    },
};
use futures_util::{StreamExt as _, stream};
use idem::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};
use tower::ServiceExt as _;

/// Takes events to the client of this request, if it is still there.
#[derive(Clone)]
struct Progress(mpsc::UnboundedSender<Event>);

async fn stream_progress(mut request: Request, next: Next) -> Result<impl IntoResponse, StatusCode> {
    // In another task, an aborted upload without a length would look complete.
    request.headers().get("content-length").ok_or(StatusCode::LENGTH_REQUIRED)?;
    let (sender, mut events) = mpsc::unbounded_channel();
    request.extensions_mut().insert(Progress(sender.clone()));
    tokio::spawn(async move {
        let (head, body) = next.run(request).await.into_parts();
        let Ok(body) = to_bytes(body, usize::MAX).await else { return };
        let header = |name| head.headers.get(name).and_then(|it| it.to_str().ok());
        let end = json!({
            "status": head.status.as_u16(),
            "is_final": header("idempotent-replayed").is_some(),
            "retry_after": header("retry-after"),
            "body": String::from_utf8_lossy(&body),
        });
        _ = sender.send(Event::default().event("end").data(end.to_string()));
    });
    Ok(Sse::new(stream::poll_fn(move |context| events.poll_recv(context)).map(Ok::<_, Infallible>)))
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(i64);

#[derive(Clone)]
struct App {
    store: SqliteStore,
    model: Model,
}

/// Stands for a provider that charges for each call. It writes each part of a text when it gets a permit.
#[derive(Clone)]
struct Model(Arc<Semaphore>);

impl Model {
    const PART: usize = 100_000;

    async fn write(&self, on_part: impl Fn(usize)) -> Result<String, Fault> {
        let mut text = String::new();
        for part in 1..=3 {
            self.0.acquire().await?.forget();
            text += &"x".repeat(Self::PART);
            on_part(part);
        }
        Ok(text)
    }
}

async fn write(
    mut op: Operation,
    State(app): State<App>,
    Extension(Progress(progress)): Extension<Progress>,
) -> Result<Reply<Json<String>>, Problem> {
    // A client that has left is no reason to stop the call.
    let report = |part| _ = progress.send(Event::default().data(format!("part {part}")));
    let text = op.effect("write", Effect::at_most_once(), async |_| app.model.write(report).await).await?;

    let mut tx = app.store.begin(op).await?;
    sqlx::query("INSERT INTO texts VALUES ($1)").bind(&text).execute(&mut *tx).await?;
    Ok(tx.complete(Json(text)).await?)
}

fn wire(app: App) -> (Router, Service<App>) {
    let engine = Engine::new(app.store.clone()).max_running_per_scope(256);
    let mut service = Service::new(&engine, &app.store, app.clone());
    let policy = Policy::default().max_result(1 << 20);
    // The worker has no client, so nobody reads its channel.
    let idem = Idempotency::for_account::<Account>(engine).policy(policy).restore(|_, extensions| {
        extensions.insert(Progress(mpsc::unbounded_channel().0));
    });
    let router = service.route("POST /texts", idem.resumable(write)).layer(from_fn(stream_progress));
    // This layer stands for your authentication.
    (router.layer(Extension(Account(42))).with_state(app), service)
}

async fn send(router: &Router) -> Result<BodyDataStream, BoxError> {
    let request = Request::post("/texts").header("idempotency-key", "k1");
    let request = request.header("content-length", 0).body(Body::empty())?;
    Ok(router.clone().oneshot(request).await?.into_body().into_data_stream())
}

async fn next_event(events: &mut BodyDataStream) -> Result<String, BoxError> {
    let event = String::from_utf8(events.next().await.ok_or("the stream has ended")??.into())?;
    println!("{:.60}", event.replace('\n', " "));
    Ok(event)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    sqlx::query("CREATE TABLE texts (text text)").execute(store.pool()).await?;
    let permits = Arc::new(Semaphore::new(1));
    let (router, service) = wire(App { store: store.clone(), model: Model(Arc::clone(&permits)) });
    service.start();

    let mut first = send(&router).await?;
    assert_eq!(next_event(&mut first).await?, "data: part 1\n\n");
    println!("the client hangs up, and retries");
    drop(first);
    permits.add_permits(2);

    let end = loop {
        let end = next_event(&mut send(&router).await?).await?;
        if end.contains(r#""is_final":true"#) {
            break end;
        }
    };
    assert!(end.starts_with("event: end\n") && end.contains(r#""status":200"#));
    assert_eq!(end.matches('x').count(), 3 * Model::PART);
    assert_eq!(sqlx::query("SELECT 1 FROM texts").fetch_all(store.pool()).await?.len(), 1);
    Ok(())
}

#[test]
fn a_hang_up_loses_no_call() -> Result<(), BoxError> {
    main()
}

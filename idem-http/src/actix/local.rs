//! Lets the engine's task run a handler that is not `Send`.

use std::{
    cell::Cell,
    convert::Infallible,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    rc::Rc,
    thread,
};

use actix_web::{HttpRequest, HttpResponse, dev::Payload};
use futures_util::{FutureExt as _, future::LocalBoxFuture};
use http::{Request, Response, StatusCode};
use idem_core::{Operation, engine::CurrentRun};
use tokio::sync::oneshot;
use tracing::{Instrument as _, Span};

use super::{Idempotency, convert, pipe::Pipe};
use crate::{
    Problem,
    run::{Failed, boxed, slot::Slot},
};

pub(super) type Call =
    Box<dyn FnOnce(Option<Operation>, HttpRequest, Payload, Head) -> LocalBoxFuture<'static, Answer>>;
type Answer = Result<Response<Pipe>, Failed<Infallible>>;

/// Keeps the head of the handler's response on its thread, because it is not `Send`.
#[derive(Clone, Default)]
pub(super) struct Head(Rc<Cell<Option<HttpResponse<()>>>>);

impl Head {
    /// Converts the response, and keeps its head.
    pub(super) fn convert(&self, theirs: HttpResponse) -> Response<Pipe> {
        let (head, ours) = convert::from_actix(theirs);
        self.0.set(Some(head));
        ours
    }
}

struct Start {
    operation: Option<Operation>,
    body: Pipe,
    run: CurrentRun,
    span: Span,
    answer: oneshot::Sender<thread::Result<Answer>>,
}

impl Idempotency {
    /// Converts a request, and adds its scope.
    pub(super) fn request(
        &self,
        theirs: &HttpRequest,
        payload: Payload,
    ) -> Result<Request<Pipe>, Box<Problem>> {
        let malformed = |_| Problem::new(StatusCode::BAD_REQUEST, "The method or the address is malformed");
        let mut request = convert::request(theirs, payload).map_err(malformed)?;
        let scope = if request.extensions().get::<Slot>().is_some() {
            // A closure that was written for clients may `expect` what their authentication adds.
            catch_unwind(AssertUnwindSafe(|| (self.scope)(theirs))).ok().flatten()
        } else {
            (self.scope)(theirs)
        };
        if let Some(scope) = scope {
            request.extensions_mut().insert(scope);
        }
        Ok(request)
    }

    pub(super) async fn respond(self, theirs: HttpRequest, payload: Payload, call: Call) -> HttpResponse {
        let request = match self.request(&theirs, payload) {
            Ok(request) => request,
            Err(problem) => return (*problem).into(),
        };
        let (head, (start, job)) = (Head::default(), oneshot::channel());
        // Only this task can spawn a local one, and it may be gone by the time that the key is claimed.
        actix_web::rt::spawn(serve(job, theirs, call, head.clone()));
        let remote = async move |operation, request: Request<Pipe>| {
            let (answer, answered) = oneshot::channel();
            let (run, span) = (CurrentRun::get(), Span::current());
            drop(start.send(Start { operation, body: request.into_body(), run, span, answer }));
            // A worker thread that stops in the middle counts like a panic.
            answered
                .await
                .unwrap_or_else(|stopped| Err(Box::new(stopped)))
                .unwrap_or_else(|it| resume_unwind(it))
        };
        let Ok(response) = self.rules.respond(request, boxed(remote)).await;
        convert::to_actix(response, head.0.take())
    }
}

/// Ends at once if the handler is not called, as for a replay. Drops the handler if the engine drops its work.
async fn serve(job: oneshot::Receiver<Start>, request: HttpRequest, call: Call, head: Head) {
    let Ok(Start { operation, body, run, span, mut answer }) = job.await else { return };
    let work = async { call(operation, request, convert::payload(body), head).await };
    let ended = tokio::select! {
        biased;
        () = answer.closed() => return,
        ended = AssertUnwindSafe(run.scope(work.instrument(span))).catch_unwind() => ended,
    };
    drop(answer.send(ended));
}

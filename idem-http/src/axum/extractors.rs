//! Runs the extractors of a `repeatable` handler before its stored success is replayed.
//!
//! Suppose a handler takes an extractor `Admin`, which rejects other users. An admin sends a request, and
//! idem stores the response. Then another user of the same account sends the same request with the same key.
//! A replay does not call the handler, so nothing would check that user's permission. The wrapper therefore
//! runs the extractors alone, and sends their first rejection instead of the stored response.

use std::{
    any::type_name,
    panic::{AssertUnwindSafe, resume_unwind},
};

use axum::{
    extract::{FromRequest, FromRequestParts, Request},
    handler::Layered,
    response::{IntoResponse, Response},
};
use futures_util::FutureExt as _;
use http::StatusCode;

/// The arguments of an axum handler, as the first parameter of axum's `Handler` names them. A function that is
/// generic over handlers needs this bound to call [`repeatable`](crate::Idempotency::repeatable).
///
/// It is implemented for the arguments of all functions, also behind `Handler::layer`.
#[diagnostic::on_unimplemented(
    message = "`repeatable` cannot run the extractors `{Self}` before a replay",
    note = "in a function that is generic over `Handler<T, S>`, add the bound `T: idem::http::Extractors<S>`"
)]
pub trait Extractors<S>: 'static {
    /// Extracts the arguments and drops them. Returns the first refusal.
    #[doc(hidden)]
    fn check(
        _request: Request,
        _state: &S,
        _has_layer: bool,
    ) -> impl Future<Output = Result<(), Response>> + Send {
        async { Ok(()) }
    }
}

macro_rules! extractors {
    () => { extractors!(@); };
    ($first:ident $($rest:ident)*) => {
        extractors!(@ $first $($rest)*);
        extractors!($($rest)*);
    };
    (@ $($part:ident)*) => {
        impl<S: Send + Sync, M: 'static, $($part,)* Last> Extractors<S> for (M, $($part,)* Last)
        where
            $($part: FromRequestParts<S> + 'static,)*
            Last: FromRequest<S, M> + 'static,
        {
            async fn check(request: Request, state: &S, has_layer: bool) -> Result<(), Response> {
                $(
                    let (mut parts, body) = request.into_parts();
                    check_one(async { $part::from_request_parts(&mut parts, state).await }, has_layer).await?;
                    let request = Request::from_parts(parts, body);
                )*
                check_one(async { Last::from_request(request, state).await }, has_layer).await
            }
        }
    };
}

extractors!(T1 T2 T3 T4 T5 T6 T7 T8 T9 T10 T11 T12 T13 T14 T15);

/// A function without arguments.
impl<S> Extractors<S> for ((),) {}

/// A handler that hides its arguments, such as a `MethodRouter`.
impl<S> Extractors<S> for () {}

/// The handler's layer has not run, so an extension may be missing. Extractors report that with a 500 or a panic.
async fn check_one<T, R: IntoResponse>(
    extracting: impl Future<Output = Result<T, R>> + Send,
    has_layer: bool,
) -> Result<(), Response> {
    let extracting = extracting.map(|result| result.err().map(IntoResponse::into_response));
    match AssertUnwindSafe(extracting).catch_unwind().await {
        Ok(Some(refusal)) if has_layer && refusal.status() == StatusCode::INTERNAL_SERVER_ERROR => Ok(()),
        Ok(refusal) => refusal.map_or(Ok(()), Err),
        Err(_) if has_layer => Ok(()),
        Err(panic) => resume_unwind(panic),
    }
}

/// Returns whether `Handler::layer` has made the handler. No bound can tell that without excluding other handlers.
pub(super) fn has_layer<H>() -> bool {
    let without_parameters = |name: &'static str| name.split('<').next();
    without_parameters(type_name::<H>()) == without_parameters(type_name::<Layered<(), (), (), ()>>())
}

//! Reads the body of a request whole, or discards it.

use std::{error::Error as StdError, pin::Pin, time::Duration};

use bytes::{Buf as _, BufMut as _, Bytes};
use http::{Version, header, request::Parts};
use http_body::Body;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use idem_core::{BoxError, engine::report_failure};
use tokio::{sync::Semaphore, time::timeout};

use crate::{Rejection, request::budget::Reservation};

/// The longest silence in an upload. A dead connection would otherwise keep its reservation for good.
const MAX_SILENCE: Duration = Duration::from_mins(1);

/// The bytes that a body without a length reserves while it is read. Otherwise thousands of uploads would
/// begin, and each would grow the buffer of its connection before it is refused.
const UNANNOUNCED: usize = 1 << 20;

/// The limits for discarding a body.
const DRAIN_BYTES: usize = 16 << 20;
const DRAIN_WITHIN: Duration = Duration::from_secs(30);

/// A body of up to so many bytes hardly enlarges the read buffer of its connection.
const SMALL: u64 = 16 << 10;

/// The permits for discarding large bodies, which limit how many the process discards at the same time.
static DRAINS: Semaphore = Semaphore::const_new(128);

/// Returns whether reading the body may grow the buffer of an HTTP/1 connection. hyper grows the buffer to
/// 400 KiB, and keeps that memory until the connection closes.
pub(crate) fn grows_buffer(parts: &Parts, body: &impl Body) -> bool {
    parts.version < Version::HTTP_2 && !is_small(body)
}

fn is_small(body: &impl Body) -> bool {
    body.size_hint().upper().is_some_and(|bytes| bytes <= SMALL)
}

/// Discards the rest of the body of a refused request. The response does not wait for a large body.
///
/// Many clients read the response only after they have sent the whole request. If the server closes the
/// connection earlier, they see a broken pipe. A client that sent `Expect` waits for the response first.
pub(crate) async fn drain<B>(parts: &Parts, body: B, why: &Rejection)
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    if parts.headers.contains_key(header::EXPECT) || body.size_hint().lower() > DRAIN_BYTES as u64 {
        return;
    }
    let is_small = is_small(&body);
    let needs_permit = grows_buffer(parts, &body);
    let mut rest: Pin<Box<dyn Body<Data = B::Data, Error = BoxError> + Send>> =
        Box::pin(Limited::new(body, DRAIN_BYTES));
    let discarding = timeout(DRAIN_WITHIN, async move {
        let _permit = if needs_permit { DRAINS.acquire().await.ok() } else { None };
        while let Some(Ok(_)) = std::future::poll_fn(|cx| rest.as_mut().poll_frame(cx)).await {}
    });
    if is_small && *why != Rejection::StoreUnavailable {
        let _too_slow = discarding.await;
    } else {
        #[expect(clippy::disallowed_methods, reason = "one for each open upload, and it has a time limit")]
        drop(tokio::spawn(discarding));
    }
}

/// Reads the whole body. Trailers are dropped, because the handler gets a body that is made from the bytes.
///
/// # Errors
/// `BodyTooLarge` above `limit` bytes or the limit of a layer further out, `IncompleteBody` if it breaks off
/// or stalls, and `StoreUnavailable` if the reservation cannot grow.
pub(crate) async fn read<B>(
    parts: &Parts,
    body: B,
    limit: usize,
    reservation: &mut Reservation,
) -> Result<Bytes, Rejection>
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    let hint = body.size_hint();
    let announced: Option<u64> =
        parts.headers.get(header::CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    let expected = hint.exact().or(announced).and_then(|bytes| usize::try_from(bytes).ok());
    let mut body = Box::pin(body);
    let whole = match collect(body.as_mut(), expected.unwrap_or(UNANNOUNCED), limit, reservation).await {
        Ok(whole) => whole,
        Err(why @ (Rejection::IncompleteBody | Rejection::BodyTooLarge { limit: None })) => return Err(why),
        Err(why) => {
            drain(parts, body, &why).await;
            return Err(why);
        }
    };
    // hyper ends an HTTP/2 body without an error if the client resets its stream with NO_ERROR.
    let length = whole.len() as u64;
    if length < hint.lower() {
        return Err(Rejection::IncompleteBody);
    }
    if parts.version >= Version::HTTP_2 {
        // A layer that replaces the body often leaves `Content-Length` unchanged, so an exact size hint takes
        // precedence.
        if hint.exact().or(announced).is_some_and(|announced| length < announced) {
            return Err(Rejection::IncompleteBody);
        }
        if announced != Some(length) {
            // Only the server knows whether the stream was reset, since wrappers of bodies need not pass
            // `is_end_stream` on. The server drops a reset request when its future next yields, so the future
            // has to yield before the claim.
            tokio::task::yield_now().await;
        }
    }
    Ok(whole.into())
}

/// Reads the body into one buffer. Each chunk is copied, because a tiny chunk may keep a large buffer of its
/// connection alive.
async fn collect<B: Body<Error: Into<BoxError>>>(
    mut body: Pin<&mut B>,
    expected: usize,
    limit: usize,
    reservation: &mut Reservation,
) -> Result<Vec<u8>, Rejection> {
    let mut reserve = |bytes: usize| {
        if bytes > limit {
            return Err(Rejection::BodyTooLarge { limit: Some(limit) });
        }
        reservation.grow_to(bytes).map_err(|exhausted| {
            report_failure(&exhausted);
            Rejection::StoreUnavailable
        })
    };
    let expected = expected.min(limit).max(usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX));
    reserve(expected)?;
    // The capacity is capped, so that a false length cannot cause a huge allocation if `limit` is very high.
    let mut whole = Vec::with_capacity(expected.min(DRAIN_BYTES));
    while let Some(frame) = timeout(MAX_SILENCE, body.frame()).await.map_err(|_| Rejection::IncompleteBody)? {
        if let Ok(data) = frame.map_err(|error| cause(&*error.into()))?.into_data() {
            reserve(whole.len().saturating_add(data.remaining()))?;
            whole.put(data);
        }
    }
    whole.shrink_to_fit();
    reservation.shrink_to(whole.len());
    Ok(whole)
}

fn cause(error: &(dyn StdError + 'static)) -> Rejection {
    if error.is::<LengthLimitError>() {
        return Rejection::BodyTooLarge { limit: None };
    }
    error.source().map_or(Rejection::IncompleteBody, cause)
}

//! Reads response bodies into memory, with limits for size and time.

use std::{collections::VecDeque, future::poll_fn, pin::Pin, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body::Body;
use idem_core::{BoxError, store::MAX_SPAN};
use tokio::time::{Instant, timeout_at};

use crate::response::body::{ResponseBody, Rest};

/// The result of reading a response body into memory.
pub(crate) enum Buffered<C> {
    /// The whole body.
    Whole(Bytes),
    /// The body cannot be stored, because it is over the limit, slow, broken, or has trailers. It still has
    /// the part that was read.
    Partial(ResponseBody<C>),
}

/// Reads a response body of at most `limit` bytes for at most `within`. With zero, it reads what is ready.
pub(crate) async fn buffer_response<C>(mut body: C, limit: usize, within: Duration) -> Buffered<C>
where
    C: Body<Data = Bytes> + Unpin,
    C::Error: Into<BoxError>,
{
    let announced = body.size_hint().lower();
    if announced > limit as u64 {
        return Buffered::Partial(ResponseBody::untouched(body));
    }
    let deadline = Instant::now() + within.min(MAX_SPAN);
    let (mut read, mut size) = (VecDeque::new(), 0_usize);
    let rest = loop {
        let frame = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
        let frame =
            if within.is_zero() { frame.now_or_never() } else { timeout_at(deadline, frame).await.ok() };
        let data = match frame {
            None => break Rest::Body(body),
            Some(None) if (size as u64) < announced => {
                break Rest::Broken("the body is shorter than it announced".into());
            }
            Some(None) if read.len() < 2 => return Buffered::Whole(read.pop_front().unwrap_or_default()),
            Some(None) => return Buffered::Whole(read.make_contiguous().concat().into()),
            Some(Some(Err(error))) => break Rest::Broken(error.into()),
            Some(Some(Ok(frame))) => frame.into_data(),
        };
        match data {
            // If a body always has an empty chunk ready, `timeout_at` never checks the deadline.
            Ok(data) if data.is_empty() => {
                tokio::task::yield_now().await;
                if Instant::now() >= deadline {
                    break Rest::Body(body);
                }
            }
            Ok(data) => {
                size = size.saturating_add(data.len());
                read.push_back(data);
                if size > limit {
                    break Rest::Body(body);
                }
            }
            Err(frame) => {
                // Trailers cannot be stored, and a replay without them would be a different response.
                if let Ok(trailers) = frame.into_trailers() {
                    return Buffered::Partial(ResponseBody::trailed(read, trailers, Rest::Body(body)));
                }
            }
        }
    };
    Buffered::Partial(ResponseBody::of(read, rest))
}

#[cfg(test)]
mod tests {
    use std::{
        convert::Infallible,
        task::{Context, Poll},
    };

    use http_body::Frame;

    use super::*;

    /// A body that always returns an empty chunk at once.
    struct Empty;

    impl Body for Empty {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Ready(Some(Ok(Frame::data(Bytes::new()))))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_of_nothing_without_end_is_not_waited_for_either() {
        let within = Duration::from_secs(30);
        let (buffered, ()) = tokio::join!(buffer_response(Empty, 10, within), tokio::time::advance(within));
        let Buffered::Partial(body) = buffered else { panic!("the body has no end") };
        assert!(body.size_hint().lower() == 0 && !body.is_end_stream());
    }
}

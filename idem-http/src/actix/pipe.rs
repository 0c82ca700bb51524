//! Carries a body between actix-web, whose streams stay on their thread, and the engine's tasks.

use std::{
    fmt::Display,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http_body::{Body, Frame, SizeHint};
use idem_core::BoxError;
use tokio::sync::mpsc;

/// A body that is `Send`: bytes in memory, or chunks that a local task forwards.
pub(super) enum Pipe {
    Whole(Bytes),
    /// The end of the stream is sent as `None`, so that a sender that has panicked is not taken for the end.
    Stream {
        chunks: mpsc::Receiver<Option<Result<Bytes, BoxError>>>,
        left: Option<u64>,
    },
}

impl Pipe {
    /// Reads the stream in a local task, one chunk ahead, until the pipe is dropped.
    pub(super) fn of<E: Display>(
        stream: impl Stream<Item = Result<Bytes, E>> + 'static,
        length: Option<u64>,
    ) -> Self {
        let (sender, chunks) = mpsc::channel(1);
        actix_web::rt::spawn(async move {
            let mut stream = pin!(stream.map(|chunk| chunk.map_err(|error| error.to_string().into())));
            while let Ok(permit) = sender.reserve().await {
                let next = tokio::select! { next = stream.next() => next, () = sender.closed() => return };
                let is_last = !matches!(next, Some(Ok(_)));
                permit.send(next);
                if is_last {
                    return;
                }
            }
        });
        Self::Stream { chunks, left: length }
    }
}

impl From<Bytes> for Pipe {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes)
    }
}

impl Body for Pipe {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let next = match &mut *self {
            Self::Whole(bytes) => (!bytes.is_empty()).then(|| Ok(std::mem::take(bytes))),
            Self::Stream { chunks, left } => {
                let next =
                    ready!(chunks.poll_recv(cx)).unwrap_or_else(|| Some(Err("the body broke off".into())));
                match &next {
                    Some(Ok(chunk)) => *left = left.map(|left| left.saturating_sub(chunk.len() as u64)),
                    Some(Err(_)) | None => *self = Bytes::new().into(),
                }
                next
            }
        };
        Poll::Ready(next.map(|chunk| chunk.map(Frame::data)))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream { left, .. } => left.map_or_default(SizeHint::with_exact),
        }
    }
}

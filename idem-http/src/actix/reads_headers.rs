//! Names the headers that a resumable handler reads.

use actix_web::FromRequest;

use super::{OperationHandler, ReadsHeaders, Resumable, arguments::KnownArguments};

impl<H: OperationHandler<Args> + Send + Sync, Args: FromRequest + 'static> Resumable<H, Args> {
    /// Names the headers that the handler reads, so that they are stored, as [the method for
    /// axum](crate::Resumable::reads_headers) does. You have to call this method before you give the handler
    /// to a worker, unless each of the handler's arguments is
    /// [`FromStoredRequest`](crate::FromStoredRequest).
    ///
    /// # Panics
    /// For `Host`, a credential or a name like a secret, since those are never stored.
    #[track_caller]
    pub fn reads_headers<const N: usize>(self, names: [&str; N]) -> ReadsHeaders
    where
        Args: KnownArguments,
    {
        ReadsHeaders::new(self.erased(), &names, Some(Args::unrestored))
    }

    /// Like [`reads_headers`](Self::reads_headers), for a handler with an extractor that idem does not know. The
    /// warning of [the method for axum](crate::Resumable::reads_headers_unchecked) applies.
    ///
    /// # Panics
    /// As for `reads_headers`.
    #[track_caller]
    pub fn reads_headers_unchecked<const N: usize>(self, names: [&str; N]) -> ReadsHeaders {
        ReadsHeaders::new(self.erased(), &names, None)
    }
}

//! Names the headers that a resumable handler reads. The method has two forms, as for axum.

use std::ops::Deref;

use actix_web::FromRequest;

use super::{OperationHandler, ReadsHeaders, Resumable, arguments::KnownArguments};

impl<H: OperationHandler<Args> + Send + Sync, Args: FromRequest + KnownArguments + 'static>
    Resumable<H, Args>
{
    /// Names the headers that the handler reads, so that they are stored, as
    /// [the method for axum](crate::Resumable::reads_headers) does. A worker takes a handler only after this
    /// call, unless each argument is [`FromStoredRequest`](crate::FromStoredRequest).
    ///
    /// # Panics
    /// For `Host`, a credential or a name like a secret, since those are never stored.
    #[track_caller]
    pub fn reads_headers<const N: usize>(self, names: [&str; N]) -> ReadsHeaders {
        ReadsHeaders::new(self.erased(), &names, Some(Args::unrestored))
    }
}

/// A resumable handler with an argument that idem does not know.
pub trait UnknownArguments {
    fn unchecked(&self, names: &[&str]) -> ReadsHeaders;
}

impl<H: OperationHandler<Args> + Send + Sync, Args: FromRequest + 'static> UnknownArguments
    for Resumable<H, Args>
{
    #[track_caller]
    fn unchecked(&self, names: &[&str]) -> ReadsHeaders {
        ReadsHeaders::new(self.clone().erased(), names, None)
    }
}

#[doc(hidden)]
impl<H: OperationHandler<Args> + Send + Sync, Args: FromRequest + 'static> Deref for Resumable<H, Args> {
    type Target = dyn UnknownArguments;

    fn deref(&self) -> &Self::Target {
        self
    }
}

impl dyn UnknownArguments {
    /// Like [`Resumable::reads_headers`], without the check of the handler's extensions.
    #[track_caller]
    pub fn reads_headers<const N: usize>(&self, names: [&str; N]) -> ReadsHeaders {
        self.unchecked(&names)
    }
}

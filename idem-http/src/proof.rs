//! How a response tells the wrapper that it ends its operation in another way than its status says.

use std::sync::{Arc, Mutex, PoisonError};

use http::Response;
use idem_core::engine::Ending;

/// The extension of a response that says how the operation ends, because the status does not show it.
#[derive(Clone, Debug)]
pub(crate) struct Proof(Arc<Mutex<Option<Ending>>>);

impl Proof {
    pub(crate) fn of(ending: impl Into<Ending>) -> Self {
        Self(Arc::new(Mutex::new(Some(ending.into()))))
    }

    pub(crate) fn carried_by<B>(self, mut response: Response<B>) -> Response<B> {
        response.extensions_mut().insert(self);
        response
    }

    pub(crate) fn take(&self) -> Option<Ending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// The extension of a response that says that 408, 425, 429 and 5xx end the operation too.
#[derive(Clone, Copy)]
pub(crate) struct IsFinal;

/// The extension of a refusal that need not be stored if its run has begun nothing.
#[derive(Clone, Copy)]
pub(crate) struct FreesKey;

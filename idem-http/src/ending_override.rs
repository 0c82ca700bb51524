//! How a response tells the wrapper that it ends its operation in another way than its status says.

use std::sync::{Arc, Mutex, PoisonError};

use http::Response;
use idem_core::engine::Ending;

/// The extension of a response with what its status does not show.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meaning {
    /// Shared, because an extension has to be `Clone`, and the proof of a commit is not.
    ending: Option<Arc<Mutex<Option<Ending>>>>,
    /// 408, 425, 429 and 5xx end the operation too.
    pub(crate) is_final: bool,
    /// A refusal need not be stored if its run has begun nothing.
    pub(crate) leaves_key_free: bool,
}

impl Meaning {
    pub(crate) fn of<B>(response: &mut Response<B>) -> &mut Self {
        response.extensions_mut().get_or_insert_default()
    }

    pub(crate) fn take_ending(&self) -> Option<Ending> {
        self.ending.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

pub(crate) fn ending_with<B>(ending: Ending, mut response: Response<B>) -> Response<B> {
    Meaning::of(&mut response).ending = Some(Arc::new(Mutex::new(Some(ending))));
    response
}

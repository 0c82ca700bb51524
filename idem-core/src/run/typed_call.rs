//! The parts of an effect that depend on the user's types. Only these are compiled again for each effect.

use std::{any::type_name, marker::PhantomData};

use futures_util::future::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};

use super::results::{Encoded, Recorded};
use crate::{Error, Fault, error::ErrorKind, journal::value::round_trip, values::provider_key::ProviderKey};

/// A [`TypedCall`] without its types. It keeps the value that one of its first two methods gives.
pub(crate) trait AnyCall: Send {
    /// Makes the call, and encodes its value in at most `limit` bytes.
    fn call(&mut self, key: ProviderKey, limit: usize) -> BoxFuture<'_, Result<Encoded, Fault>>;

    /// Decodes the result of an earlier run.
    fn replay(&mut self, recorded: Recorded, name: &str) -> Result<(), Error>;

    fn type_name(&self) -> &'static str;
}

/// The closure of an effect, and later its value.
pub(super) struct TypedCall<T, F, Fut> {
    call: Option<F>,
    value: Option<T>,
    /// Lets a borrow of this struct imply that the future lives as long.
    future: PhantomData<fn() -> Fut>,
}

impl<T, F, Fut> TypedCall<T, F, Fut> {
    pub(super) fn new(call: F) -> Self {
        Self { call: Some(call), value: None, future: PhantomData }
    }

    /// Returns the value of an effect that has succeeded.
    pub(super) fn value(&mut self) -> Result<T, Error> {
        let Some(value) = self.value.take() else { return Err(out_of_order()) };
        Ok(value)
    }
}

impl<T, F, Fut> AnyCall for TypedCall<T, F, Fut>
where
    T: Serialize + DeserializeOwned + Send,
    F: FnOnce(ProviderKey) -> Fut + Send,
    Fut: Future<Output = Result<T, Fault>> + Send,
{
    fn call(&mut self, key: ProviderKey, limit: usize) -> BoxFuture<'_, Result<Encoded, Fault>> {
        Box::pin(async move {
            let Some(call) = self.call.take() else { return Err(Fault::unknown(out_of_order())) };
            match call(key).await {
                Ok(value) => Ok(match round_trip(&value, limit) {
                    Ok((encoded, value)) => {
                        self.value = Some(value);
                        Ok(encoded)
                    }
                    Err(invalid) => Err(invalid),
                }),
                Err(fault) => Err(fault),
            }
        })
    }

    fn replay(&mut self, recorded: Recorded, name: &str) -> Result<(), Error> {
        self.value = Some(recorded.replay(name)?);
        Ok(())
    }

    fn type_name(&self) -> &'static str {
        type_name::<T>()
    }
}

/// The engine calls once, and asks for the value only after a success.
fn out_of_order() -> Error {
    Error::new(ErrorKind::Unknown, "the steps of an effect ran out of order; this is a bug in idem")
}

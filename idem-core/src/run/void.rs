//! Cancels a call whose outcome is unknown.
//!
//! A charge at a till times out, and the customer cannot wait. The journal first says that the charge is voided,
//! so that no later run repeats it. Only then is the cancellation sent, with the provider key of the charge.

use std::sync::Arc;

use serde::{Serialize, de::DeserializeOwned};

use super::Run;
use crate::{
    Effect, Error, Fault,
    journal::{Label, void_of},
    values::provider_key::ProviderKey,
};

impl Run {
    /// Marks an effect as voided, and then makes the call that cancels it.
    pub(crate) async fn void<T, F, Fut>(self: &Arc<Self>, name: &str, call: F) -> Result<T, Error>
    where
        T: Serialize + DeserializeOwned + Send,
        F: FnOnce(ProviderKey) -> Fut + Send,
        Fut: Future<Output = Result<T, Fault>> + Send,
    {
        let call_permit = self.call_permit().await?;
        let key = {
            let mut progress = self.lock_running().await?;
            progress.check_blocked()?;
            progress.journal.void(name, self.limits()).map_err(|error| error.in_effect(name))?;
            self.provider_key(&progress, name)
        };
        // A void that was not done leaves the outcome of the effect as unknown as it was.
        let call = async move |_: ProviderKey| {
            let outcome = call(key.repeated(true)).await;
            outcome.map_err(|(Fault::NotDone(why) | Fault::Unknown(why))| Fault::Unknown(why))
        };
        // The void is an effect of its own, which commits the journal before its call.
        let void = void_of(name);
        let voided = self.effect(Some(call_permit), Label::of(&void), Effect::repeatable(), call).await;
        voided.map_err(|error| error.in_effect(&void))
    }
}

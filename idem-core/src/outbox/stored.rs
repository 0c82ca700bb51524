//! Reads the content of a stored message as a relay would, for operators.

use std::time::Duration;

use super::{
    ClaimedMessage, Outgoing,
    queued::{QueuedJob, topic_of},
};
use crate::{
    KeyId, Scope, StoredResponse,
    admin::copy::StoredMessage,
    store::{JOB, Key},
    values::keyring::Keyring,
};

impl StoredMessage {
    /// Returns the id of the job's record, and its input as JSON. Not a stable interface.
    ///
    /// # Errors
    /// The reason why the message cannot be read.
    #[doc(hidden)]
    pub fn job(&self) -> Result<(KeyId, String), String> {
        let claimed = self.as_claimed();
        if let Some(why) = claimed.unopened {
            return Err(why.to_string());
        }
        let decoded = QueuedJob::decode(&claimed.message).ok_or("a newer version of idem has queued it")?;
        // serde's error is dropped, because it may quote the payload.
        let queued = decoded.ok().filter(|_| !claimed.is_damaged).ok_or("its content is damaged")?;
        let scope = Scope::new(format!("{JOB}{}", queued.name)).map_err(|invalid| invalid.to_string())?;
        let key = Key::new(&queued.key).map_err(|invalid| invalid.to_string())?;
        Ok((KeyId::new(scope, key), queued.input.get().to_owned()))
    }

    /// Returns the topic of the jobs with this name.
    pub fn topic_of_job(name: &str) -> String {
        topic_of(name)
    }

    /// Returns the message with its content decrypted. Content that the keyring cannot open stays as it is.
    pub(crate) fn opened(self, keyring: &Keyring) -> Self {
        let claimed = self.as_claimed().open(keyring);
        if claimed.unopened.is_some() || claimed.is_damaged {
            return self;
        }
        let headers = StoredResponse::encode_header_lines(claimed.message.headers());
        Self { headers, payload: claimed.message.payload().clone(), ..self }
    }

    fn as_claimed(&self) -> ClaimedMessage {
        let message = Outgoing::new(self.id.into(), &self.topic, &self.content_type, self.payload.clone());
        let message = self.order_key.iter().fold(message, Outgoing::ordered_by);
        ClaimedMessage::new(message, self.headers.clone(), false, Duration::ZERO)
    }
}

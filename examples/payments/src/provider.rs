use idem::{BoxError, worker::Finding};
use idem::{Fault, engine::ProviderKey};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone)]
pub struct Provider {
    pub http: reqwest::Client,
    pub url: String,
    pub webhook_secret: String,
}

/// A definite result of a call. idem stores it as JSON.
#[derive(Serialize, Deserialize)]
pub enum Outcome {
    Done {
        id: String,
    },
    Pending {
        id: String,
    },
    /// Declined, but with an id. The customer may still pay under that id, which a webhook then reports.
    Failed {
        id: String,
    },
    Declined,
}

#[derive(Deserialize)]
struct Created {
    id: String,
    status: String,
}

impl Created {
    fn outcome(self, what: &str) -> Option<Outcome> {
        match self.status.as_str() {
            "succeeded" => Some(Outcome::Done { id: self.id }),
            "pending" | "requires_action" if what == "charges" => Some(Outcome::Pending { id: self.id }),
            "failed" | "canceled" | "expired" => Some(Outcome::Failed { id: self.id }),
            _ => None,
        }
    }
}

impl Provider {
    pub async fn create(&self, what: &str, key: &ProviderKey, body: &Value) -> Result<Outcome, Fault> {
        let request = self.http.post(format!("{}/{what}", self.url)).header("idempotency-key", key.hex());
        let response = match request.json(body).send().await {
            Err(error) if error.is_connect() => return Err(Fault::not_done(error)),
            sent => sent?,
        };
        match response.status().as_u16() {
            200..=299 => response.json::<Created>().await?.outcome(what).ok_or(Fault::unknown("not decided")),
            402 => match serde_json::from_slice::<Created>(&response.bytes().await?) {
                Ok(created) => Ok(Outcome::Failed { id: created.id }),
                Err(_) => Ok(Outcome::Declined),
            },
            // The provider validates a request before it looks up the key. So these statuses are a decline
            // only on the first call. On a repeat, the earlier call may have succeeded.
            status @ (400 | 404 | 422) if !key.is_repeat() => {
                // A bad deploy looks like this too. The provider's message may quote personal data.
                let error: Value = response.json().await.unwrap_or_default();
                tracing::warn!(status, code = error["code"].as_str(), "the provider has refused a request");
                Ok(Outcome::Declined)
            }
            status @ (401 | 403 | 429) => Err(Fault::not_done(format!("the provider returned {status}"))),
            status => Err(Fault::unknown(format!("the provider returned {status}"))),
        }
    }

    pub async fn find(&self, what: &str, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let response = self.http.get(format!("{}/{what}/{key}", self.url)).send().await?;
        // Only a successful, empty list proves that nothing was done. A 404 may come from a proxy.
        Ok(match response.error_for_status()?.json::<Vec<Created>>().await?.pop() {
            Some(created) => created.outcome(what).map_or(Finding::StillUnknown, Finding::Happened),
            None => Finding::DidNotHappen,
        })
    }

    /// Returns `false` if the charge has succeeded first.
    pub async fn cancel(&self, charge: &str) -> Result<bool, Fault> {
        let mut response = self.http.post(format!("{}/charges/{charge}/cancel", self.url)).send().await?;
        // A provider may refuse to cancel a charge that has ended. The charge then says how it has ended.
        if response.status().is_client_error() {
            response = self.http.get(format!("{}/charges/{charge}/status", self.url)).send().await?;
        }
        match response.error_for_status()?.json::<Created>().await?.outcome("charges") {
            Some(Outcome::Failed { .. }) => Ok(true),
            Some(Outcome::Done { .. }) => Ok(false),
            _ => Err(Fault::unknown("the charge is still open")),
        }
    }
}

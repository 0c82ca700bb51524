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
    /// The money has moved.
    Done { id: String },
    /// The customer still has to act, as for 3-D Secure.
    Pending { id: String },
    /// Declined, but with an id. The customer may still pay under that id, which a webhook then reports.
    Failed { id: String },
    /// Declined for good.
    Declined,
    /// The provider was unavailable until the deadline of `give_up_after`. Nothing was charged.
    GivenUp,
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

/// Returns the status and the body. idem logs and stores errors, so they lose their URL, which may hold a secret.
pub async fn send(request: reqwest::RequestBuilder) -> reqwest::Result<(u16, Vec<u8>)> {
    let response = request.send().await.map_err(reqwest::Error::without_url)?;
    let status = response.status().as_u16();
    Ok((status, response.bytes().await.map_err(reqwest::Error::without_url)?.into()))
}

impl Provider {
    pub async fn create(&self, what: &str, key: &ProviderKey, body: &Value) -> Result<Outcome, Fault> {
        let request = self.http.post(format!("{}/{what}", self.url)).header("idempotency-key", key.hex());
        let (status, body) = match send(request.json(body)).await {
            Err(error) if error.is_connect() => return Err(Fault::not_done(error)),
            sent => sent?,
        };
        let created = serde_json::from_slice::<Created>(&body);
        match status {
            200..=299 => created?.outcome(what).ok_or(Fault::unknown("not decided")),
            402 => Ok(created.map_or(Outcome::Declined, |created| Outcome::Failed { id: created.id })),
            // The provider validates a request before it looks up the key. So these statuses are a decline
            // only on the first call. On a repeat, the earlier call may have succeeded.
            // This arm fits only the mock. A real provider also uses these statuses for a payment that
            // exists, so exclude the codes that docs/guides/providers.md lists as unknown.
            400 | 404 | 422 if !key.is_repeat() => {
                // A bad deploy looks like this too. The provider's message may quote personal data.
                let error: Value = serde_json::from_slice(&body).unwrap_or_default();
                tracing::warn!(status, code = error["code"].as_str(), "the provider has refused a request");
                Ok(Outcome::Declined)
            }
            401 | 403 | 429 => Err(Fault::not_done(format!("the provider returned {status}"))),
            _ => Err(Fault::unknown(format!("the provider returned {status}"))),
        }
    }

    pub async fn find(&self, what: &str, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let (status, body) = send(self.http.get(format!("{}/{what}/{key}", self.url))).await?;
        // Only a successful, empty list proves that nothing was done. A 404 may come from a proxy.
        if status != 200 {
            return Err(format!("the provider returned {status}").into());
        }
        Ok(match serde_json::from_slice::<Vec<Created>>(&body)?.pop() {
            Some(created) => created.outcome(what).map_or(Finding::StillUnknown, Finding::Happened),
            None => Finding::DidNotHappen,
        })
    }

    /// Returns `false` if the charge has succeeded first.
    pub async fn cancel(&self, charge: &str) -> Result<bool, Fault> {
        let mut response = send(self.http.post(format!("{}/charges/{charge}/cancel", self.url))).await?;
        // A provider may refuse to cancel a charge that has ended. The charge then says how it has ended.
        if let (400..=499, _) = response {
            response = send(self.http.get(format!("{}/charges/{charge}/status", self.url))).await?;
        }
        let (200..=299, body) = response else {
            return Err(Fault::unknown(format!("the provider returned {}", response.0)));
        };
        match serde_json::from_slice::<Created>(&body)?.outcome("charges") {
            Some(Outcome::Failed { .. }) => Ok(true),
            Some(Outcome::Done { .. }) => Ok(false),
            _ => Err(Fault::unknown("the charge is still open")),
        }
    }
}

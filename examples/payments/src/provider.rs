use idem::{BoxError, Fault, engine::ProviderKey, worker::Finding};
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
    Done { id: String },
    Declined,
}

#[derive(Deserialize)]
struct Created {
    id: String,
}

impl Provider {
    pub async fn create(&self, what: &str, key: &ProviderKey, body: &Value) -> Result<Outcome, Fault> {
        let request = self.http.post(format!("{}/{what}", self.url)).header("idempotency-key", key.hex());
        let response = match request.json(body).send().await {
            Err(error) if error.is_connect() => return Err(Fault::not_done(error)),
            sent => sent?,
        };
        match response.status().as_u16() {
            200..=299 => Ok(Outcome::Done { id: response.json::<Created>().await?.id }),
            400 | 402 => Ok(Outcome::Declined),
            404 | 422 if what == "refunds" => Ok(Outcome::Declined), // such as a payment that is too old
            status @ (401 | 403 | 429) => Err(Fault::not_done(format!("the provider returned {status}"))),
            status => Err(Fault::unknown(format!("the provider returned {status}"))),
        }
    }

    pub async fn find_refund(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let response = self.http.get(format!("{}/refunds/{key}", self.url)).send().await?;
        // Only a successful, empty list proves that there is no refund. A 404 may come from a proxy.
        Ok(match response.error_for_status()?.json::<Vec<Created>>().await?.pop() {
            Some(Created { id }) => Finding::Happened(Outcome::Done { id }),
            None => Finding::DidNotHappen,
        })
    }
}

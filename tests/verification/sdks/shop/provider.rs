//! The payment provider: the mock of `mock.mjs`, or the fake of a crash test.

use async_trait::async_trait;
use idem::{BoxError, Fault};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A definite result of a call.
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Done {
        id: String,
    },
    Declined,
    /// The provider was unavailable until the deadline. Nothing was charged.
    GivenUp,
}

#[async_trait]
pub(crate) trait Provider: Send + Sync {
    async fn create(&self, what: &str, key: &str, body: &Value) -> Result<Outcome, Fault>;
}

pub(crate) struct HttpProvider {
    http: reqwest::Client,
    url: String,
}

impl HttpProvider {
    pub(crate) fn at(url: &str) -> Result<Self, BoxError> {
        let http = reqwest::Client::builder().no_proxy().retry(reqwest::retry::never()).build()?;
        Ok(Self { http, url: url.to_owned() })
    }
}

#[async_trait]
impl Provider for HttpProvider {
    async fn create(&self, what: &str, key: &str, body: &Value) -> Result<Outcome, Fault> {
        let request = self.http.post(format!("{}/{what}", self.url)).header("idempotency-key", key);
        let response = request.body(body.to_string()).send().await?;
        match response.status().as_u16() {
            200 => Ok(Outcome::Done { id: response.text().await? }),
            402 => Ok(Outcome::Declined),
            429 => Err(Fault::not_done("the provider returned 429")),
            status => Err(Fault::unknown(format!("the provider returned {status}"))),
        }
    }
}

#[cfg(test)]
#[async_trait]
impl Provider for idem::testing::Provider {
    async fn create(&self, what: &str, key: &str, body: &Value) -> Result<Outcome, Fault> {
        use idem::testing::ProviderError;

        match self.call(key, format!("{what} {}", body["cents"])).await {
            Ok(id) => Ok(Outcome::Done { id }),
            Err(ProviderError::Declined) => Ok(Outcome::Declined),
            Err(error @ ProviderError::Refused) => Err(Fault::not_done(error)),
            Err(error) => Err(Fault::unknown(error)),
        }
    }
}

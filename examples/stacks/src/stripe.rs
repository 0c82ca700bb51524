//! Payments and refunds with Stripe's API v1. `stripe_webhook.rs` receives their later changes.
//!
//! A payment is two effects. The first creates a PaymentIntent, which moves no money. The second confirms it
//! by its id. An intent is paid at most once, so a fetch by that id settles every doubt.

use std::{fmt, time::Duration};

use idem::{
    BoxError, Effect, Fault, Operation,
    engine::{EffectName, ProviderKey},
    worker::{Finding, OpenEffect, Worker},
};
use reqwest::{Client, Response, Url, header::HeaderMap, header::HeaderValue, redirect, retry};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Pinned, so that an upgrade of the account changes no repeated call. From 2026-09-30 on, Stripe refuses
/// `payment_method_types`, so change `Payment` with it.
const VERSION: &str = "2026-07-29.dahlia";
/// Stripe keeps a key for 24 hours. This is below `Worker::max_age`, so that the worker can still make a refund
/// that it finds missing after the window.
pub const WINDOW: Duration = Duration::from_hours(20);
const KEYED: Effect = Effect::keyed(WINDOW);
/// Below the 30 seconds that the worker gives a reconciliation.
const TIMEOUT: Duration = Duration::from_secs(25);

const CREATE: EffectName<Outcome> = EffectName::new("stripe create");
const CONFIRM: EffectName<Object> = EffectName::new("stripe confirm");
const REFUND: EffectName<Outcome> = EffectName::new("stripe refund");

/// The status of a payment or a refund. The aliases are Stripe's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Stripe has refused to try the payment.
    #[serde(alias = "requires_confirmation")]
    Unconfirmed,
    /// The customer has to act, as for 3-D Secure. See [`Stripe::client_secret`].
    RequiresAction,
    #[serde(alias = "processing", alias = "requires_capture")]
    Pending,
    /// Final for a payment. A refund can still fail.
    Succeeded,
    /// Final for a refund. A customer who has the client secret can still pay with another card.
    #[serde(alias = "requires_payment_method")]
    Failed,
    Canceled,
}

impl Status {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unconfirmed => "unconfirmed",
            Self::RequiresAction => "requires_action",
            Self::Pending => "pending",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
        }
    }
}

/// A PaymentIntent or a refund. idem stores it, so it has no secret and no personal data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Object {
    pub id: String,
    pub status: Status,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The object exists. Only its status says whether money has moved.
    Exists(Object),
    /// Nothing was created. `code` is Stripe's, such as `charge_already_refunded`.
    Refused { code: Option<String> },
}

/// The form that creates a PaymentIntent. Add the fields that you need, but send `off_session` and `mandate` with
/// the form in `confirm`.
#[derive(Serialize)]
pub struct Payment<'a> {
    /// In the currency's smallest unit.
    pub amount: i64,
    pub currency: &'a str,
    pub payment_method: &'a str,
    /// Such as `card`. A type that redirects the customer would need a `return_url` in `confirm`.
    #[serde(rename = "payment_method_types[]")]
    pub method_type: &'a str,
    /// Needed if the payment method is saved for a customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub customer: Option<&'a str>,
    #[serde(rename = "metadata[order]")]
    pub order: &'a str,
}

#[derive(Clone)]
pub struct Stripe {
    http: Client,
    url: Url,
}

impl fmt::Debug for Stripe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stripe").finish_non_exhaustive()
    }
}

impl Stripe {
    /// `url` is the API's origin, without `/v1`. HTTPS needs the feature `rustls` of reqwest.
    pub fn new(url: &str, secret_key: &str) -> Result<Self, BoxError> {
        let url = Url::parse(url)?;
        let is_local = matches!(url.host_str(), Some("127.0.0.1" | "[::1]" | "localhost"));
        if !(url.scheme() == "https" || url.scheme() == "http" && is_local) {
            return Err("Stripe's URL must begin with https://".into());
        }
        if secret_key.is_empty() {
            return Err("Stripe's secret key is empty".into());
        }
        let mut bearer = HeaderValue::try_from(format!("Bearer {secret_key}"))?;
        bearer.set_sensitive(true);
        let mut headers = HeaderMap::new();
        headers.insert("authorization", bearer);
        headers.insert("stripe-version", HeaderValue::from_static(VERSION));
        // A redirect or a retry would send a call again, without idem knowing of it.
        let http = Client::builder().redirect(redirect::Policy::none()).retry(retry::never());
        Ok(Self { http: http.default_headers(headers).timeout(TIMEOUT).build()?, url })
    }

    /// Makes the operation's payment. A declined card is an object with the status `Failed`.
    pub async fn pay(&self, op: &mut Operation, payment: &Payment<'_>) -> Result<Outcome, idem::Error> {
        // A keyed effect would count as a charge, after which the worker would confirm a payment of any age.
        let name = CREATE.input(payment).reference(payment.order);
        // The key finds the intent again if the record is lost. No intent is confirmed after an error under it.
        let create = async |key| match self.post(&["payment_intents"], Some(&key), payment).await? {
            Answer::Unclear(_) => self.post(&["payment_intents"], None, payment).await?.outcome(),
            answer => answer.outcome(),
        };
        let id = match op.effect(name, Effect::repeatable(), create).await? {
            Outcome::Exists(intent) => intent.id,
            refused => return Ok(refused),
        };
        let confirm = async |key| self.confirm(&id, &key).await;
        Ok(Outcome::Exists(op.effect(CONFIRM.reference(&id), KEYED, confirm).await?))
    }

    /// Makes the operation's refund of a PaymentIntent. Check first that the payment is the caller's.
    pub async fn refund(
        &self,
        op: &mut Operation,
        intent: &str,
        amount: i64,
    ) -> Result<Outcome, idem::Error> {
        let refund = async |key: ProviderKey| {
            // The metadata tells this refund from others of the same payment and amount.
            let (amount, mark) = (amount.to_string(), key.hex());
            let form = [("payment_intent", intent), ("amount", &amount), ("metadata[idem_key]", &mark)];
            self.post(&["refunds"], Some(&key), &form).await?.outcome()
        };
        op.effect(REFUND.input(&(intent, amount)).reference(intent), KEYED, refund).await
    }

    /// Fetches a PaymentIntent as it is now.
    pub async fn fetch_payment(&self, id: &str) -> Result<Object, BoxError> {
        self.get(&["payment_intents", id], &[]).await
    }

    /// Fetches a refund as it is now.
    pub async fn fetch_refund(&self, id: &str) -> Result<Object, BoxError> {
        self.get(&["refunds", id], &[]).await
    }

    /// Fetches what Stripe.js needs for 3-D Secure. Give it only to the payer, and neither store nor log it.
    pub async fn client_secret(&self, intent: &str) -> Result<String, BoxError> {
        #[derive(Deserialize)]
        struct Intent {
            client_secret: String,
        }
        Ok(self.get::<Intent>(&["payment_intents", intent], &[]).await?.client_secret)
    }

    /// Lets the worker settle calls that repeats cannot, such as one whose 500 Stripe has stored.
    pub fn reconcile(&self, worker: Worker) -> Worker {
        let (confirm, refund) = (self.clone(), self.clone());
        worker
            .reconcile_early(CONFIRM, async move |open| confirm.end_confirmation(&open).await)
            .reconcile_early(REFUND, async move |open| refund.find_refund(&open).await)
    }

    async fn confirm(&self, id: &str, key: &ProviderKey) -> Result<Object, Fault> {
        let answer = self.post(&["payment_intents", id, "confirm"], Some(key), &[("", ""); 0]).await?;
        if let Answer::Object(intent) = answer {
            return Ok(intent);
        }
        // The error may mean a decline, or that an earlier call has paid. The intent knows which.
        let intent = self.fetch_payment(id).await.map_err(Fault::unknown)?;
        if intent.status == Status::Unconfirmed {
            answer.outcome()?;
        }
        Ok(intent)
    }

    /// Stripe may yet carry out a confirmation that has failed, so only a cancel ends the doubt about it. The worker
    /// asks after the third failed run. A retry may confirm meanwhile, and Stripe then lets only one of them win.
    async fn end_confirmation(&self, open: &OpenEffect) -> Result<Finding<Object>, BoxError> {
        let id = open.reference.as_deref().ok_or("no reference")?;
        let mut intent = self.fetch_payment(id).await?;
        if intent.status == Status::Unconfirmed {
            // The fetch shows whether the cancel or the confirmation has won.
            drop(self.post(&["payment_intents", id, "cancel"], None, &[("", ""); 0]).await);
            intent = self.fetch_payment(id).await?;
        }
        Ok(if intent.status == Status::Unconfirmed {
            Finding::StillUnknown
        } else {
            Finding::Happened(intent)
        })
    }

    /// Reads the payment's list of refunds, since Stripe's search lags.
    async fn find_refund(&self, open: &OpenEffect) -> Result<Finding<Outcome>, BoxError> {
        #[derive(Deserialize)]
        struct Page {
            data: Vec<Refund>,
            has_more: bool,
        }
        #[derive(Deserialize)]
        struct Refund {
            id: String,
            status: Option<Status>,
            metadata: Option<Metadata>,
        }
        #[derive(Deserialize)]
        struct Metadata {
            idem_key: Option<String>,
        }

        let (intent, mark) = (open.reference.as_deref().ok_or("no reference")?, open.case.provider_key.hex());
        let mut last: Option<String> = None;
        loop {
            let mut query = vec![("payment_intent", intent), ("limit", "100")];
            query.extend(last.as_deref().map(|id| ("starting_after", id)));
            let page: Page = self.get(&["refunds"], &query).await?;
            let next = page.data.last().map(|refund| refund.id.clone());
            for Refund { id, status, metadata } in page.data {
                if metadata.and_then(|it| it.idem_key).is_some_and(|key| key == mark) {
                    let status = status.ok_or("the refund has no status yet")?;
                    return Ok(Finding::Happened(Outcome::Exists(Object { id, status })));
                }
            }
            if !page.has_more {
                // Stripe may yet carry out the old call. The worker keeps asking, and believes this only after the window.
                return Ok(Finding::DidNotHappen);
            }
            last = Some(next.ok_or("Stripe returned an empty page")?);
        }
    }

    async fn post(
        &self,
        path: &[&str],
        key: Option<&ProviderKey>,
        form: &impl Serialize,
    ) -> Result<Answer, Fault> {
        #[derive(Deserialize)]
        struct Body {
            error: Error,
        }
        #[derive(Deserialize)]
        struct Error {
            r#type: String,
            code: Option<String>,
        }

        let mut request = self.http.post(self.url(path).map_err(Fault::not_done)?);
        if let Some(key) = key {
            request = request.header("idempotency-key", key.hex());
        }
        let response = match request.form(form).send().await {
            Err(error) if error.is_connect() || error.is_builder() => {
                return Err(Fault::not_done(error.without_url()));
            }
            sent => sent.map_err(reqwest::Error::without_url)?,
        };
        let is_replay = response.headers().get("idempotent-replayed").is_some_and(|it| it == "true");
        let failure = failure(&response);
        match response.status().as_u16() {
            200..=299 => Ok(Answer::Object(decode(response).await.map_err(Fault::unknown)?)),
            400 | 402 | 404 => {
                let Body { error } = decode(response).await.map_err(Fault::unknown)?;
                // Stripe checks most parameters before it looks up the key, so a fresh error says nothing
                // about an earlier call. An `idempotency_error` shows that there was one.
                let is_first = key.is_none_or(|key| !key.is_repeat());
                tracing::warn!(code = error.code, "{failure}");
                let is_certain = (is_replay || is_first) && error.r#type != "idempotency_error";
                Ok(if is_certain { Answer::Refused(error.code) } else { Answer::Unclear(failure) })
            }
            401 | 403 | 429 if !is_replay => Err(Fault::not_done(failure)),
            // Stripe replays a 500 for as long as it has the key, even if it carries the call out later.
            500.. if is_replay => Ok(Answer::Unclear(failure)),
            _ => Err(Fault::unknown(failure)),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &[&str], query: &[(&str, &str)]) -> Result<T, BoxError> {
        let request = self.http.get(self.url(path)?).query(query);
        let response = request.send().await.map_err(reqwest::Error::without_url)?;
        if response.status().is_success() { decode(response).await } else { Err(failure(&response).into()) }
    }

    fn url(&self, path: &[&str]) -> Result<Url, BoxError> {
        // Escaping is not enough: an empty id or `..` would still lead to another resource.
        let is_word =
            |it: &&str| !it.is_empty() && it.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if !path.iter().all(is_word) {
            return Err("this is not the id of an object at Stripe".into());
        }
        Ok(self.url.join(&format!("/v1/{}", path.join("/")))?)
    }
}

enum Answer {
    Object(Object),
    /// An error that holds for all calls with this key, with its code.
    Refused(Option<String>),
    /// An error that does not say what has become of an earlier call.
    Unclear(String),
}

impl Answer {
    fn outcome(self) -> Result<Outcome, Fault> {
        match self {
            Self::Object(object) => Ok(Outcome::Exists(object)),
            Self::Refused(code) => Ok(Outcome::Refused { code }),
            Self::Unclear(failure) => Err(Fault::unknown(failure)),
        }
    }
}

/// The text for the log. Stripe's message may quote the request, so look it up in the Dashboard by the id.
fn failure(response: &Response) -> String {
    let id = response.headers().get("request-id").and_then(|it| it.to_str().ok()).unwrap_or("without an id");
    format!("Stripe returned {} to the request {id}", response.status().as_u16())
}

async fn decode<T: DeserializeOwned>(response: Response) -> Result<T, BoxError> {
    let failure = failure(&response);
    let body = response.bytes().await.map_err(reqwest::Error::without_url)?;
    // The error of serde would quote the body.
    serde_json::from_slice(&body).map_err(|_| format!("{failure}, with an unexpected body").into())
}

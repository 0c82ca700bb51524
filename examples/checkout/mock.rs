//! A provider whose sessions behave as Stripe's documentation describes, and a warehouse.

use std::{collections::BTreeMap, mem};

use async_trait::async_trait;
use axum::http::Request;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::prelude::*;
use serde_json::json;
use sha2::Sha256;
use tokio::sync::Mutex;

use super::remote::{Page, Payment, Provider, Session, Status, Warehouse};

/// A real service reads the provider's secret from its configuration.
pub(crate) const SECRET: &str = "a secret of the example";

#[derive(Default)]
pub(crate) struct Mock(pub(crate) Mutex<Records>);

#[derive(Default)]
pub(crate) struct Records {
    pub(crate) sessions: BTreeMap<String, Session>,
    /// The page that each key has created.
    pages: BTreeMap<String, Page>,
    /// The order that each key has shipped.
    pub(crate) shipments: BTreeMap<String, String>,
    /// The type and the session of each event that is not sent yet.
    events: Vec<(&'static str, String)>,
    pub(crate) loses_next_reply: bool,
}

impl Mock {
    /// The customer tries to pay: by a declined card, by a good one, or by a debit. Returns whether the page is open.
    pub(crate) async fn pay(&self, id: &str, payment: Payment) -> bool {
        let mut records = self.0.lock().await;
        let Some(session) = records.sessions.get_mut(id).filter(|it| it.status == Status::Open) else {
            return false;
        };
        session.payment = Some((payment_of(id), payment));
        if payment != Payment::Failed {
            session.status = Status::Complete;
            records.events.push(("checkout.session.completed", id.to_owned()));
        }
        true
    }

    /// The bank decides about a debit. The session's own status stays `Complete`.
    pub(crate) async fn end_debit(&self, id: &str, has_succeeded: bool) {
        let (payment, event) = if has_succeeded {
            (Payment::Succeeded, "checkout.session.async_payment_succeeded")
        } else {
            (Payment::Failed, "checkout.session.async_payment_failed")
        };
        let mut records = self.0.lock().await;
        if let Some(session) =
            records.sessions.get_mut(id).filter(|it| matches!(it.payment, Some((_, Payment::Processing))))
        {
            session.payment = Some((payment_of(id), payment));
            records.events.push((event, id.to_owned()));
        }
    }

    /// Returns the signed requests for the new events, the oldest first.
    pub(crate) async fn take_events(&self) -> Result<Vec<Request<String>>, BoxError> {
        let events = mem::take(&mut self.0.lock().await.events);
        events
            .into_iter()
            .map(|(kind, session)| {
                signed(json!({ "type": kind, "data": { "object": { "id": session } } }).to_string())
            })
            .collect()
    }
}

fn payment_of(session: &str) -> String {
    session.replace("cs_", "pi_")
}

pub(crate) fn signed(body: String) -> Result<Request<String>, BoxError> {
    let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes())?.chain_update(&body);
    let signature = BASE64_STANDARD.encode(mac.finalize().into_bytes());
    Ok(Request::post("/webhook").header("signature", signature).body(body)?)
}

#[async_trait]
impl Provider for Mock {
    async fn create(&self, key: &ProviderKey, _order: &str, _cents: i64) -> Result<Option<Page>, Fault> {
        let mut records = self.0.lock().await;
        let session = format!("cs_{}", records.pages.len() + 1);
        let new = Page { url: Some(format!("/pay/{session}")), session };
        let page = records.pages.entry(key.hex()).or_insert(new).clone();
        records
            .sessions
            .entry(page.session.clone())
            .or_insert(Session { status: Status::Open, payment: None });
        if mem::take(&mut records.loses_next_reply) {
            Err(Fault::unknown("timed out"))
        } else {
            Ok(Some(page))
        }
    }

    async fn find(&self, key: &ProviderKey) -> Result<Option<Page>, BoxError> {
        let records = self.0.lock().await;
        let is_open =
            |page: &Page| records.sessions.get(&page.session).is_some_and(|it| it.status == Status::Open);
        Ok(records
            .pages
            .get(&key.hex())
            .map(|page| Page { url: page.url.clone().filter(|_| is_open(page)), ..page.clone() }))
    }

    async fn expire(&self, id: &str) -> Result<(), BoxError> {
        let mut records = self.0.lock().await;
        let open = records.sessions.get_mut(id).filter(|it| it.status == Status::Open);
        open.ok_or("only an open session can be expired")?.status = Status::Expired;
        records.events.push(("checkout.session.expired", id.to_owned()));
        Ok(())
    }

    async fn fetch(&self, id: &str) -> Result<Session, BoxError> {
        Ok(self.0.lock().await.sessions.get(id).ok_or("no such session")?.clone())
    }
}

#[async_trait]
impl Warehouse for Mock {
    async fn ship(&self, key: &ProviderKey, order: &str) -> Result<String, Fault> {
        self.0.lock().await.shipments.insert(key.hex(), order.to_owned());
        Ok(format!("sh_{}", key.hex()))
    }

    async fn find(&self, key: &ProviderKey) -> Result<Option<String>, BoxError> {
        let is_shipped = self.0.lock().await.shipments.contains_key(&key.hex());
        Ok(is_shipped.then(|| format!("sh_{}", key.hex())))
    }
}

//! A client sends no request before its key is on disk, and no request with a key that was drawn for a single attempt.

use idem::client::{Client, Draft, Error, Intent, Sent};

pub(crate) async fn is_recorded_before_it_is_sent(client: &Client, draft: Draft) -> Result<Sent, Error> {
    #[cfg(misuse)]
    client.send(draft.clone()).await?; //~ E0308
    client.send(client.record("charge order 42", draft).await?).await
}

#[cfg(misuse)]
pub(crate) fn is_doubled(intent: Intent) -> Intent {
    intent.clone() //~ E0599
}

pub(crate) async fn is_sent_by_one(client: &Client, intent: Intent) -> Result<Sent, Error> {
    let sent = client.send(intent).await;
    #[cfg(misuse)]
    client.send(intent).await?; //~ E0382
    sent
}

#[cfg(forgery)]
pub(crate) fn forges_what_is_not_on_disk(known: Intent) -> Intent {
    Intent { doubt: None, ..known } //~ E0451
}

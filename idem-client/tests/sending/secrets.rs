//! Secrets are not stored, and hidden parts are restored before a request is sent.

use std::{assert_matches, fs};

use async_trait::async_trait;
use http::Request;
use idem_client::{Codec, Draft, ErrorKind, Sent, retry::Failed};
use idem_core::BoxError;

use crate::{Rig, wire::Reply::Fails};

/// Replaces a card number by a reference.
#[derive(Debug)]
struct Vault;

fn swap(mut draft: Draft, from: &str, to: &str) -> Result<Draft, BoxError> {
    draft.body = String::from_utf8(draft.body.to_vec())?.replace(from, to).into();
    Ok(draft)
}

#[async_trait]
impl Codec for Vault {
    async fn hide(&self, draft: Draft) -> Result<Draft, BoxError> {
        swap(draft, "4242424242424242", "card 7")
    }

    async fn reveal(&self, written: Draft) -> Result<Draft, BoxError> {
        swap(written, "card 7", "4242424242424242")
    }
}

fn card(number: &str) -> Draft {
    Draft::new(Request::post("https://shop.example/charges").body(number.to_owned()).expect("a request"))
}

#[tokio::test(start_paused = true)]
async fn a_codec_keeps_secrets_out_of_the_journal() {
    let rig = Rig::new().await.with(|client| {
        client.codec(Vault).each_attempt(7, |request| {
            request.headers_mut().insert("authorization", "Bearer of-the-hour".parse()?);
            Ok(())
        })
    });
    rig.wire.will([Fails(Failed::Broken)]);
    let intent = rig.client.record("a", card("4242424242424242")).await.expect("recorded");
    assert_matches!(rig.client.send(intent).await, Ok(Sent::Answered(_)));
    for call in rig.wire.calls() {
        assert_eq!(call.request.body(), "4242424242424242");
        assert_eq!(call.request.headers()["authorization"], "Bearer of-the-hour");
    }
    let again = rig.client.record("a", card("4242424242424242")).await;
    assert!(again.is_ok(), "the same request, as it was before it was hidden");
    let other = rig.client.record("a", card("4000000000000002")).await.expect_err("another card");
    assert_eq!(other.kind(), ErrorKind::OtherDraft);

    let read = |name| fs::read(rig.folder.path().join(name)).expect("read");
    let written = [read("intents.db"), read("intents.db-wal")].concat();
    let has = |text: &str| written.windows(text.len()).any(|part| part == text.as_bytes());
    assert!(has("card 7") && !has("4242") && !has("of-the-hour"));
}

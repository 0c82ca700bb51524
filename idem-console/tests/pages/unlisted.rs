//! A store that cannot list its records gets no all-clear from a search that it could not make.

use std::time::SystemTime;

use async_trait::async_trait;
use idem_console::{
    __command::{Meaning, Reading, Sheet},
    ConsoleStore, Ruling,
};
use idem_core::{
    KeyId,
    admin::{Admin, LoggedDecision, Wanted},
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::Record,
};

use super::*;

/// The demo, without the methods that have a default.
#[derive(Debug)]
struct Unlisted(Demo);

#[async_trait]
impl ConsoleStore for Unlisted {
    fn records(&self) -> &dyn Admin {
        self.0.records()
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        self.0.place().await
    }

    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        self.0.search(wanted).await
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        self.0.latest_decisions().await
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        self.0.outbox_depth().await
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        self.0.dead_letters(limit).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.0.retry_dead_letters(ids).await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.0.discard_dead_letters(ids).await
    }
}

#[tokio::test]
async fn each_search_says_what_it_has_not_compared() {
    let demo = Demo::start().await.expect("a demo");
    for (desk, lacks_list) in [(Desk::new(demo.clone()), false), (Desk::new(Unlisted(demo)), true)] {
        let (path, _) = charge(&desk).await;
        let case = desk.find_one(path.trim_start_matches("/operation/")).await.expect("there");
        let ruling = desk.settle(&case, &[("charge".to_owned(), None)], false).await.expect("in doubt");
        let warnings = Ruling::twin_warnings(&desk, &[(&case, &ruling)]).await.join("\n");
        assert_eq!(warnings.contains("not all completed operations"), lacks_list, "{warnings}");

        let export = format!("key,status,id\n{},paid,ch_9000\n", case.record.provider_key("charge").hex());
        let sheet = Sheet::read(export.as_bytes()).expect("a file");
        let meanings = vec![("paid".to_owned(), Meaning::Happened("<id>".to_owned()))];
        let plan = desk.reconcile(&sheet, &Reading { meanings, ..Reading::default() }, drop).await;
        let warnings = plan.expect("a plan").warnings.join("\n");
        assert_eq!(warnings.contains("cannot list its records"), lacks_list, "{warnings}");

        let console = Console::new(desk, |_: &Parts| Some(Person::new("anna")));
        let page = see(&Router::new().nest("/admin/idem", console.router()), "anna", "").await;
        assert_eq!(page.text.contains("Long runs were not checked"), lacks_list, "{page:?}");
    }
}

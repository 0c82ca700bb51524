//! A store that cannot list its records gets no all-clear from a search that it could not make.

use idem_console::{
    __command::{Encoding, Meaning, Reading, Sheet},
    Ruling,
};

use super::{lists::Plain, *};

#[tokio::test]
async fn each_search_says_what_it_has_not_compared() {
    let demo = Demo::start().await.expect("a demo");
    for (desk, lacks_list) in [(Desk::new(demo.clone()), false), (Desk::new(Plain(demo)), true)] {
        let (path, _) = charge(&desk).await;
        let case = desk.find_one(path.trim_start_matches("/operation/")).await.expect("there");
        let ruling = desk.settle(&case, &[("charge".to_owned(), None)], false).await.expect("in doubt");
        let warnings = Ruling::twin_warnings(&desk, &[(&case, &ruling)]).await.join("\n");
        assert_eq!(warnings.contains("not all completed operations"), lacks_list, "{warnings}");

        let export = format!("key,status,id\n{},paid,ch_9000\n", case.record.provider_key("charge").hex());
        let sheet = Sheet::read(export.as_bytes(), Encoding::default(), &[]).expect("a file");
        let meanings = vec![("paid".to_owned(), Meaning::Happened("<id>".to_owned()))];
        let plan = desk.reconcile(&sheet, &Reading { meanings, ..Reading::default() }, drop).await;
        let warnings = plan.expect("a plan").warnings.join("\n");
        assert_eq!(warnings.contains("cannot list its records"), lacks_list, "{warnings}");

        let console = Console::new(desk, |_: &Parts| Some(Person::new("anna")));
        let page = see(&Router::new().nest("/admin/idem", console.router()), "anna", "").await;
        assert_eq!(page.text.contains("Long runs were not checked"), lacks_list, "{page:?}");
    }
}

//! One cause is one incident and one group of dead letters, and it keeps what its errors have in common.

use super::{cards::cards, *};

on_both! {
    dead_letters_that_differ_in_an_id_are_one_group_except_in_json
    an_incident_names_its_effects_and_masks_only_what_differs
}

/// The values of the hidden fields `ids`.
fn posted_ids(page: &str) -> Vec<&str> {
    page.split(r#"name="ids" value=""#).skip(1).filter_map(|rest| rest.split('"').next()).collect()
}

async fn dead_letters_that_differ_in_an_id_are_one_group_except_in_json(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for letter in 'a'..='l' {
        shop.queue("payout", &letter.to_string(), &format!("429 Too Many Requests, see req_{letter}7x"))
            .await;
    }
    shop.queue("payout", "other", "503 Too Many Requests, see req_z7x").await;
    shop.pass(&["payout"], 1).await;
    let cause = "429 Too Many Requests, see #";

    assert_eq!(cards(&shop.shows("/", None, &["<b>12</b> <bdi>jobs will not run", cause]).await).len(), 2);
    for command in ["outbox", "jobs"] {
        incident
            .tells(&[command], 0, &["12     idem.job.payout  429 Too Many Requests, see #", "without a #"])
            .await;
    }
    let groups = incident.json(&["outbox"]).await;
    assert_eq!(groups.as_array().map(Vec::len), Some(13));
    assert_eq!(incident.json(&["jobs"]).await["dead_groups"].as_array().map(Vec::len), Some(13));
    let old_form = "# Too Many Requests, see req_a#x";
    assert_eq!(groups[0]["error"], old_form);
    incident
        .tells(&["outbox", "retry", "--dry-run", "--error", old_form], 0, &["1 dead letter matches"])
        .await;
    let form = incident.letters_with(&format!("--error={old_form}")).await + "&action=all";
    shop.shows("/letters", Some(&form), &["Retry 1 job?"]).await;

    let page = shop.shows("/letters", None, &[cause]).await;
    let [one, all, _, _] = posted_ids(&page)[..] else { panic!("{page}") };
    shop.shows(
        "/letters",
        Some(&format!("action=one&ids={one}&why=x&confirmed=yes")),
        &["1 dead letter will"],
    )
    .await;
    let question =
        shop.shows("/letters", Some(&format!("action=all&ids={all}")), &["Retry up to 11 jobs?"]).await;
    let form = format!("action=all&ids={}&why=x&confirmed=yes", posted_ids(&question).join("&ids="));
    shop.shows("/letters", Some(&form), &["11 dead letters will", "503 Too Many"]).await;
    shop.shows("/letters", Some(&format!("action=all&ids={all}")), &["no dead letters any more"]).await;
}

async fn an_incident_names_its_effects_and_masks_only_what_differs(incident: Incident) {
    for order in 1..=7 {
        let error = format!(r#"{{"errorCode":"701","pspReference":"88355112{order}"}}"#);
        incident.fail(order, "POST /refunds", "refund", error).await;
    }
    for (order, effect) in (11..).zip(["refund", "label", "refund", "label"]) {
        incident.fail(order, "POST /returns", effect, "504 Gateway Timeout".to_owned()).await;
    }
    let lines = [
        "7 calls of refund may have happened: POST /refunds",
        r##"error: refund: {"errorCode":"701","pspReference":"#"}"##,
        "4 calls of refund, label may have happened: POST /returns",
    ];
    incident.tells(&[], 0, &lines).await;
    for (order, effect) in (21..).zip(["mail", "<i>sms"]) {
        incident.fail(order, "POST /returns", effect, "504 Gateway Timeout".to_owned()).await;
    }
    let page =
        Shop::of(&incident).await.shows("/", None, &["calls of refund, label, mail and others may"]).await;
    assert!(cards(&page).len() == 2 && !page.contains("<i>"), "{page}");
}

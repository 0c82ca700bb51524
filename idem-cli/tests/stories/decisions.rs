//! Decisions that are refused, and decisions that meet a fault of the database.

use std::assert_matches;

use super::*;

#[tokio::test]
async fn decisions_that_could_charge_twice_are_refused() {
    let world = World::new().await;
    assert_matches!(world.retry("order-0").await, Answer::Executed(_));
    world.kill("order-1", true).await;
    world.elapse(1).await;
    let (name, seen) = (world.doubt().await, world.seen().await);
    let settle = async |finding: &[&str]| {
        let rest = ["--why", "a guess", "--yes"];
        world.idem(&[&["settle", &seen][..], finding, &rest].concat()).await
    };
    let early = settle(&["--not-done", "charge", "--longest-call", "1h"]).await;
    assert!(early.code == 3 && early.error.contains("may still be under way: look again in"), "{early:?}");
    let shown = world.idem(&["show", &name, "--longest-call", "1h"]).await.text;
    assert!(!shown.contains("If your code sent"), "too early to look: {shown}");
    world.elapse(1).await;
    for (finding, reason) in [
        (&["--happened", r#"charge={"id":1}"#][..], r#"usually string, not {"id": number}"#),
        (&["--not-done", "refund"], "give one finding for each of these effects: charge"),
        (
            &["--not-done", "charge", "--not-done", "refund"],
            "give one finding for each of these effects: charge",
        ),
        (&["--happened", "charge="], "the result of charge is missing"),
    ] {
        let refused = settle(finding).await;
        assert!(refused.code == 3 && refused.error.contains(reason), "{refused:?}");
    }
    assert_eq!(world.idem(&["show", "01234567"]).await.code, 4);
    assert_eq!(world.idem(&["settle", &name]).await.code, 2);
    assert_eq!(world.doubt().await, name, "nothing was written");
}

#[tokio::test]
async fn a_decision_about_an_earlier_operation_with_the_same_key_is_refused() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let another = "UPDATE idempotency_key SET operation = gen_random_uuid()";
    sqlx::raw_sql(another).execute(&world.pool).await.expect("the client has used the key again");
    let decided = world.idem(&["settle", &seen, "--not-done", "charge", "--why", "x", "--yes"]).await;
    assert!(decided.code == 3 && decided.error.contains("has changed since you saw it"), "{decided:?}");
}

#[tokio::test]
async fn a_result_is_compared_with_those_of_the_same_route() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    // The last results are numbers, in another route.
    let others = r#"INSERT INTO idempotency_key (scope, key, operation, attempt, token, fingerprint, status, version, checkpoint,
          claimed_at, lease_until, repeat_until, created_at, ended_at, expires_at, name, recovery_point, recovery_data)
        SELECT scope, key || n, gen_random_uuid(), attempt, token, fingerprint, 'failed', version, checkpoint,
          now(), now(), 'infinity', now(), now(), expires_at, '', recovery_point,
          convert_to('{"v":1,"route":"POST /refunds","effects":[{"name":"charge","result":7}]}', 'UTF8')
        FROM idempotency_key, generate_series(1, 9) n"#;
    sqlx::raw_sql(others).execute(&world.pool).await.expect("refunds");
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway", "--yes"];
    let decided = world.idem(&settle).await;
    assert!(decided.code == 0 && decided.text.contains("no earlier result"), "{decided:?}");
    assert_matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201);
}

#[tokio::test]
async fn a_decision_whose_reply_was_lost_is_written_once() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let proxy = Proxy::to(postgres().addr()).await;
    let lost = proxy.next(contains("decided_by, reason, decided_at)"), Fault::LoseReply);
    let answer = ["answer", &seen, "201", "--body", r#"{"paid":true}"#, "--why", "paid by hand", "--yes"];
    let decided = idem(&proxy.url(&world.database), &answer).await;
    assert_eq!((decided.code, lost.count()), (0, 1), "{decided:?}");
    assert_eq!(world.idem(&["log"]).await.text.lines().count(), 2, "a head and one decision");
    assert_matches!(world.retry("order-1").await, Answer::Replayed(answer) if &**answer.body() == br#"{"paid":true}"#);
}

#[tokio::test]
async fn a_request_may_go_on_behind_a_decision_whose_reply_was_lost() {
    let world = World::in_doubt().await;
    let seen = world.seen().await;
    let proxy = Proxy::to(postgres().addr()).await;
    proxy.next(contains("decided_by, reason, decided_at)"), Fault::LoseReply);
    let repeated = proxy.nth(2, contains("decided_by, reason, decided_at)"), Fault::Hold);
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway", "--yes"];
    let url = proxy.url(&world.database);
    let retry = async {
        repeated.struck().await;
        assert_matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201);
        repeated.release().await;
    };
    let (decided, ()) = tokio::join!(idem(&url, &settle), retry);
    assert_eq!(decided.code, 0, "{decided:?}");
    assert_eq!(world.charges(), ["ch_1"]);
}

#[tokio::test]
async fn a_damaged_record_hides_no_other() {
    let world = World::new().await;
    for order in ["order-1", "order-2"] {
        world.kill(order, true).await;
    }
    world.elapse(10).await;
    let damage = "UPDATE idempotency_key SET key = 'заказ' WHERE key = 'order-2' RETURNING operation::text";
    let operation: String = sqlx::query_scalar(damage).fetch_one(&world.pool).await.expect("damaged");
    assert!(!world.doubt().await.is_empty(), "the other one is listed");
    let shown = world.idem(&["show", &operation]).await;
    assert!(shown.code == 1 && shown.error.contains(&format!("key; operation={operation}")), "{shown:?}");
}

#[tokio::test]
async fn a_role_that_may_only_read_can_look_and_not_decide() {
    let server = Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    world.kill("order-1", true).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let url = world.url_of_role("SELECT").await;
    let looked = idem(&url, &["show", &world.doubt().await]).await;
    assert!(looked.code == 0 && looked.text.contains("MAY HAVE HAPPENED"), "{looked:?}");
    let decided = idem(&url, &["settle", &seen, "--not-done", "charge", "--why", "x", "--yes"]).await;
    assert!(decided.code == 3 && decided.error.contains("permission denied"), "{decided:?}");
}

#[tokio::test]
async fn a_decision_that_may_be_written_is_never_called_unwritten() {
    let world = World::in_doubt().await;
    let (seen, proxy) = (world.seen().await, Proxy::to(postgres().addr()).await);
    let sent = proxy.next(contains("decided_by, reason, decided_at)"), Fault::KeepReply);
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway", "--yes"];
    let url = proxy.url(&world.database);
    let cut = async {
        sent.struck().await;
        proxy.refuse(true);
        proxy.cut_all();
    };
    let (said, ()) = tokio::join!(idem(&url, &settle), cut);
    let message = said.error.lines().last().expect("a message");
    assert!(message.contains("may be written") && !message.contains("nothing was written"), "{said:?}");
}

//! The shop's authentication, and its old table of keys.

use axum::http::Request;

use super::rig::{Rig, checkout, post, restock};

#[tokio::test]
async fn a_replay_needs_credentials_and_the_role_of_its_route() {
    let rig = Rig::new().await;
    assert_eq!(rig.send(checkout()).await.0, 201);
    assert_eq!(rig.send(restock()).await.0, 200);

    let mut anonymous = checkout();
    anonymous.headers_mut().remove("authorization");
    assert_eq!(rig.send(anonymous).await.0, 401);
    let mut demoted = restock();
    demoted.headers_mut().insert("authorization", "customer 7".parse().unwrap());
    assert_eq!(rig.send(demoted).await.0, 403);
    assert_eq!(rig.send(post("/refunds", "customer 42", "refund", "{}")).await.0, 403);
    assert_eq!(rig.send(Request::get("/health").body(String::new()).unwrap()).await.0, 200);
    assert_eq!(rig.books().await, (vec![500], 1, 10));
}

#[tokio::test]
async fn an_old_key_gets_its_old_response_with_or_without_quotes() {
    let rig = Rig::new().await;
    for header in ["bare", r#""quoted""#, r#""a \"b\" \\ c""#] {
        rig.tables.run(&format!("INSERT INTO old_keys VALUES ('42', '{header}', 200, 'old')")).await;
        let response = rig.send(post("/orders", "customer 42", header, "{}")).await;
        assert_eq!(response, (200, "old".to_owned()), "{header}");
    }
    assert_eq!(rig.books().await, (vec![], 0, 1));

    assert_eq!(rig.send(post("/orders", "customer 43", "bare", "{}")).await.0, 404, "another account");
    assert_eq!(rig.send(checkout()).await.0, 201, "a new key");
}

#[tokio::test]
async fn an_old_key_without_a_response_waits_until_it_has_one() {
    let rig = Rig::new().await;
    rig.tables.run("INSERT INTO old_keys VALUES ('42', 'order-42', NULL, NULL)").await;
    assert_eq!(rig.send(checkout()).await.0, 500);
    rig.tables.run("UPDATE old_keys SET status = 201, body = 'old'").await;
    assert_eq!(rig.send(checkout()).await, (201, "old".to_owned()));
    assert_eq!(rig.books().await, (vec![], 0, 1));
}

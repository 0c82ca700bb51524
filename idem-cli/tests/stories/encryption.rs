//! The command with and without the keys of encryption.

use std::fs;

use idem::encryption::Keyring;
use idem_test_support::Postgres;
use serde_json::Value;

use crate::World;

#[tokio::test]
async fn the_command_says_what_is_sealed_and_takes_the_key_to_show_search_and_settle() {
    // `check` refuses a server without syncs.
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let mut world = World::of(server.database().await).await;
    drop(world.retry("order-0").await);
    assert!(world.idem(&["check"]).await.text.ends_with("is fit for keys.\n"));
    let (key, other) = ("11".repeat(32), "22".repeat(32));
    let keyring: Keyring = key.parse().unwrap();
    let id = keyring.key_ids().remove(0);
    world.store = world.store.__with_keyring(keyring);
    drop(world.retry("order-2").await);
    let doubt = async |mut op: idem::Operation| {
        let call = async |_| Err::<String, _>(std::io::Error::other("secret timeout").into());
        op.effect("charge", idem::Effect::at_most_once(), call).await?;
        op.complete(idem::StoredResponse::new(201, "")?).await
    };
    let order = idem::KeyId::new(idem::Scope::new("acct_7").unwrap(), "order-1".parse().unwrap());
    let same = idem::Fingerprint::of("charge").body(b"order-1").finish();
    drop(idem::Engine::new(world.store.clone()).run(order, same, &idem::Policy::default(), doubt).await);
    world.elapse(10).await;
    let file = world.folder.path().join("keys");
    let with = async |keys: &str, words: &[&str]| {
        fs::write(&file, keys).unwrap();
        world.idem(&[&["--keyring", file.to_str().unwrap()], words].concat()).await
    };
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");

    let said = world.idem(&["check"]).await;
    assert!(said.code == 0 && words(&said.text).contains(&format!("plain 1 0 0 - {id} 2 1 0 -")), "{said:?}");
    for (keys, code, row) in [
        (format!("{other},{key}"), 0, format!("{id} 2 1 0 reads")),
        (other.clone(), 1, format!("{id} 2 1 0 MISSING")),
        (format!("{key} strict"), 1, format!("plain 1 0 0 REFUSED {id} 2 1 0 writes")),
    ] {
        let said = with(&keys, &["check"]).await;
        assert!(said.code == code && words(&said.text).contains(&row), "{said:?}");
    }
    let said = with(&key[1..], &["doubts"]).await;
    assert!(
        said.code == 2 && said.error.contains("63 characters") && !said.error.contains("1111"),
        "{said:?}"
    );

    let said = world.idem(&["show", "order-2", "--reveal"]).await;
    assert!(said.text.contains(&format!("the answer is sealed with the key {id}")), "{said:?}");
    // A random id may have these digits.
    let has_number = said.text.split(|it: char| !it.is_alphanumeric()).any(|word| word == "500");
    assert!(!said.text.contains("ch_1") && !has_number, "{said:?}");
    let json: Value = serde_json::from_str(&world.idem(&["show", "order-2", "--json"]).await.text).unwrap();
    assert_eq!((&json["status"], json["sealed"].as_array().unwrap().len()), (&Value::Null, 2));
    assert!(with(&key, &["show", "order-2", "--reveal"]).await.text.contains("ch_1"));
    assert!(with(&key, &["doubts"]).await.text.contains("secret timeout"));
    let found = |said: crate::Said| said.text.matches("completed").count();
    assert_eq!(
        (found(world.idem(&["find", "ch_1"]).await), found(with(&key, &["find", "ch_1"]).await)),
        (1, 2)
    );

    let seen = world.seen().await;
    let settle = ["settle", &seen, "--happened", "charge=ch_2", "--why", "listed", "--yes"];
    let answer = ["answer", &seen, "201", "--body", "{}", "--why", "listed", "--yes"];
    for words in [&settle[..], &answer] {
        for (said, cause) in
            [(world.idem(words).await, "written plain"), (with(&other, words).await, "stored nothing with")]
        {
            assert!(said.code == 3 && said.error.contains(cause), "{said:?}");
        }
    }
    let shown = world.idem(&["show", "order-1"]).await.text;
    let provider_key = |text: &str| text.split("it was ").nth(1).unwrap()[..32].to_owned();
    assert_eq!(provider_key(&shown), provider_key(&with(&key, &["show", "order-1"]).await.text));
    assert_eq!(with(&format!("{key} strict"), &["show", "order-0"]).await.code, 0);
    assert!(with(&key, &["show", "order-1"]).await.text.contains("--keyring="));
    assert_eq!(with(&key, &settle).await.code, 0);
    drop(world.retry("order-1").await);
    assert!(with(&key, &["show", "order-1", "--reveal"]).await.text.contains("ch_2"));
    assert_eq!(world.charges().len(), 2);
}

#[tokio::test]
async fn an_empty_variable_passes_the_check_of_a_plain_store_only() {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let mut world = World::of(server.database().await).await;
    let url = world.database.url();
    let check = async |code, words| {
        for variable in ["IDEM_KEYRING", "IDEM_KEYRING_FILE"] {
            let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_idem"));
            let said = command.args(["check", "--database", &url]).env(variable, "").output().await.unwrap();
            let has_words = String::from_utf8_lossy(&said.stdout).contains::<&str>(words);
            assert!(said.status.code() == Some(code) && has_words, "{said:?}");
        }
    };
    drop(world.retry("order-1").await);
    check(0, "is fit for keys").await;
    world.store = world.store.__with_keyring(Keyring::new(&[1; 32]).unwrap());
    drop(world.retry("order-2").await);
    check(1, "is empty").await;

    // The first page of records shows nothing sealed.
    let earlier =
        "INSERT INTO idempotency_key SELECT (jsonb_populate_record(k, jsonb_build_object('key', n))).*
        FROM idempotency_key k, generate_series(1, 1000) n WHERE key = 'order-1'";
    sqlx::raw_sql(earlier).execute(&world.pool).await.unwrap();
    check(1, "is empty").await;
}

//! Tests each kind of wrong answer with the Redis client of the cache.

use std::time::Duration;

use idem_test_support::{BadReply, FakeRedis, redis};
use redis::{
    AsyncConnectionConfig, Client, Cmd, RedisResult, Script, Value, aio::MultiplexedConnection, cmd, pipe,
};

async fn connect(url: &str) -> MultiplexedConnection {
    Client::open(url).unwrap().get_multiplexed_async_connection().await.unwrap()
}

/// The answers to the same command, sent many times.
async fn ask(connection: &mut MultiplexedConnection, command: &Cmd, times: usize) -> Vec<RedisResult<Value>> {
    let mut answers = Vec::new();
    for _ in 0..times {
        answers.push(command.query_async(connection).await);
    }
    answers
}

fn text(value: &str) -> Value {
    Value::BulkString(value.into())
}

/// A fake that knows a key with the earlier value `old` and the present value `new`, and another key with `other`. Also returns
/// the question for the first key.
async fn told(name: &str, seed: u64) -> (FakeRedis, MultiplexedConnection, Cmd) {
    let fake = FakeRedis::before(redis(), seed).await;
    fake.only(&[]);
    let mut connection = connect(&fake.url()).await;
    let (key, other) = (format!("{name}:{seed}:a"), format!("{name}:{seed}:b"));
    for (key, value) in [(&key, "old"), (&other, "other"), (&key, "new")] {
        let _: () = cmd("SET").arg(key).arg(value).query_async(&mut connection).await.unwrap();
        assert_eq!(ask(&mut connection, &Cmd::get(key), 1).await, [Ok(text(value))]);
    }
    (fake, connection, Cmd::get(key))
}

#[tokio::test]
async fn without_wrong_answers_the_fake_acts_like_the_real_server() {
    let fake = FakeRedis::before(redis(), 0).await;
    fake.only(&[]);
    let mut connection = connect(&fake.url()).await;
    let script = Script::new("return {redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1]) > 0, ARGV[1]}");
    let mut both = pipe();
    both.cmd("SET").arg(&["honest", "1", "NX", "PX", "60000"]).cmd("SET").arg(&["honest", "2", "NX"]);
    let (first, second): (Value, Value) = both.query_async(&mut connection).await.unwrap();
    assert_eq!((first, second), (Value::Okay, Value::Nil));
    let found: (String, bool, String) =
        script.key("honest").arg("x").invoke_async(&mut connection).await.unwrap();
    assert_eq!(found, ("1".to_owned(), true, "x".to_owned()));
    let removed: u8 = cmd("DEL").arg("honest").query_async(&mut connect(&redis().url()).await).await.unwrap();
    assert_eq!(removed, 1, "the real one has it");
}

#[tokio::test]
async fn values_are_those_of_no_key_of_earlier_and_of_others() {
    for (lie, instead) in
        [(BadReply::Absent, Value::Nil), (BadReply::Stale, text("old")), (BadReply::Foreign, text("other"))]
    {
        let (fake, mut connection, get) = told("values", 1).await;
        fake.only(&[lie]);
        let answers = ask(&mut connection, &get, 40).await;
        let lies = answers.iter().filter(|answer| **answer == Ok(instead.clone())).count();
        let truths = answers.iter().filter(|answer| **answer == Ok(text("new"))).count();
        assert_eq!((lies, lies + truths), (fake.count(lie), 40), "{lie:?}: {answers:?}");
        assert!(lies > truths && truths > 0, "{lie:?}: {answers:?}");
    }
}

#[tokio::test]
async fn a_write_to_an_absent_key_is_lost_and_acknowledged() {
    let fake = FakeRedis::before(redis(), 2).await;
    fake.only(&[BadReply::Absent]);
    let mut connection = connect(&fake.url()).await;
    let mut lost = 0;
    for number in 0..20 {
        let key = format!("lost:{number}");
        let set = cmd("SET").arg(&[&key, "1", "NX", "PX", "1000"]).query_async(&mut connection).await;
        assert_eq!(set, Ok(Value::Okay));
        let kept: Value = Cmd::get(key).query_async(&mut connect(&redis().url()).await).await.unwrap();
        lost += usize::from(kept == Value::Nil);
    }
    assert_eq!(lost, fake.count(BadReply::Absent));
    assert!(lost > 0);
}

#[tokio::test]
async fn garbage_and_other_types_leave_the_connection_usable() {
    let (fake, mut connection, get) = told("garbage", 3).await;
    for lie in [BadReply::Garbage, BadReply::WrongType] {
        fake.only(&[lie]);
        let answers = ask(&mut connection, &get, 40).await;
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
        let lies = answers.iter().filter(|answer| **answer != Ok(text("new"))).count();
        assert!(lies > 20, "{answers:?}");
    }
    fake.only(&[]);
    assert_eq!(ask(&mut connection, &get, 1).await, [Ok(text("new"))]);
}

#[tokio::test]
async fn errors_are_those_that_clients_know() {
    let (fake, mut connection, get) = told("errors", 4).await;
    fake.only(&[BadReply::Error]);
    let answers = ask(&mut connection, &get, 100).await;
    let errors: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()?.code()).collect();
    assert_eq!(errors.len(), fake.count(BadReply::Error));
    for code in ["LOADING", "READONLY", "OOM", "MOVED", "NOSCRIPT", "CLUSTERDOWN"] {
        assert!(errors.contains(&code), "{code}: {errors:?}");
    }
}

#[tokio::test]
async fn silence_lasts_as_long_as_its_connection() {
    let (fake, _, get) = told("silence", 5).await;
    fake.only(&[BadReply::Silence]);
    let patience = AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_millis(50)));
    let client = Client::open(fake.url()).unwrap();
    let mut connection = client.get_multiplexed_async_connection_with_config(&patience).await.unwrap();
    while let Ok(answer) = get.query_async::<Value>(&mut connection).await {
        assert_eq!(answer, text("new"));
    }
    fake.only(&[]);
    assert!(cmd("PING").exec_async(&mut connection).await.unwrap_err().is_timeout());
    assert_eq!(fake.count(BadReply::Silence), 1);
    assert_eq!(ask(&mut connect(&fake.url()).await, &get, 1).await, [Ok(text("new"))]);
}

#[tokio::test]
async fn one_seed_gives_one_behaviour() {
    let mut runs = Vec::new();
    for seed in [6, 6, 7] {
        let (fake, mut connection, get) = told("seeds", seed).await;
        fake.only(&BadReply::ALL.map(|lie| if lie == BadReply::Silence { BadReply::Stale } else { lie }));
        runs.push(ask(&mut connection, &get, 60).await);
    }
    assert_eq!(runs[0], runs[1]);
    assert_ne!(runs[0], runs[2]);
}

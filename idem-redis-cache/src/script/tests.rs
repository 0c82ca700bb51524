//! What each script does with the value that it finds. No script undoes a hint of another operation or of a later owner.

use idem_core::{
    Fingerprint, KeyId, Scope,
    store::{AttemptId, Fence, OperationId},
};
use idem_test_support::Redis;
use redis::{AsyncCommands as _, aio::MultiplexedConnection};

use super::*;
use crate::{
    hint::{Hint, Seal, ended, running},
    server::Server,
};

/// In ms. The record is asked again once a hint has lived for a second.
const LIFE: i64 = 60_000;
const GOOD_FOR: i64 = 1000;

/// The owner that calls the scripts: the second owner of its operation.
const MINE: Fence = Fence { operation: OperationId::from_bytes([1; 16]), token: 2 };

/// One key in Redis.
struct Place {
    redis: MultiplexedConnection,
    name: String,
}

impl Place {
    async fn new() -> Self {
        Self::on(idem_test_support::redis()).await
    }

    async fn on(server: &Redis) -> Self {
        let server = Server::one(&server.url()).expect("a URL");
        let redis = server.connect(std::time::Duration::from_secs(5)).await.expect("a Redis");
        let Connection::One(redis) = redis else { panic!("it is a single server") };
        Self { redis, name: format!("place:{}", OperationId::random()) }
    }

    fn connection(&self) -> Connection {
        Connection::One(self.redis.clone())
    }

    async fn put(&mut self, value: &str, life: i64) {
        let _: () = self.redis.pset_ex(&self.name, value, life.unsigned_abs()).await.expect("it is put");
    }

    async fn run(&mut self, script: Script, args: impl ToRedisArgs + Send + Sync) -> i64 {
        script.run(&mut self.connection(), &self.name, args).await.expect("it runs")
    }

    async fn look(&mut self) -> bool {
        let seen: (Vec<u8>, i64, bool) =
            look().run(&mut self.connection(), &self.name, GOOD_FOR).await.expect("it looks");
        seen.2
    }

    /// The value without the time at which the record is asked again, and whether it lives longer than `LIFE`.
    async fn left(&mut self) -> (String, bool) {
        let value: Option<String> = self.redis.get(&self.name).await.expect("an answer");
        let life: i64 = self.redis.pttl(&self.name).await.expect("an answer");
        (value.unwrap_or_default().chars().take(114).collect(), life > LIFE)
    }
}

fn fence(operation: u8, token: u64) -> Fence {
    Fence { operation: OperationId::from_bytes([operation; 16]), token }
}

fn hint(fence: Fence, life: i64) -> String {
    let id = KeyId::new(Scope::new("tenant").expect("valid"), "key".parse().expect("valid"));
    let seal = Seal::new(&id, Fingerprint::of("script").finish().current());
    let hint = Hint { fence, attempt: AttemptId::from_bytes([7; 16]), seal };
    hint.value((life - GOOD_FOR).unsigned_abs())
}

#[tokio::test]
async fn an_owner_changes_only_its_own_hint_or_an_older_one() {
    let mut place = Place::new().await;
    let mine = hint(MINE, 2 * LIFE);
    let shown = |value: &str| value.chars().take(114).collect::<String>();
    let over = ended(MINE);
    // The value in Redis · whether this owner can replace, extend, end it · whether an owner seemed to be running.
    for (there, replaces, lengthens, ends, ran) in [
        (String::new(), true, false, true, false),
        (hint(fence(1, 1), LIFE), true, false, true, true),
        (hint(MINE, LIFE), true, true, true, true),
        (hint(fence(1, 3), LIFE), false, false, false, false),
        (hint(fence(2, 1), LIFE), false, false, false, false),
        (ended(fence(1, 1)), true, false, true, false),
        (over.clone(), false, false, true, false),
        (ended(fence(1, 3)), false, false, false, false),
        (ended(fence(2, 1)), false, false, false, false),
        ("garbage".to_owned(), false, false, false, false),
    ] {
        let set = async |place: &mut Place| {
            let _: () = place.redis.del(&place.name).await.expect("it is gone");
            if !there.is_empty() {
                place.put(&there, LIFE).await;
            }
        };
        let kept = (shown(&there), false);
        set(&mut place).await;
        assert_eq!(place.run(replace(), (&mine, 2 * LIFE)).await == 1, replaces, "{there}");
        assert_eq!(place.left().await, if replaces { (shown(&mine), true) } else { kept.clone() });
        set(&mut place).await;
        assert_eq!(place.run(extend(), (running(MINE), 2 * LIFE, GOOD_FOR)).await == 1, lengthens, "{there}");
        assert_eq!(place.left().await, (shown(&there), lengthens));
        set(&mut place).await;
        assert_eq!(place.run(forget(), (&over, 5000)).await == 1, ran, "{there}");
        assert_eq!(place.left().await, if ends { (over.clone(), false) } else { kept.clone() });
        set(&mut place).await;
        assert_eq!(place.run(forget(), (&over, 0)).await == 1, ran, "{there}");
        assert_eq!(place.left().await, if ends { (String::new(), false) } else { kept });
    }
}

/// A renewal may arrive after a later one.
#[tokio::test]
async fn no_late_message_shortens_a_life() {
    let mut place = Place::new().await;
    let long = hint(MINE, 3 * LIFE);
    place.put(&long, 3 * LIFE).await;
    assert_eq!(place.run(replace(), (hint(MINE, LIFE), LIFE)).await, 0);
    assert!(place.left().await.1);
    assert_eq!(place.run(extend(), (running(MINE), LIFE, GOOD_FOR)).await, 1);
    assert!(place.left().await.1);
}

#[tokio::test]
async fn one_reader_per_second_asks_the_record() {
    let mut place = Place::new().await;
    let asks_once = async |place: &mut Place| {
        assert!(place.look().await, "it is time");
        assert!(!place.look().await, "another claim has asked just now");
    };
    place.put(&hint(MINE, LIFE), LIFE).await;
    assert!(!place.look().await, "the record said so when the hint was written");
    place.put(&hint(MINE, LIFE), LIFE - GOOD_FOR).await;
    asks_once(&mut place).await;
    // The clock of Redis was set back, so more time is left than the hint ever had.
    place.put(&hint(MINE, LIFE), 10 * LIFE).await;
    asks_once(&mut place).await;
    // The renewal has asked the record.
    place.put(&hint(MINE, LIFE), LIFE - GOOD_FOR).await;
    assert_eq!(place.run(extend(), (running(MINE), 2 * LIFE, GOOD_FOR)).await, 1);
    assert!(!place.look().await);
}

/// An outdated hint is worse than the late message that an end keeps away.
#[tokio::test]
async fn a_full_redis_still_removes_the_hint() {
    let server = Redis::own().await;
    let mut place = Place::on(&server).await;
    place.put(&hint(MINE, LIFE), LIFE).await;
    let full = redis::cmd("CONFIG").arg("SET").arg("maxmemory").arg(1).exec_async(&mut place.redis).await;
    full.expect("it takes the setting");
    assert_eq!(place.run(forget(), (ended(MINE), 5000)).await, 1);
    assert_eq!(place.left().await, (String::new(), false));
}

/// The scripts are built from the layout of hints, which processes of older releases share.
#[test]
fn the_scripts_keep_their_texts() {
    let digests = [look(), replace(), extend(), forget(), probe()].map(|script| script.digest);
    assert_eq!(
        digests,
        [
            "fe6e09b73ce67e01e31748520326d6b5fdf894cc",
            "edfc4a691c5ae826a7693d25a056381ba6fbeffe",
            "d0f4ee86ca97e7adfe34a8fde764c4c35290f4e9",
            "81ffd003ed236445791056df0c3d0eaf1a3fc727",
            "50c00fe4e6d84c9aa60e3701e12835cae5b8b911"
        ]
    );
}

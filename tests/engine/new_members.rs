//! After a rollback, old code meets values that newer code has stored. It never acts on a part of one.

use std::{
    assert_matches,
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use fastrand::Rng;
use idem::{
    BoxError, Engine, Fault, Job, JobError, MemoryStore, Operation, Policy,
    admin::{Admin as _, Doubt, Notes},
    engine::Answer,
    error::ErrorKind,
    memory::ManualClock,
    worker::Worker,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::{
    gateway::{KEYED, ONCE, work_error},
    rig::{Ran, Rig, answer, decided, resumable},
};

trait Old: Serialize + DeserializeOwned + Send + Sync + 'static {}
impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Old for T {}

fn raw(json: &str) -> Box<RawValue> {
    RawValue::from_string(json.to_owned()).expect("JSON")
}

/// Reads the result of `charge` as `T`, stores a checkpoint, and leaves the operation open.
async fn resume<T: Old>(rig: &Rig) -> Ran {
    rig.run(resumable(), async |mut op: Operation| {
        let _: T = op.effect("charge", ONCE, async |_| Err(Fault::unknown("lost"))).await?;
        op.record("later", ()).await?;
        Ok(answer(503, "come again"))
    })
    .await
}

async fn reads_result<T: Old>(json: &str) -> bool {
    let (rig, result) = (Rig::new(), raw(json));
    let newer = rig.run(resumable(), async move |mut op: Operation| {
        op.effect("charge", KEYED, async |_| Ok(result)).await?;
        Ok(answer(503, "come again"))
    });
    assert_matches!(newer.await, Ok(Answer::Unfinished));
    let older = resume::<T>(&rig).await;
    if matches!(older, Ok(Answer::Unfinished)) {
        return true;
    }
    assert_eq!(work_error(&older), Some(ErrorKind::Corrupt));
    let notes = Notes::of(&rig.record().await);
    assert!(
        notes.failure().is_some_and(|it| it.contains("has a member")),
        "{:?} for {json}",
        notes.failure()
    );
    assert_matches!(resume::<Box<RawValue>>(&rig).await, Ok(Answer::Unfinished), "newer code goes on");
    false
}

/// The second run meets the finding as the first has stored it again.
async fn reads_finding<T: Old>(json: &str) -> bool {
    let rig = Rig::new();
    assert_eq!(work_error(&resume::<T>(&rig).await), Some(ErrorKind::EffectUnknown));
    let seen = rig.record().await;
    let decision = Doubt::of(&seen).and_then(|doubt| doubt.happened("charge", &raw(json))?.resume());
    rig.store
        .resolve(&seen, &decision.expect("valid"), &decided(), Policy::RETENTION)
        .await
        .expect("written");
    matches!(
        [resume::<T>(&rig).await, resume::<T>(&rig).await],
        [Ok(Answer::Unfinished), Ok(Answer::Unfinished)]
    )
}

async fn runs_input<T: Old>(json: &str) -> bool {
    let clock = ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone());
    let engine = Engine::new(store.clone());
    let newer = Job::new(&engine, "refund", async |mut op: Operation, _: Box<RawValue>| {
        op.effect("reserve", KEYED, async |_| Ok(())).await?;
        Err::<(), BoxError>("the bank is away".into())
    });
    assert_matches!(newer.run("k", raw(json)).await, Err(JobError::Retry(_)));
    let older = Job::new(&engine, "refund", async |mut op: Operation, _: T| {
        Ok(op.effect("reserve", KEYED, async |_| Ok(())).await?)
    });
    clock.advance(Duration::from_mins(10));
    Worker::new(&store).job(&older).pass().await.expect("a pass").settled == 1
}

async fn reads_final_result<T: Old>(json: &str) -> bool {
    let (engine, result) = (Engine::new(MemoryStore::new()), raw(json));
    let newer = Job::new(&engine, "refund", async move |_, ()| Ok(result));
    newer.run("k", ()).await.expect("done");
    Job::<(), T>::new(&engine, "refund", async |_, ()| panic!("it ran again")).run("k", ()).await.is_ok()
}

/// Checks that `json` is used as an input and as a result exactly if it is `whole`, and always in the other places.
async fn check<T: Old>(json: &str, whole: bool) {
    let used = [
        runs_input::<T>(json).await,
        reads_result::<T>(json).await,
        reads_finding::<T>(json).await,
        reads_final_result::<T>(json).await,
    ];
    let shown = &json[..json.len().min(2000)];
    assert_eq!(
        used,
        [whole, whole, true, true],
        "as an input, a result, a finding and a final result: {shown}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_hash_set_or_a_large_number_hides_no_new_member() {
    #[derive(Serialize, Deserialize)]
    struct Refund {
        items: HashSet<u32>,
        wei: u128,
    }
    let many: Vec<u32> = (0..20).collect();
    for (items, wei) in [(many, 1_u128), (Vec::new(), 19_000_000_000_000_000_000)] {
        for (more, whole) in [("", true), (r#","only_cents":null"#, true), (r#","only_cents":300"#, false)] {
            check::<Refund>(&format!(r#"{{"items":{items:?},"wei":{wei}{more}}}"#).replace(' ', ""), whole)
                .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_default_that_changes_hides_no_new_member() {
    #[derive(Serialize, Deserialize)]
    struct Refund {
        #[serde(alias = "amount")]
        cents: u32,
        #[serde(default = "random")]
        nonce: u64,
    }
    fn random() -> u64 {
        fastrand::u64(..)
    }
    check::<Refund>(r#"{"amount":1}"#, true).await;
    check::<Refund>(r#"{"amount":1,"only_cents":3}"#, false).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_is_found_at_the_end_of_a_long_list_whose_other_items_read_that_name() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Line {
        Item {
            #[serde(alias = "amount")]
            cents: u32,
            count: u32,
        },
        Fee {},
    }
    for name in ["cents", "amount"] {
        let items: Vec<_> =
            (0..3000).map(|n| format!(r#"{{"kind":"Item","{name}":{n},"count":1}}"#)).collect();
        let items = items.join(",");
        check::<Vec<Line>>(&format!(r#"[{items},{{"kind":"Fee"}}]"#), true).await;
        let new = if name == "cents" { "count" } else { "tax" };
        check::<Vec<Line>>(&format!(r#"[{items},{{"kind":"Fee","{new}":1}}]"#), false).await;
    }
}

/// Nests each form that serde gives to structs and enums. A sorted set comes back in another order, like a hash set.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Shape {
    Number(u64),
    Large(u128),
    Text(String),
    List(Vec<Self>),
    Set(BTreeSet<Self>),
    Map(BTreeMap<String, Self>),
    Pair(Box<Self>, Option<Box<Self>>),
    Struct(Fields),
    Flat(Flat),
    Internal(Internal),
    Adjacent(Adjacent),
    Untagged(Untagged),
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Fields {
    #[serde(alias = "former")]
    inner: Box<Shape>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<u8>,
    #[serde(default, skip_serializing)]
    retired: Option<u8>,
    #[serde(default)]
    added: u8,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Flat {
    id: u8,
    #[serde(flatten)]
    fields: Fields,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Internal {
    Full(Fields),
    Short { id: u8 },
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", content = "content")]
enum Adjacent {
    Full(Fields),
    Short { id: u8 },
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Full(Fields),
    Short { id: u8 },
}

/// Writes a [`Shape`] as another release might.
struct Writer {
    rng: Rng,
    /// Whether it uses the alias, the retired member and nulls, and lacks the added one.
    has_other_spelling: bool,
    /// The number of structs so far.
    structs: usize,
    /// The number of the struct that gets a new member, and that member.
    new: Option<(usize, String)>,
}

impl Writer {
    /// `is_buffered` is true inside a tagged, untagged or flattened type, where serde reads no large number.
    fn shape(&mut self, depth: u8, is_buffered: bool) -> String {
        let kind = if depth == 0 { self.rng.u8(..3) } else { self.rng.u8(..14) };
        let depth = depth.saturating_sub(1);
        let several = |writer: &mut Self| -> Vec<String> {
            (0..writer.rng.u8(..5)).map(|_| writer.shape(depth, is_buffered)).collect()
        };
        let (variant, content) = match kind {
            0 if !is_buffered => ("Large", self.rng.u128(1 << 64..).to_string()),
            0 | 1 => ("Number", self.rng.u64(..3).wrapping_neg().to_string()),
            2 => ("Text", format!("{:?}", ["", "null", "é\"/~"][self.rng.usize(..3)])),
            3 => ("List", format!("[{}]", several(self).join(","))),
            4 | 5 => ("Set", format!("[{}]", several(self).join(","))),
            6 => {
                let names = ["tags", "new", "inner", "a/b"].into_iter().zip(several(self));
                let members: Vec<_> = names.map(|(name, member)| format!(r#""{name}":{member}"#)).collect();
                ("Map", format!("{{{}}}", members.join(",")))
            }
            7 => ("Pair", format!("[{},null]", self.shape(depth, is_buffered))),
            8 | 9 => ("Struct", format!("{{{}}}", self.fields(depth, is_buffered))),
            10 => ("Flat", format!(r#"{{"id":1,{}}}"#, self.fields(depth, true))),
            11 => {
                let (kind, members) = self.variant(depth);
                ("Internal", format!(r#"{{"kind":"{kind}",{members}}}"#))
            }
            12 => {
                let (kind, members) = self.variant(depth);
                ("Adjacent", format!(r#"{{"kind":"{kind}","content":{{{members}}}}}"#))
            }
            _ => ("Untagged", format!("{{{}}}", self.variant(depth).1)),
        };
        format!(r#"{{"{variant}":{content}}}"#)
    }

    fn variant(&mut self, depth: u8) -> (&'static str, String) {
        if self.rng.bool() {
            return ("Full", self.fields(depth, true));
        }
        ("Short", format!(r#""id":1{}"#, self.new_member()))
    }

    fn fields(&mut self, depth: u8, is_buffered: bool) -> String {
        let (name, rest) = if self.has_other_spelling {
            let rests = ["", r#","tags":[]"#, r#","retired":1"#, r#","tags":[2,1],"unused":null"#];
            (["inner", "former"][self.rng.usize(..2)], rests[self.rng.usize(..4)])
        } else {
            ("inner", [r#","added":1"#, r#","tags":[2,1],"added":0"#][self.rng.usize(..2)])
        };
        format!(r#""{name}":{}{rest}{}"#, self.shape(depth, is_buffered), self.new_member())
    }

    fn new_member(&mut self) -> String {
        self.structs += 1;
        let new = self.new.as_ref().filter(|(number, _)| *number == self.structs);
        new.map_or_default(|(_, member)| format!(",{member}"))
    }
}

#[tokio::test(start_paused = true)]
async fn in_each_generated_shape_a_new_member_waits_and_nothing_else_does() {
    const VALUES: [&str; 9] = [
        "0",
        "false",
        r#""""#,
        "[]",
        "{}",
        "[null]",
        r#"{"a":null}"#,
        r#"{"inner":[1]}"#,
        "19000000000000000000",
    ];
    let mut with_new_member = 0;
    for seed in 0..600 {
        let write = |new| {
            let mut writer =
                Writer { rng: Rng::with_seed(seed), has_other_spelling: seed % 2 == 1, structs: 0, new };
            (writer.shape(5, false), writer.structs)
        };
        let (known, structs) = write(None);
        check::<Shape>(&known, true).await;
        if structs > 0 {
            let mut rng = Rng::with_seed(!seed);
            let member = format!(r#""new":{}"#, VALUES[rng.usize(..VALUES.len())]);
            check::<Shape>(&write(Some((rng.usize(1..=structs), member))).0, false).await;
            with_new_member += 1;
        }
    }
    assert!(with_new_member > 300, "{with_new_member}");
}

//! Twelve hours of a shop. Each charge has a random key, a response of 200 bytes and a message.

use std::{
    fmt::Write as _,
    time::{Duration, SystemTime},
};

use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    admin::{
        Search,
        copy::{Row, StoredMessage},
    },
    store::{ClaimRequest, Key, OperationId, Record, RecoveryPoint, RepeatUntil, State, state},
};
use uuid::Uuid;

const DAY: Duration = Duration::from_hours(24);
const DOUBTS: u32 = 50;
const BATCH: u32 = 1000;

/// What a bench can look for in a filled store.
#[derive(Debug)]
pub struct Shop {
    /// The number of completed charges.
    pub records: u32,
    /// Of an account with a thousandth of the records.
    pub old: Record,
    /// Of the account that has every second record.
    pub recent: Record,
    /// An operation in doubt.
    pub doubt: Record,
    /// The id of a dead letter.
    pub letter: Uuid,
    /// The provider's list: all doubts among other charges.
    pub export: String,
}

impl Shop {
    /// Imports so many charges, and some doubts.
    pub async fn fill(store: &impl Search, records: u32) -> Self {
        Self::with_doubts(store, records, DOUBTS).await
    }

    /// Imports so many charges and doubts.
    pub async fn with_doubts(store: &impl Search, records: u32, doubts: u32) -> Self {
        let (_, now) = store.place().await.expect("the time");
        let charge =
            |number: u32| charge(number, now - DAY / 2 + Duration::from_mins(690) / records * number);
        let (mut old, mut recent, mut letter) = (None, None, None);
        for start in (0..records).step_by(BATCH as usize) {
            let batch: Vec<_> = (start..start + BATCH).map(charge).collect();
            let messages: Vec<_> =
                batch.iter().zip(0..).map(|(record, at)| message(record, at == 0)).collect();
            (old, recent) = (old.or(batch.get(1).cloned()), batch.get(2).cloned());
            letter = messages.first().map(|it| it.id);
            let batch: Vec<_> = batch.into_iter().map(|it| Row::Record(it.into())).collect();
            store.import_rows(&batch).await.expect("records");
            let messages: Vec<_> = messages.into_iter().map(|it| Row::Message(it.into())).collect();
            store.import_rows(&messages).await.expect("messages");
        }
        let open = |number: u32| Record {
            state: State::InProgress,
            repeat_until: RepeatUntil::Never,
            point: Some(point(number, r#""open":"never""#)),
            ..self::charge(number, now - Duration::from_mins(30))
        };
        let others = (doubts..10_000).map(|_| Uuid::new_v4().simple().to_string());
        let (doubts, mut export): (Vec<_>, _) =
            ((records..records + doubts).map(open).collect(), "key,status,id\n".to_owned());
        for (key, number) in
            doubts.iter().map(|it| it.provider_key("charge").hex()).chain(others).zip(records..)
        {
            writeln!(export, "{key},happened,ch_{number}").expect("a row");
        }
        let rows: Vec<_> = doubts.iter().map(|it| Row::Record(it.clone().into())).collect();
        for batch in rows.chunks(BATCH as usize) {
            store.import_rows(batch).await.expect("doubts");
        }
        let [old, recent, doubt] = [old, recent, doubts.into_iter().next()].map(|it| it.expect("a record"));
        Self { records, old, recent, doubt, letter: letter.expect("a message"), export }
    }
}

fn point(number: u32, outcome: &str) -> RecoveryPoint {
    let effect = format!(r#"{{"name":"charge",{outcome},"reference":"invoice {number}"}}"#);
    RecoveryPoint::new(1, "charge", format!(r#"{{"v":2,"route":"POST /charges","effects":[{effect}]}}"#))
        .expect("a point")
}

fn charge(number: u32, at: SystemTime) -> Record {
    let scope = Scope::new(if number.is_multiple_of(2) { 0 } else { number % 1000 }).expect("a scope");
    let id = KeyId::new(scope, Key::new(&Uuid::new_v4().to_string()).expect("a key"));
    let request =
        ClaimRequest::new(id, Fingerprint::of(&number.to_string()).finish(), Duration::from_secs(90), DAY);
    let claimed = state::claim(None, &request.expect("a request"), at, OperationId::random()).write;
    let response = StoredResponse::new(201, vec![b'x'; 200]).expect("a response");
    Record {
        state: State::Completed { response, ended_at: at },
        checkpoint: 1,
        point: Some(point(number, &format!(r#""result":"ch_{number}""#))),
        ..claimed.expect("the key is new")
    }
}

fn message(record: &Record, is_dead: bool) -> StoredMessage {
    let (mut it, at) = (StoredMessage::default(), record.created_at);
    (it.id, it.operation, it.payload) = (Uuid::new_v4(), Some(record.operation), vec![b'x'; 200].into());
    (it.topic, it.content_type, it.created_at, it.due_at) =
        ("ordered".to_owned(), "text/plain".to_owned(), at, at);
    if is_dead {
        (it.dead_at, it.error) = (Some(at), Some("refused by 10.0.0.7".to_owned()));
    } else {
        (it.published_at, it.expires_at) = (Some(at), Some(at + DAY));
    }
    it
}

//! Mutates valid input for the client's parsers. `IDEM_FUZZ_SECONDS` makes each test run that long.

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use fastrand::Rng;
use http::{HeaderValue, Response};
use idem_client::{
    Host, Retry, StoredResponse,
    journal::{Entry, LockOutcome},
    retry::{History, Seen, Step, next, retry_after},
};
use tokio::time::Instant;

use crate::{SECOND, draft};

const EXTREMES: [&[u8]; 5] = [
    b"99999999999999999999",
    b"9999",
    b"\0",
    b"\xff\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
];

fn mutant(valid: &[Vec<u8>], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = valid[rng.usize(..valid.len())].clone();
    for _ in 0..rng.usize(1..5) {
        let (at, other) = (rng.usize(..=bytes.len()), &valid[rng.usize(..valid.len())]);
        let (removed, added) = match rng.u8(..7) {
            0 => (1, vec![rng.u8(..)]),
            1 => (1, vec![rng.u8(b'0'..=b'9')]),
            2 => (1, bytes.get(at).map(|byte| byte ^ (1 << rng.u8(..8))).into_iter().collect()),
            3 => (rng.usize(..7), EXTREMES[rng.usize(..EXTREMES.len())].to_vec()),
            4 => (rng.usize(..9), other.iter().skip(rng.usize(..other.len())).take(8).copied().collect()),
            5 => (0, vec![rng.u8(..)]),
            _ => (rng.usize(..=bytes.len()), Vec::new()),
        };
        bytes.splice(at..bytes.len().min(at + removed), added);
    }
    bytes
}

/// `check` returns whether the parser accepted the input.
#[expect(clippy::print_stdout, reason = "a long run says how far it got")]
fn run(valid: &[Vec<u8>], check: impl Fn(&[u8]) -> bool) {
    assert!(valid.iter().all(|input| check(input)));
    let seconds = env::var("IDEM_FUZZ_SECONDS").map_or(0, |it| it.parse().expect("whole seconds"));
    let until = Instant::now() + SECOND * seconds;
    let (mut seed, mut accepted) = (0, 0);
    while seed < 20_000 || Instant::now() < until {
        let input = mutant(valid, &mut Rng::with_seed(seed));
        let checked = catch_unwind(AssertUnwindSafe(|| check(&input)));
        accepted += u64::from(checked.unwrap_or_else(|_| panic!("seed {seed}: {}", input.escape_ascii())));
        seed += 1;
    }
    println!("{seed} inputs, {accepted} accepted");
    assert!(accepted > seed / 50 && accepted < seed, "the mutants do not reach both ends of the parser");
}

#[test]
fn fuzz_retry_after() {
    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    let valid = [
        "120",
        "1.5",
        "250 ms",
        "2 min",
        "3, 5s",
        DATE,
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun Nov  6 08:49:37 1994",
        "Thu, 01 Jan 1970 00:00:00 +0100",
        "Fri, 31 Dec 9999 23:59:59 -23:59",
    ];
    let so_far = History {
        failures: 1,
        waits: 0,
        spent: SECOND,
        age: SECOND,
        horizon: Duration::MAX,
        may_spend: true,
        may_have_arrived: true,
        now: UNIX_EPOCH,
    };
    run(&valid.map(Vec::from), |input| {
        let Ok(value) = HeaderValue::from_bytes(input) else { return false };
        let asked = |after: &HeaderValue, date: &HeaderValue| {
            let answer = Response::builder().status(503).header("retry-after", after).header("date", date);
            let answer = answer.body(Bytes::new()).expect("an answer");
            let asked = retry_after(answer.headers(), UNIX_EPOCH);
            match next(Seen::Answer(&answer), &so_far, &Host::idem(), &Retry::default(), 1.0) {
                Step::Wait(pause) => assert!(Some(pause) >= asked && pause < 180 * SECOND),
                Step::GiveUp(_) => assert!(asked >= Some(179 * SECOND)),
                Step::Stop(_) => panic!("a 503 is not final"),
            }
            asked
        };
        let date = HeaderValue::from_static(DATE);
        assert!(asked(&date, &value).is_some());
        asked(&value, &date).is_some()
    });
}

#[test]
fn fuzz_journal_entries() {
    let now = UNIX_EPOCH + Duration::from_hours(480_000);
    let new = Entry::new("order 42", "a key".parse().expect("a key"), draft(), &Host::idem(), now);
    let mut sent = new.paused(now, SECOND);
    sent.progress.attempts = 1;
    sent.progress.first_sent_at = Some(now);
    sent.progress.first_sent_up = Some((uuid::Uuid::max(), 7));
    let answer = StoredResponse::new(201, "done").expect("a status").header("location", "/7");
    let legacy = b"\x01\x01n\x01k\x03PUT\x10http://a.example\x01\x01x\x01y\x01z\x05\x07\x01\0\0\x09\x08\0\0";
    run(&[new.encode(), sent.encode(), sent.answered(now, answer).encode(), legacy.to_vec()], |input| {
        let Ok(entry) = Entry::decode(input) else { return false };
        let again = Entry::decode(&entry.encode()).expect("what was read can be written");
        assert_eq!((&again.key_header, &again.progress), (&entry.key_header, &entry.progress));
        assert_eq!(again.encode(), entry.encode());
        if let LockOutcome::Locked(begun) = entry.begin(now + SECOND, SECOND) {
            assert!(begun.paused(now, SECOND).progress.version > entry.progress.version);
        }
        true
    });
}

//! Tests [`next`] with every status, every failure and every form of `Retry-After`, and its limits with random arguments.

mod table;

use std::assert_matches;

use proptest::prelude::*;

use super::*;

const NOW: SystemTime = SystemTime::UNIX_EPOCH;

fn so_far() -> History {
    History {
        failures: 1,
        waits: 0,
        spent: Duration::from_secs(1),
        age: Duration::from_secs(1),
        horizon: Duration::from_hours(23),
        may_spend: true,
        may_have_arrived: false,
        now: NOW,
    }
}

fn answer(status: u16, headers: &[(&str, &str)], body: &'static str) -> Response<Bytes> {
    let is_page = headers.iter().any(|(name, _)| *name == "content-type");
    let answer = Response::builder().status(status);
    let answer = if is_page { answer } else { answer.header("content-type", "application/problem+json") };
    let answer = headers.iter().fold(answer, |answer, (name, value)| answer.header(*name, *value));
    answer.body(body.into()).expect("an answer")
}

/// The step with the longest random pause.
fn after(answer: &Response<Bytes>, host: &Host) -> Step {
    next(Seen::Answer(answer), &so_far(), host, &Retry::default(), 1.0)
}

type Headers = &'static [(&'static str, &'static str)];

/// The seconds of each form; `None` if it is not a valid `Retry-After`. A year exceeds the limits of a call.
const FORMS: [(Headers, Option<u64>); 25] = [
    (&[], None),
    (&[("retry-after", "0")], Some(0)),
    (&[("retry-after", "7")], Some(7)),
    (&[("retry-after", " 7 ")], Some(7)),
    (&[("retry-after", "31536000")], Some(31_536_000)),
    (&[("retry-after", "99999999999999999999999999")], Some(u64::MAX)),
    (&[("retry-after", "-5")], None),
    (&[("retry-after", "+5")], None),
    (&[("retry-after", "1.")], Some(1)),
    (&[("retry-after", ".")], None),
    (&[("retry-after", "30s")], Some(30)),
    (&[("retry-after", "2 Minutes")], Some(120)),
    (&[("retry-after", "3 days")], None),
    (&[("retry-after", "3, 5,x")], Some(5)),
    (
        &[("date", "Sun, 06 Nov 1994 08:49:29 UTC"), ("retry-after", "Sun, 06 Nov 1994 09:49:37 +0100")],
        Some(8),
    ),
    (
        &[("date", "Sun, 06 Nov 1994 08:49:29 GMT"), ("retry-after", "Sun, 06 Nov 1994 00:49:37 -08:00")],
        Some(8),
    ),
    (&[("retry-after", "soon")], None),
    (&[("retry-after", "")], None),
    // The three forms of dates in RFC 9110, 8 seconds after the answer's own `Date`.
    (&[("date", "Sun, 06 Nov 1994 08:49:29 GMT"), ("retry-after", "Sun, 06 Nov 1994 08:49:37 GMT")], Some(8)),
    (
        &[("date", "Sun, 06 Nov 1994 08:49:29 GMT"), ("retry-after", "Sunday, 06-Nov-94 08:49:37 GMT")],
        Some(8),
    ),
    (&[("date", "Sun, 06 Nov 1994 08:49:29 GMT"), ("retry-after", "Sun Nov  6 08:49:37 1994")], Some(8)),
    // A date in the past, and a date in an answer without `Date`, which is compared with our clock.
    (&[("date", "Sun, 06 Nov 1994 08:49:39 GMT"), ("retry-after", "Sun, 06 Nov 1994 08:49:37 GMT")], Some(0)),
    (&[("retry-after", "Thu, 01 Jan 1970 00:00:09 GMT")], Some(9)),
    // Of several values the longest counts, and other headers are ignored.
    (&[("retry-after", "3"), ("retry-after", "5"), ("retry-after", "x")], Some(5)),
    (&[("retry-after", "4"), ("ratelimit", "\"default\";r=0;t=60"), ("ratelimit-reset", "60")], Some(4)),
];

#[test]
fn retry_after_in_all_its_forms() {
    for (headers, seconds) in FORMS {
        let asked = retry_after(answer(503, headers, "").headers(), NOW);
        assert_eq!(asked, seconds.map(Duration::from_secs), "{headers:?}");
    }
}

#[test]
fn a_fraction_of_a_second_counts() {
    let asked = |value| retry_after(answer(429, &[("retry-after", value)], "").headers(), NOW);
    assert_eq!(asked("299.997"), Some(Duration::from_millis(299_997)));
    assert_eq!(asked("250 ms"), Some(Duration::from_millis(250)));
    assert_eq!(asked("1.2.3"), None);
}

/// Walks all statuses, each with and without an earlier attempt that may have arrived.
#[test]
fn every_status_with_every_retry_after() {
    const SIGNS: [(&str, Headers, &str); 4] = [
        ("the operation", &[("idempotent-replayed", "false")], ""),
        ("a mismatch", &[], r#"{"type":"urn:idem:problem:mismatch"}"#),
        ("a page", &[("content-type", "text/html")], "<h1>Log in</h1>"),
        ("unknown", &[], ""),
    ];
    for (host, marks) in [(Host::idem(), true), (Host::idem().marks_answers(false), false)] {
        for (status, may_have_arrived) in (100..=599).flat_map(|status| [(status, false), (status, true)]) {
            for ((sign, headers, body), (asked, seconds)) in
                SIGNS.into_iter().flat_map(|sign| FORMS.into_iter().map(move |form| (sign, form)))
            {
                let answer = answer(status, &[headers, asked].concat(), body);
                let so_far = History { may_have_arrived, ..so_far() };
                let step = next(Seen::Answer(&answer), &so_far, &host, &Retry::default(), 1.0);

                let is_told = status == 409 && answer.headers().contains_key("retry-after");
                let is_reuse = sign == "a mismatch" && (400..500).contains(&status) && status != 429;
                let is_retried = matches!(status, 100..=199 | 408 | 425 | 429 | 499..=599) || is_told;
                let is_retried = is_retried && !is_reuse;
                let is_a_front = matches!(status, 300..=399 | 401 | 407) || sign == "a page";
                let is_doubtful = matches!(status, 403..=405);
                let is_believed = match sign {
                    "the operation" => true,
                    _ if may_have_arrived => !is_a_front && !marks && status < 300,
                    _ => !(is_a_front || marks && is_doubtful),
                };
                let intercepted =
                    if is_reuse { Doubt::Indeterminate } else { Doubt::Intercepted }(answer.status());
                let is_unmarked =
                    marks && matches!(sign, "unknown" | "a mismatch") && answer.status().is_success();
                let expected = match seconds {
                    _ if is_unmarked => Step::GiveUp(Doubt::Unmarked),
                    _ if is_reuse && !may_have_arrived => Step::Stop(Final::KeyReused),
                    _ if !is_retried && is_believed => Step::Stop(Final::Answer),
                    _ if !is_retried && (!may_have_arrived || matches!(status, 200..=399)) => {
                        Step::GiveUp(intercepted)
                    }
                    // A call takes 3 minutes at most, so it gives up at once and does not wait for a year.
                    Some(180..) => Step::GiveUp(if is_retried { Doubt::Time } else { intercepted }),
                    // The server's time is a minimum, and so is the backoff.
                    asked => {
                        Step::Wait(Duration::from_secs(asked.unwrap_or(0)).max(Duration::from_millis(400)))
                    }
                };
                assert_eq!(step, expected, "{status} {may_have_arrived} {sign} {asked:?} {host:?}");
            }
        }
    }
}

#[test]
fn every_failure() {
    let step = |failed| next(Seen::Failed(failed), &so_far(), &Host::idem(), &Retry::default(), 1.0);
    for failed in [Failed::NotSent, Failed::Broken] {
        assert_eq!(step(failed), Step::Wait(Duration::from_millis(400)), "{failed:?}");
    }
    assert_eq!(step(Failed::Unsendable), Step::GiveUp(Doubt::Unsendable));
}

#[test]
fn the_host_decides_the_meaning_of_409_422_and_429() {
    let problem = |name| -> &'static str {
        match name {
            "in-progress" => r#"{"type":"urn:idem:problem:in-progress"}"#,
            "in-doubt" => r#"{"type":"urn:idem:problem:in-doubt"}"#,
            "not-kept" => r#"{"type":"urn:idem:problem:response-not-kept"}"#,
            "mismatch" => r#"{"type":"urn:idem:problem:mismatch"}"#,
            "stripe reuse" => r#"{"error":{"type":"idempotency_error"}}"#,
            "stripe busy" => r#"{"error":{"type":"idempotency_error","code":"idempotency_key_in_use"}}"#,
            "not json" => "<h1>409</h1>",
            _ => "",
        }
    };
    let wait = Step::Wait(Duration::from_millis(400));
    let done = Step::GiveUp(Doubt::DoneBefore);
    let (answered, reused) = (Step::Stop(Final::Answer), Step::Stop(Final::KeyReused));
    //  status, document,      idem,  draft,  stripe, done on conflict
    for (status, document, steps) in [
        (409, "", [answered, wait, wait, done]),
        (409, "not json", [answered, wait, wait, done]),
        (409, "in-progress", [wait, wait, wait, wait]),
        (409, "in-doubt", [wait, wait, wait, wait]),
        (409, "not-kept", [done; 4]),
        (409, "stripe busy", [answered, wait, wait, done]),
        (422, "", [answered, reused, answered, answered]),
        (422, "mismatch", [reused, reused, reused, reused]),
        (400, "stripe reuse", [reused, reused, reused, reused]),
        (412, "", [answered, answered, answered, answered]),
        (429, "", [wait, wait, wait, wait]),
    ] {
        let hosts = [Host::idem(), Host::draft(), Host::stripe(), Host::done_on_conflict()];
        for (host, step) in hosts.iter().zip(steps) {
            assert_eq!(
                after(&answer(status, &[], problem(document)), host),
                step,
                "{status} {document} {host:?}"
            );
        }
    }
}

#[test]
fn each_bound_ends_it_and_says_which() {
    let retry = Retry::default().failures(3);
    let step = |so_far: History| next(Seen::Failed(Failed::Broken), &so_far, &Host::idem(), &retry, 0.0);
    assert_matches!(step(History { failures: 2, ..so_far() }), Step::Wait(_));
    for (so_far, doubt) in [
        (History { failures: 3, ..so_far() }, Doubt::Attempts),
        (History { spent: Duration::from_mins(3), ..so_far() }, Doubt::Time),
        (History { may_spend: false, ..so_far() }, Doubt::Budget),
        (History { age: so_far().horizon, ..so_far() }, Doubt::TooOld),
        // The pause alone would exceed the limit.
        (
            History { age: so_far().horizon.saturating_sub(Duration::from_millis(1)), ..so_far() },
            Doubt::TooOld,
        ),
    ] {
        assert_eq!(step(so_far), Step::GiveUp(doubt));
    }
}

#[test]
fn waiting_for_an_operation_in_progress_is_no_failure() {
    let busy = answer(409, &[("retry-after", "1")], "");
    let so_far = History { failures: 0, waits: 60, may_spend: false, ..so_far() };
    let step = next(Seen::Answer(&busy), &so_far, &Host::idem(), &Retry::default().failures(1), 0.0);
    assert_eq!(step, Step::Wait(Duration::from_secs(1)));
}

#[test]
fn pauses_are_spread_over_their_whole_range() {
    let retry = Retry::default();
    let pauses: Vec<_> = (0..=100).map(|roll| retry.pause(3, f64::from(roll) / 100.0)).collect();
    assert!(pauses.is_sorted());
    assert_eq!((pauses[0], pauses[100]), (Duration::from_millis(50), Duration::from_millis(1600)));
    assert_eq!(retry.pause(u32::MAX, 1.0), Duration::from_secs(20), "never above the cap");
}

proptest! {
    #[test]
    fn no_pause_leaves_its_bounds(
        failures in 1_u32..40, waits in 0_u32..40, spent in 0_u64..300_000, age in 0_u64..100_000_000, horizon in 0_u64..100_000_000,
        asked in prop::option::of(0_u64..400), status in 400_u16..=599, roll in 0.0..=1.0, may_spend: bool,
    ) {
        let (retry, millis) = (Retry::default(), Duration::from_millis);
        let so_far = History { failures, waits, spent: millis(spent), age: millis(age), horizon: millis(horizon), may_spend, ..so_far() };
        let mut seen = Response::builder().status(status);
        if let Some(asked) = asked {
            seen = seen.header("retry-after", asked);
        }
        let seen = seen.body(Bytes::new()).expect("an answer");
        if let Step::Wait(pause) = next(Seen::Answer(&seen), &so_far, &Host::idem(), &retry, roll) {
            let asked = Duration::from_secs(asked.unwrap_or(0));
            prop_assert!(pause >= asked.max(retry.floor), "a minimum");
            prop_assert!(pause <= asked.max(retry.cap), "a maximum");
            prop_assert!(so_far.spent + pause < retry.within);
            prop_assert!(so_far.age + pause < so_far.horizon);
            prop_assert!(status == 409 || (failures < retry.failures && may_spend));
        }
    }

    #[test]
    fn no_header_breaks_it(value in prop::collection::vec(any::<u8>(), 0..40)) {
        let mut seen = answer(503, &[], "");
        if let Ok(value) = http::HeaderValue::from_bytes(&value) {
            seen.headers_mut().insert("retry-after", value);
        }
        after(&seen, &Host::idem());
    }
}

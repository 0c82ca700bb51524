//! Walks every preset, status, document, header and history.

use super::*;

const PROBLEMS: &str = "missing-key malformed-key incomplete-body body-too-large mismatch early-data in-progress \
    in-doubt response-not-kept store-unavailable not-done effect-not-done rolled-back outcome-unknown \
    handler-panicked internal-error corrupt misconfigured of-a-later-version";

const OTHERS: [(&str, &str, &str); 7] = [
    ("text", "text/plain", "refused"),
    ("page", "text/html", "<h1>Log in</h1>"),
    ("json", "application/json", r#"{"error":"refused"}"#),
    ("card", "application/json", r#"{"error":{"type":"card_error"}}"#),
    ("reused", "application/json", r#"{"error":{"type":"idempotency_error"}}"#),
    ("704", "application/json", r#"{"errorCode":"704","errorType":"validation"}"#),
    ("137", "application/json", r#"{"errorCode":"137","errorType":"validation"}"#),
];

const NONE: &str = "server: any";
const FIRST: &str = "idempotent-replayed: false";
const REPLAY: &str = "idempotent-replayed: true";
const ECHO: &str = "idempotency-key: k";
const STRIPE_YES: &str = "stripe-should-retry: true";
const STRIPE_NO: &str = "stripe-should-retry: false";
const ADYEN_YES: &str = "transient-error: true";

fn presets() -> [(&'static str, Host); 5] {
    [
        ("idem", Host::idem()),
        ("draft", Host::draft()),
        ("stripe", Host::stripe()),
        ("adyen", Host::adyen()),
        ("conflict", Host::done_on_conflict()),
    ]
}

fn answer(status: u16, document: &str, header: &str) -> Response<Bytes> {
    let problem = format!(r#"{{"type":"urn:idem:problem:{document}"}}"#);
    let other = OTHERS.iter().find(|it| it.0 == document);
    let (kind, body) = other.map_or(("application/problem+json", problem), |it| (it.1, it.2.to_owned()));
    let (name, value) = header.split_once(": ").unwrap();
    Response::builder()
        .status(status)
        .header("content-type", kind)
        .header(name, value)
        .body(body.into())
        .unwrap()
}

/// The step after the last allowed failure: **F**inal, **K**ey reused, **W**ait for the running operation,
/// **R**etry later, **I**ntercepted, or **L**ook it up.
fn step(answer: &Response<Bytes>, host: &Host, may_have_arrived: bool) -> char {
    let so_far = History { failures: 10, may_have_arrived, ..so_far() };
    match next(Seen::Answer(answer), &so_far, host, &Retry::default(), 0.0) {
        Step::Stop(Final::Answer | Final::Replay) => 'F',
        Step::Stop(Final::KeyReused) => 'K',
        Step::Wait(_) => 'W',
        Step::GiveUp(Doubt::Attempts) => 'R',
        Step::GiveUp(Doubt::Intercepted(_)) => 'I',
        Step::GiveUp(Doubt::Indeterminate(_) | Doubt::DoneBefore | Doubt::Unmarked) => 'L',
        Step::GiveUp(other) => panic!("{other}"),
    }
}

#[test]
fn the_usual_answers_of_each_server() {
    // One letter for each preset: in a first attempt, and after one that may have arrived.
    for (status, document, header, expected) in [
        (201, "json", FIRST, "FFFFF FFFFF"),
        (201, "json", NONE, "LFFFF LFFFF"),
        (201, "json", STRIPE_YES, "LFFFF LFFFF"),
        (200, "page", NONE, "IIIII IIIII"),
        (400, "text", NONE, "FFFFF IIIII"),
        (400, "json", STRIPE_NO, "FFFFF ILLLL"),
        (400, "json", "stripe-should-retry: perhaps", "FFFFF ILLLL"),
        (400, "json", REPLAY, "FFFFF FFFFF"),
        (400, "incomplete-body", NONE, "RRRRR RRRRR"),
        (400, "missing-key", NONE, "FFFFF ILLLL"),
        (400, "reused", NONE, "KKKKK LLLLL"),
        (401, "json", ECHO, "IIIII IIIII"),
        (402, "card", NONE, "FFFFF ILFLL"),
        (403, "json", STRIPE_NO, "IFFFF IIIII"),
        (408, "incomplete-body", NONE, "RRRRR RRRRR"),
        (409, "json", NONE, "FWWWL IWWWL"),
        (409, "json", STRIPE_NO, "FWLWL IWLWL"),
        (409, "in-doubt", STRIPE_NO, "WWWWW WWWWW"),
        (409, "response-not-kept", REPLAY, "LLLLL LLLLL"),
        (413, "body-too-large", NONE, "FFFFF IIIII"),
        (422, "json", FIRST, "FFFFF FFFFF"),
        (422, "mismatch", NONE, "KKKKK LLLLL"),
        (422, "704", ECHO, "WWWWW WWWWW"),
        (422, "137", ECHO, "FKFFF ILLFL"),
        (422, "137", ADYEN_YES, "FKFRF ILLRL"),
        (429, "json", STRIPE_NO, "RRRRR RRRRR"),
        (499, "text", NONE, "RRRRR RRRRR"),
        (500, "json", FIRST, "RRRRR RRRRR"),
        (500, "json", STRIPE_NO, "RRLRR RRLRR"),
        (500, "json", ECHO, "RRRLR RRRLR"),
        (500, "json", REPLAY, "LLLLL LLLLL"),
    ] {
        let answer = answer(status, document, header);
        let row =
            |arrived| presets().iter().map(|(_, host)| step(&answer, host, arrived)).collect::<String>();
        assert_eq!([row(false), row(true)].join(" "), expected, "{status} {document} {header}");
    }
}

#[test]
fn no_error_ends_an_operation_that_may_have_happened_without_proof() {
    let headers = [NONE, FIRST, REPLAY, ECHO, STRIPE_YES, STRIPE_NO, ADYEN_YES, "transient-error: false"];
    let documents = PROBLEMS.split(' ').chain(OTHERS.map(|it| it.0));
    for (document, header) in documents.flat_map(|document| headers.map(|header| (document, header))) {
        let mut answer = answer(200, document, header);
        for ((preset, host), status) in
            presets().iter().flat_map(|it| (100..600).map(move |status| (it, status)))
        {
            *answer.status_mut() = StatusCode::from_u16(status).unwrap();
            let (first, later) = (step(&answer, host, false), step(&answer, host, true));
            let case = (preset, status, document, header, first, later);
            let is_proof = matches!(
                (*preset, status, document, header),
                (_, _, _, FIRST | REPLAY) | ("stripe", 402, "card", _) | ("adyen", 400 | 422, _, ECHO)
            );
            let is_open =
                matches!((status, document), (..200 | 408 | 499.., _) | (400.., "response-not-kept"));
            let is_told_to_retry = matches!((*preset, header), ("stripe", STRIPE_YES) | ("adyen", ADYEN_YES));
            assert_ne!(later, 'K', "{case:?}");
            assert!(later != 'F' || (first == 'F' && (status < 400 || is_proof)), "{case:?}");
            assert!(!is_open || first != 'F', "{case:?}");
            assert!(header != REPLAY || later == if is_open { 'L' } else { 'F' }, "{case:?}");
            assert!(!is_told_to_retry || status < 400 || !"FK".contains(first), "{case:?}");
        }
    }
}

#[test]
fn the_owner_can_name_the_refusals_of_his_server() {
    let host = Host::draft().final_if(|answer| matches!(answer.status().as_u16(), 402 | 409 | 422 | 500));
    let steps = [402, 409, 422, 400, 500].map(|status| step(&answer(status, "json", NONE), &host, true));
    assert_eq!(steps, ['F', 'F', 'F', 'L', 'L']);
}

#[test]
fn a_replayed_conflict_that_cannot_be_read_is_looked_up() {
    let mut packed = answer(409, "text", REPLAY);
    packed.headers_mut().insert("content-encoding", "gzip".parse().unwrap());
    assert_eq!(step(&packed, &Host::idem(), true), 'L');
}

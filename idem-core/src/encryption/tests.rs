//! The stored forms: vectors, bindings, and the decoders under fuzzing.

use super::Keyring;
use crate::{
    KeyId, Scope, StoredResponse,
    journal::encrypted::{self, Sealer},
    outbox::{ClaimedMessage, Message, MessageCounter, Outgoing},
    store::{Claim, Fence, Key, OperationId, Origin, RecoveryPoint, StoredRequest},
    values::checkpoint::Prefix,
};

const VECTORS: &str = include_str!("vectors.txt");
const JOURNAL: &str = r#"{"v":1,"route":"POST /charges","effects":[{"name":"charge","result":"ch_1"}]}"#;

type Opens<'a> = &'a dyn Fn(&[u8]) -> bool;

fn keyring() -> Keyring {
    Keyring::new(&(0..32).collect::<Vec<_>>()).unwrap()
}

fn id(scope: &str, key: &str) -> KeyId {
    KeyId::new(Scope::new(scope).unwrap(), Key::new(key).unwrap())
}

fn own() -> KeyId {
    id("acct_7", "order-1")
}

fn vector(name: &str) -> Vec<u8> {
    let hex = VECTORS.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn answer() -> StoredResponse {
    StoredResponse::json(201, "ch_1").unwrap()
}

fn point(data: impl Into<bytes::Bytes>) -> RecoveryPoint {
    RecoveryPoint::long(2, "charge", data).unwrap()
}

fn request() -> StoredRequest {
    StoredRequest::new("charges", "a book").unwrap()
}

fn long_text() -> String {
    format!(r#"{{"v":2,"effects":[{{"name":"list","result":"{}"}}"#, "x".repeat(1000))
}

fn long() -> RecoveryPoint {
    let mut prefix = Prefix::default();
    prefix.extend(long_text().as_bytes());
    point("]}").after(Some(&prefix))
}

fn message() -> (crate::outbox::MessageId, Message) {
    let fence = Fence { operation: OperationId::from_bytes([1; 16]), token: 1 };
    let mut claim = Claim::new(own(), fence, crate::Fingerprint::from_bytes([1; 33]), Origin::New);
    claim.sealer = Some(Sealer::new(keyring()).into());
    let message =
        Message::json("ordered", "a book").unwrap().header("a", "b").unwrap().ordered_by("7").unwrap();
    MessageCounter::new(&claim, "").for_outbox(message)
}

fn open_response(id: &KeyId, block: &[u8]) -> Option<StoredResponse> {
    StoredResponse::from_columns(500, block.to_vec(), "").ok()?.open_response(&keyring(), id).ok()
}

fn open_request(id: &KeyId, route: &str, data: &[u8]) -> Option<StoredRequest> {
    StoredRequest::new(route, data.to_vec()).ok()?.open(&keyring(), id).ok()
}

/// Also `None` for data that passes for plain and is no journal, since nothing runs then.
fn open_point(id: &KeyId, point: &RecoveryPoint) -> Option<RecoveryPoint> {
    let opened = encrypted::open(&keyring(), id, point).ok();
    opened.filter(|it| crate::journal::Journal::decode(2, Some(it)).is_ok())
}

fn open_message(outgoing: Outgoing, block: &[u8]) -> Option<Outgoing> {
    let claimed =
        ClaimedMessage::new(outgoing, block.to_vec(), false, std::time::Duration::ZERO).open(&keyring());
    claimed.is_readable().then(|| claimed.message().clone())
}

fn outgoing() -> Outgoing {
    Outgoing::new(message().0, "ordered", "application/json", "").ordered_by("7")
}

/// `tests/verification/vectors` makes the file with another implementation of the cipher.
#[test]
fn the_stored_forms_are_those_of_the_vectors() {
    let (keyring, id) = (keyring(), own());
    assert_eq!(keyring.key_ids(), [format!("{:08x}", u32::from_be_bytes(vector("id").try_into().unwrap()))]);
    assert_eq!(answer().seal_response(&keyring, &id).encode_headers(), vector("answer"));
    assert_eq!(request().seal(&keyring, &id).data(), &vector("request"));
    assert_eq!(encrypted::seal(&keyring, &id, &point(JOURNAL)).unwrap().data(), &vector("journal"));
    assert_eq!(Sealer::new(keyring).seal(&id, &long()).unwrap().data(), &vector("long"));
    assert_eq!(message().1.encode_headers(), vector("message"));

    assert_eq!(open_response(&id, &vector("answer")), Some(answer()));
    assert_eq!(open_request(&id, "idem:sealed charges", &vector("request")), Some(request()));
    assert_eq!(open_point(&id, &point(vector("journal"))), Some(point(JOURNAL)));
    assert_eq!(open_point(&id, &point(vector("long"))), Some(long()));
    let opened = open_message(outgoing(), &vector("message")).unwrap();
    assert_eq!(
        (&**opened.payload(), opened.headers()),
        (&b"\"a book\""[..], &[("a".into(), "b".into())][..])
    );
}

#[test]
fn no_value_opens_after_any_change_of_one_byte_or_with_its_end_cut_off() {
    let id = own();
    let opens: [(&str, Opens<'_>); 5] = [
        ("answer", &|data| {
            open_response(&id, data).is_some_and(|it| it.status() != 500 || !it.headers().is_empty())
        }),
        ("request", &|data| open_request(&id, "idem:sealed charges", data).is_some()),
        ("journal", &|data| open_point(&id, &point(data.to_vec())).is_some()),
        ("long", &|data| open_point(&id, &point(data.to_vec())).is_some()),
        ("message", &|data| open_message(outgoing(), data).is_some()),
    ];
    for (name, opens) in opens {
        let sealed = vector(name);
        assert!(opens(&sealed), "{name}");
        for at in 0..sealed.len() {
            assert!(!opens(&sealed[..at]), "{name} is cut at {at}");
            for change in if at < 100 { &[1, 2, 3, 0x20, 0x80][..] } else { &[1] } {
                let mut changed = sealed.clone();
                changed[at] ^= change;
                assert!(!opens(&changed), "{name} has {change} at {at}");
            }
        }
        assert!(!opens(&[&sealed[..], &[0]].concat()), "{name} is longer");
    }
}

#[test]
fn no_value_opens_in_another_place() {
    for other in [id("acct_8", "order-1"), id("acct_7", "order-2"), id("acct_7o", "rder-1")] {
        assert_eq!(open_response(&other, &vector("answer")), None);
        assert_eq!(open_request(&other, "idem:sealed charges", &vector("request")), None);
        assert_eq!(open_point(&other, &point(vector("journal"))), None);
        assert_eq!(open_point(&other, &point(vector("long"))), None);
    }
    let id = own();
    assert_eq!(open_response(&id, &[&[2], &*vector("request")].concat()), None);
    assert_eq!(open_response(&id, &vector("message")), None);
    for route in ["idem:sealed refunds", "charges", "idem:sealee charges"] {
        assert_eq!(open_request(&id, route, &vector("request")), None);
    }
    for (checkpoint, name) in [(3, "charge"), (2, "refund")] {
        assert_eq!(open_point(&id, &RecoveryPoint::new(checkpoint, name, vector("journal")).unwrap()), None);
    }
    let ours = message().0;
    for other in [
        Outgoing::new(uuid::Uuid::nil().into(), "ordered", "application/json", "").ordered_by("7"),
        Outgoing::new(ours, "refunded", "application/json", "").ordered_by("7"),
        Outgoing::new(ours, "ordered", "text/html", "").ordered_by("7"),
        Outgoing::new(ours, "ordered", "application/json", ""),
    ] {
        assert_eq!(open_message(other, &vector("message")), None);
    }
}

#[test]
fn a_long_journal_keeps_its_stable_bytes_and_fits_its_bound() {
    let (writer, id, mut prefix, mut stored) = (Sealer::new(keyring()), own(), Prefix::default(), Vec::new());
    for step in 1..400_u64 {
        prefix.extend(&vec![b'x'; if step % 7 == 0 { 1024 } else { 341 }]);
        let plain = RecoveryPoint::long(step, "a", "rest").unwrap().after(Some(&prefix));
        let sealed = writer.seal(&id, &plain).unwrap();
        assert_eq!(writer.seal(&id, &plain).unwrap(), sealed, "a repeated write has the same bytes");
        assert!(encrypted::fits_into(sealed.data().len()) <= plain.data().len());
        assert!(sealed.data_from(sealed.stable().start).len() < 4000, "it writes only what is new");
        // Every fifth write is lost.
        if step % 5 != 0 {
            assert_eq!(stored.len(), sealed.stable().start);
            stored.extend(&sealed.data()[sealed.stable()]);
            let whole =
                RecoveryPoint::long(step, "a", [&stored, &*sealed.data_from(stored.len())].concat()).unwrap();
            if step % 20 == 1 {
                assert_eq!(encrypted::open(&keyring(), &id, &whole).unwrap(), plain);
            }
            prefix.confirm();
        }
    }
}

#[test]
fn the_largest_request_can_be_sealed_and_read_back() {
    let largest = StoredRequest::new("r".repeat(255), vec![0; StoredRequest::MAX_DATA]).unwrap();
    let sealed = largest.seal(&keyring(), &own());
    assert_eq!(open_request(&own(), sealed.route(), sealed.data()), Some(largest));
}

#[test]
fn a_keyring_is_read_from_text_and_no_error_quotes_it() {
    let (one, two) = ("ab".repeat(32), "CD".repeat(32));
    let keyring: Keyring = format!("\u{feff}# new\r\n{two}\r\n{one}, strict # old").parse().unwrap();
    let same = Keyring::new(&[0xcd; 32]).unwrap().also(&[0xab; 32]).unwrap();
    assert_eq!((keyring.key_ids(), keyring.is_strict()), (same.key_ids(), true));
    assert!(!format!("read-only,{one}").parse::<Keyring>().unwrap().seals() && same.seals());
    let shown = format!("{same:?}").to_lowercase();
    assert!(
        shown.contains(&same.key_ids()[1]) && !shown.contains("abab") && !shown.contains("171"),
        "{shown}"
    );
    for (text, cause) in [
        ("strict # nothing".to_owned(), "at least one key"),
        (format!("{one},{}", &one[1..]), "entry 2 is not, and has 63 characters"),
        (format!("{one}a"), "65 characters"),
        (format!("+{}", &one[1..]), "entry 1"),
        (format!("\"{one}\""), "66 characters"),
        (format!("{one} strict read-only"), "without `read-only`"),
    ] {
        let error = text.parse::<Keyring>().unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("abab"), "{error}");
    }
    assert_eq!(
        Keyring::new(one.as_bytes()).unwrap_err().to_string(),
        "encryption key must be 32 random bytes; seen=64"
    );
    assert!(Keyring::from_file(&one).is_err_and(|error| !error.to_string().contains("abab")));
}

/// Hardly any mutation is authentic, so each input also has its turn as content, which has to come back.
#[cfg(feature = "__test")]
#[test]
fn fuzz_sealed_values() {
    let (keyring, id) = (keyring(), own());
    let valid = ["answer", "request", "journal", "long", "message"].map(vector);
    let (outgoing, plain) = (outgoing(), [point(JOURNAL), long()]);
    idem_test_helpers::fuzz::run("sealed values", &valid.each_ref().map(Vec::as_slice), |data| {
        let is_sealed = data.first() == Some(&2);
        assert!(open_response(&id, data).is_none_or(|it| it == answer() || !is_sealed));
        assert!(open_request(&id, "idem:sealed charges", data).is_none_or(|it| it == request()));
        assert!(
            open_message(outgoing.clone(), data).is_none_or(|it| it.payload() == "\"a book\"" || !is_sealed)
        );
        let given = point(data.to_vec());
        let opened = encrypted::open(&keyring, &id, &given).ok();
        assert!(
            opened.is_none_or(|it| plain.contains(&it) || (it == given && encrypted::sealed(data).is_none()))
        );
        let sealed = encrypted::seal(&keyring, &id, &given).unwrap();
        assert_eq!(encrypted::open(&keyring, &id, &sealed).unwrap(), given);
        assert_eq!(encrypted::route(sealed.data()), encrypted::route(data));
        // What a holder of the key might have sealed in place of an answer.
        let odd = StoredResponse::of_envelope(keyring.seal(&id.context("answer"), data).into());
        drop(odd.open_response(&keyring, &id));
        is_sealed || encrypted::sealed(data).is_some() || data.starts_with(b"\xffidem")
    });
}

//! The encoding of records. Stores keep these bytes, so the vectors never change.

use std::time::{Duration, SystemTime};

use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    error::StoreErrorKind,
    store::{AttemptId, OperationId, Record, RecoveryPoint, RepeatUntil, State, StoredRequest},
};

/// The fields up to `expires_at`, written from the layout in the rustdoc of `Record::encode`.
const HEAD: &str = "01 0000000000000002 c3a9 0000000000000001 6b
    11111111111111111111111111111111 22222222222222222222222222222222
    333333333333333333333333333333333333333333333333333333333333333333
    0000000000000002 0000000000000005 0000000000000003
    fffffffffffffffe 2cb41780 0000000000000010 00000064 0000000000000020 00000064 0000000000000030 00000064";

fn vectors() -> [(Record, Vec<u8>); 3] {
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::new(seconds, 100);
    let failed = Record {
        id: KeyId::new(Scope::new("é").unwrap(), "k".parse().unwrap()),
        operation: OperationId::from_bytes([0x11; 16]),
        attempt: AttemptId::from_bytes([0x22; 16]),
        fingerprint: Fingerprint::from_bytes([0x33; 33]),
        token: 2,
        version: 5,
        checkpoint: 3,
        created_at: SystemTime::UNIX_EPOCH - Duration::from_millis(1250),
        claimed_at: at(0x10),
        lease_until: at(0x20),
        expires_at: at(0x30),
        repeat_until: RepeatUntil::Always,
        point: None,
        request: None,
        state: State::Failed { ended_at: at(0x18) },
    };
    let running = Record {
        repeat_until: RepeatUntil::At(at(0x28)),
        point: Some(RecoveryPoint::new(3, "p", "{}").unwrap()),
        request: Some(StoredRequest::new("r", vec![0, 0xff]).unwrap()),
        state: State::InProgress,
        ..failed.clone()
    };
    let response = StoredResponse::new(201, "ok").unwrap().header("a", "b");
    let state = State::Completed { response, ended_at: at(0x18) };
    let completed = Record { repeat_until: RepeatUntil::Never, state, ..failed.clone() };
    [
        (failed, "02 00 00 02 0000000000000018 00000064"),
        (
            running,
            "01 0000000000000028 00000064 01 0000000000000003 0000000000000001 70 0000000000000002 7b7d
             01 0000000000000001 72 0000000000000002 00ff 00",
        ),
        (
            completed,
            "00 00 00 01 0000000000000018 00000064 00c9 000000000000000b 01 00000001 61 00000001 62
             0000000000000002 6f6b",
        ),
    ]
    .map(|(record, tail)| {
        let hex = format!("{HEAD}{tail}").replace(char::is_whitespace, "");
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        (record, bytes.collect())
    })
}

#[test]
fn the_vectors_are_written_and_read() {
    for (record, bytes) in vectors() {
        assert_eq!(record.encode(), bytes);
        assert_eq!(Record::decode(&bytes).unwrap(), record);
    }
}

#[test]
fn a_long_journal_and_a_tuple_as_scope_come_back() {
    let [_, (mut record, _), _] = vectors();
    record.id = KeyId::new(Scope::new(("shop", 7)).unwrap(), "\"quoted\"".parse().unwrap());
    record.point = Some(RecoveryPoint::long(3, "p", vec![7; RecoveryPoint::MAX_DATA + 1]).unwrap());
    assert_eq!(Record::decode(&record.encode()).unwrap(), record);
}

#[test]
fn a_cut_longer_or_newer_value_is_corrupt() {
    for (_, mut bytes) in vectors() {
        for cut in 0..bytes.len() {
            assert_eq!(Record::decode(&bytes[..cut]).unwrap_err().kind(), StoreErrorKind::Corrupt, "{cut}");
        }
        bytes.push(0);
        assert!(Record::decode(&bytes).unwrap_err().to_string().contains("bytes follow the record; seen=1"));
        bytes[0] = 2;
        let newer = Record::decode(&bytes).unwrap_err().to_string();
        assert!(newer.contains("format 2, and this release reads 1"), "{newer}");
    }
}

#[test]
fn a_changed_byte_is_refused_or_read_exactly() {
    for (_, bytes) in vectors() {
        for at in 0..bytes.len() {
            for byte in [0, 1, 2, 3, b'A', 0x7f, 0x80, 0xff] {
                let mut changed = bytes.clone();
                changed[at] = byte;
                match Record::decode(&changed) {
                    Ok(record) => assert_eq!(record.encode(), changed, "{byte} at {at}"),
                    Err(error) => assert_eq!(error.kind(), StoreErrorKind::Corrupt),
                }
            }
        }
    }
}

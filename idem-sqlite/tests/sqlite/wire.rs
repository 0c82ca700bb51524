//! Arguments and answers of a store as bytes, for another process.

use std::time::{Duration, SystemTime};

use bytes::{Buf as _, Bytes};
use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    admin::{Decided, Decision, LoggedDecision, Stuck},
    error::{StoreError, StoreErrorKind as Kind},
    fingerprint::Fingerprints,
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Fence, MIN_LEASE, OperationId, Origin, Record,
        RecoveryPoint, Repeat, StoredRequest,
    },
};

pub(crate) trait Wire: Sized {
    fn put(&self) -> Vec<u8>;
    fn get(from: &mut Bytes) -> Self;
}

pub(crate) fn get<T: Wire>(from: &mut Bytes) -> T {
    T::get(from)
}

macro_rules! put {
    ($($value:expr),+) => { [$($value.put()),+].concat() };
}
pub(crate) use put;

/// For each type: how `it` is written, and how it is read from `b`.
macro_rules! wire {
    ($it:ident, $b:ident; $([$($item:ident)?] $type:ty: $put:expr, $get:expr;)+) => {$(
        impl<$($item: Wire)?> Wire for $type {
            fn put(&self) -> Vec<u8> {
                let $it = self;
                $put
            }
            fn get($b: &mut Bytes) -> Self {
                $get
            }
        }
    )+};
}

impl Wire for () {
    fn put(&self) -> Vec<u8> {
        Vec::new()
    }
    fn get(_: &mut Bytes) {}
}

fn array<const N: usize>(from: &mut Bytes) -> [u8; N] {
    (*from.split_to(N)).try_into().unwrap()
}

/// The value whose `Debug` was sent.
fn one_of<T: std::fmt::Debug, const N: usize>(all: [T; N], from: &mut Bytes) -> T {
    let name: String = get(from);
    all.into_iter().find(|it| format!("{it:?}") == name).unwrap()
}

fn text(text: &str) -> String {
    text.to_owned()
}

wire! { it, b;
    [] u8: vec![*it], b.get_u8();
    [] bool: vec![u8::from(*it)], b.get_u8() == 1;
    [] u16: it.to_be_bytes().into(), b.get_u16();
    [] u32: it.to_be_bytes().into(), b.get_u32();
    [] u64: it.to_be_bytes().into(), b.get_u64();
    [] usize: it.to_be_bytes().into(), Self::from_be_bytes(array(b));
    [] Bytes: [&it.len().put(), &**it].concat(), { let len = get(b); b.split_to(len) };
    [] String: Bytes::from(it.clone()).put(), Self::from_utf8(get::<Bytes>(b).into()).unwrap();
    [T] Option<T>: it.as_ref().map_or(vec![0], |it| put!(true, it)), get::<bool>(b).then(|| get(b));
    [T] Vec<T>: it.len().put().into_iter().chain(it.iter().flat_map(T::put)).collect(),
        (0..get::<usize>(b)).map(|_| get(b)).collect();
    [T] Result<T, StoreError>: it.as_ref().map_or_else(|it| put!(false, it), |it| put!(true, it)),
        if get(b) { Ok(get(b)) } else { Err(get(b)) };
    [] Duration: put!(it.as_secs(), it.subsec_nanos()), Self::new(get(b), get(b));
    [] SystemTime: it.duration_since(Self::UNIX_EPOCH).unwrap().put(), Self::UNIX_EPOCH + get::<Duration>(b);
    [] OperationId: it.to_bytes().into(), Self::from_bytes(array(b));
    [] AttemptId: it.to_bytes().into(), Self::from_bytes(array(b));
    [] Fingerprint: it.to_bytes().into(), Self::from_bytes(array(b));
    [] Fingerprints: put!(it.current(), it.iter().skip(1).collect::<Vec<_>>()),
        { let current = Self::new(get(b)); get::<Vec<_>>(b).into_iter().fold(current, Self::accept) };
    [] KeyId: put!(text(it.scope().as_str()), text(it.key().as_str())),
        Self::new(Scope::new(get::<String>(b)).unwrap(), get::<String>(b).parse().unwrap());
    [] Record: Bytes::from(it.encode()).put(), Self::decode(&get::<Bytes>(b)).unwrap();
    [] StoredRequest: put!(text(it.route()), it.data()), Self::new(get::<String>(b), get::<Bytes>(b)).unwrap();
    [] StoredResponse: put!(it.status(), it.encode_headers(), it.body()),
        Self::from_columns(get(b), get::<Bytes>(b), get::<Bytes>(b)).unwrap();
    [] RecoveryPoint: put!(it.checkpoint(), text(it.name()), it.data()),
        Self::long(get(b), get::<String>(b), get::<Bytes>(b)).unwrap();
    [] Decided: put!(text(it.by()), text(it.reason())), Self::new(get::<String>(b), get::<String>(b)).unwrap();
    [] Kind: format!("{it:?}").put(),
        one_of([Self::ClaimLost, Self::TooLate, Self::Unavailable, Self::Unknown, Self::Corrupt, Self::Invalid], b);
    [] StoreError: put!(it.kind(), text(it.operation()), it.to_string()),
        Self::new(get(b), get::<String>(b).leak()).because(get::<String>(b));
    [] Origin: format!("{it:?}").put(),
        one_of([Self::New, Self::Expired, Self::Reissued, Self::Retried, Self::TakenOver], b);
    [] Repeat: if let Self::Until(window) = it { put!(true, window) } else { put!(false, format!("{it:?}")) },
        if get(b) { Self::Until(get(b)) } else { one_of([Self::Always, Self::Never, Self::Again, Self::Keep], b) };
    [] Fence: put!(it.operation, it.token), Self { operation: get(b), token: get(b) };
    [] Claim: put!(it.id(), it.fence(), it.fingerprint(), it.origin(), it.checkpoint(), it.point().cloned()),
        Self::new(get(b), get(b), get(b), get(b)).resumed_at(get(b), get(b));
    [] ClaimRequest: put!(it.id, it.fingerprints, it.attempt, it.lease, it.retention, it.request), {
        let mut it = Self::new(get(b), get(b), MIN_LEASE, MIN_LEASE).unwrap();
        (it.attempt, it.lease, it.retention, it.request) = (get(b), get(b), get(b), get(b));
        it
    };
    [] ClaimOutcome: match it {
        Self::Claimed(claim) => put!(0_u8, claim),
        Self::Completed(response) => put!(1_u8, response),
        Self::InProgress { retry_after } => put!(2_u8, retry_after),
        Self::InDoubt { since } => put!(3_u8, since),
        Self::Mismatch => vec![4],
    }, match b.get_u8() {
        0 => Self::Claimed(get(b)),
        1 => Self::Completed(get(b)),
        2 => Self::InProgress { retry_after: get(b) },
        3 => Self::InDoubt { since: get(b) },
        _ => Self::Mismatch,
    };
    [] Decision: match it {
        Self::Complete(response) => put!(0_u8, response),
        Self::Resume(point) => put!(1_u8, point),
        Self::NotDone => vec![2],
    }, match b.get_u8() {
        0 => Self::Complete(get(b)),
        1 => Self::Resume(get(b)),
        _ => Self::NotDone,
    };
    [] LoggedDecision: put!(it.operation, text(it.decision), it.decided, it.at),
        Self { operation: get(b), decision: get::<String>(b).leak(), decided: get(b), at: get(b) };
    [] Stuck: put!(it.id, it.operation, it.version, it.in_doubt, it.stuck_for, it.point, it.route), Self {
        id: get(b), operation: get(b), version: get(b), in_doubt: get(b), stuck_for: get(b), point: get(b),
        route: get(b),
    };
}

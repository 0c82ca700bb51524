//! The calls of a walk, in words that have a meaning in every state. They contain no id that a store draws. They refer to earlier
//! calls only by words such as "the current owner" or "the one before". So any call can be left out of a walk.

use std::{fmt, sync::LazyLock, time::Duration};

use idem_core::{
    Fingerprint, KeyId, StoredResponse,
    admin::Decision,
    fingerprint::Fingerprints,
    store::{Key, Record, RecoveryPoint, Repeat, StoredRequest},
};

use crate::bench;

/// One call, and the handle of the store through which it is made.
#[derive(Clone)]
pub(super) struct ActOnHandle {
    pub(super) act: Act,
    pub(super) second: bool,
}

/// One call of the store, or the passing of time.
#[derive(Clone, Debug)]
pub(super) enum Act {
    Find(Name),
    Claim {
        id: Name,
        caller: Caller,
        asks: Body,
        lease: Duration,
        retention: Duration,
    },
    ClaimAgain {
        id: Name,
        back: usize,
    },
    /// Asks what one of the last claims would be answered now.
    Look {
        id: Name,
        back: usize,
    },
    Renew {
        owner: Owner,
        lease: Duration,
    },
    Checkpoint {
        owner: Owner,
        number: Number,
        point: &'static str,
        repeat: Repeat,
    },
    Complete {
        owner: Owner,
        answer: Code,
        retention: Duration,
    },
    Release {
        owner: Owner,
        retention: Duration,
    },
    Resolve {
        seen: Target,
        altered: Change,
        decision: Verdict,
        retention: Duration,
    },
    Sweep(u32),
    Stuck(u32),
    Elapse(Duration),
    SameAgain,
}

/// A scope and a key. `…` stands for as many letters as the longest allowed name needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Name {
    pub(super) scope: &'static str,
    pub(super) key: &'static str,
}

/// Names that a faulty store may confuse.
pub(super) const SCOPES: [&str; 3] = ["tenant", "Tenant", "tenantk"];
pub(super) const KEYS: [&str; 6] = ["key", "KEY", "key ", "ey", "k…1", "k…2"];

/// The owner of the attempt id that a claim carries.
#[derive(Clone, Copy, Debug)]
pub(super) enum Caller {
    New,
    /// The attempt id of the last claim of this key, possibly with another request.
    Last,
}

/// The request of a claim. `Newer` gives the same request with two fingerprint versions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Body {
    Pay10,
    Pay99,
    NewerPay10,
    NewerPay99,
    OnlyNewerPay10,
}

/// The key and the fence under which a write is made.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) id: Name,
    pub(super) fence: WhichFence,
}

/// A fence, by its relation to the record's own.
#[derive(Clone, Copy, Debug)]
pub(super) enum WhichFence {
    Current,
    /// The owner this many owners ago.
    Former(usize),
    NextToken,
    OtherOperation,
    OfAnotherKey(Name),
    Invented,
}

/// The number of a checkpoint.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Next,
    /// The last checkpoint itself, sent again.
    LastAgain,
    Used,
    Below,
    Skipping,
}

/// An answer by its status. Each status has its own body too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Code {
    pub(super) status: u16,
    pub(super) headers: bool,
}

/// The record that a decision refers to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    /// One of the operations in doubt.
    InDoubt(usize),
    /// The record of the last decision, as it was then.
    Decided,
    Now(Name),
    /// The record as it was this many calls ago.
    Earlier(Name, usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Not,
    VersionAbove,
    VersionBelow,
    OtherOperation,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Complete(Code),
    NotDone,
    Resume { point: &'static str, skip: u64 },
}

/// Every name with its scope and key.
static IDS: LazyLock<Vec<(Name, KeyId)>> = LazyLock::new(|| {
    let all = SCOPES.into_iter().flat_map(|scope| KEYS.into_iter().map(move |key| Name { scope, key }));
    all.map(|name| {
        let key = name.key.replace('…', &"k".repeat(Key::MAX - 2));
        (name, bench::key(name.scope, &key))
    })
    .collect()
});

impl Name {
    pub(super) fn of(id: &KeyId) -> Option<Self> {
        IDS.iter().find(|(_, known)| known == id).map(|(name, _)| *name)
    }

    pub(super) fn id(self) -> KeyId {
        let (_, id) = IDS.iter().find(|(name, _)| *name == self).expect("every name is listed");
        id.clone()
    }
}

impl Body {
    pub(super) fn fingerprints(self) -> Fingerprints {
        // The two requests differ only in the last byte.
        let of = |version, last| {
            let mut bytes = [0xa7; 33];
            (bytes[0], bytes[32]) = (version, last);
            Fingerprint::from_bytes(bytes)
        };
        let (pay_10, pay_99) = (|version| of(version, 10), |version| of(version, 99));
        match self {
            Self::Pay10 => Fingerprints::new(pay_10(1)),
            Self::Pay99 => Fingerprints::new(pay_99(1)),
            Self::NewerPay10 => Fingerprints::new(pay_10(2)).accept(pay_10(1)),
            Self::NewerPay99 => Fingerprints::new(pay_99(2)).accept(pay_99(1)),
            Self::OnlyNewerPay10 => Fingerprints::new(pay_10(2)),
        }
    }
}

impl Code {
    pub(super) fn response(self) -> StoredResponse {
        let body: &[u8] = match self.status {
            201 => b"{\"ok\":true}",
            200 => b"\xff\0\xfe",
            204 => b"",
            _ => b"null",
        };
        let response = StoredResponse::new(self.status, body).expect("a valid status");
        if self.headers {
            return response.header("x-b", "2").header("link", &b"\xe9"[..]).header("x-b", "1");
        }
        response
    }
}

impl Verdict {
    pub(super) fn about(self, seen: &Record) -> Decision {
        match self {
            Self::Complete(said) => Decision::Complete(said.response()),
            Self::NotDone => Decision::NotDone,
            Self::Resume { point: name, skip } => Decision::Resume(point(seen.checkpoint + 1 + skip, name)),
        }
    }
}

/// The captured request that a claim with this lease stores. Both are drawn together, and the claims of one key store different
/// requests.
pub(super) fn request_of_lease(lease: Duration) -> Option<StoredRequest> {
    let (route, data): (_, &[u8]) = match lease.as_secs() {
        30 => ("charges", b"\0\xff"),
        600 => ("caf\u{e9}", b""),
        _ => return None,
    };
    Some(StoredRequest::new(route, data).expect("a valid request"))
}

pub(super) fn point(number: u64, name: &str) -> RecoveryPoint {
    let data: &[u8] = match name {
        "charging" => b"\0\xff",
        "charged" => b"",
        _ => b"{}",
    };
    RecoveryPoint::new(number, name, data).expect("a valid point")
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}", self.scope, self.key)
    }
}

impl fmt::Debug for ActOnHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}{}", self.act, if self.second { " on the second handle" } else { "" })
    }
}

//! What a seed switches on, and what then happens to a key.

use std::ops::BitOr;

use fastrand::Rng;

macro_rules! features {
    ($($name:ident $percent:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Feature { $($name,)* }

        /// Each feature, and the share of the seeds that switch it on.
        pub(crate) const ALL: &[(Feature, u8)] = &[$((Feature::$name, $percent),)*];
    };
}

features! {
    // Work
    Routes 70,
    WholeHandlers 25,
    Jobs 35,
    Consumers 30,
    Fallbacks 50,
    Voids 25,
    Aborts 8,
    Panics 15,
    DroppedTransactions 15,
    LargeValues 30,
    Batches 40,
    Steps 50,
    // Clients
    Retries 80,
    HangUps 30,
    Asks 50,
    Cancels 40,
    Reorders 50,
    ChangedInputs 30,
    SharedKeys 30,
    // Providers
    KeyedCalls 80,
    UnkeyedCalls 50,
    RepeatableCalls 35,
    LostCalls 70,
    SlowAnswers 35,
    Outages 45,
    Declines 30,
    Replayed500s 15,
    RefusedRepeats 15,
    RefusalsForGood 15,
    PendingAnswers 25,
    LingeringCalls 20,
    // The service
    Kills 60,
    StoreErrors 40,
    Freezes 30,
    RewrittenRequests 10,
    RewrittenResponses 15,
    RefusingLayer 12,
    Flags 12,
    DirectWiring 50,
    TwoServices 15,
    TimeoutLayer 25,
    RenamedRoutes 20,
    UnwrappedRoutes 15,
    Encryption 45,
    Rotations 50,
    MissingKeys 45,
    Redis 25,
    AbsentWorker 25,
    Reconciliation 60,
    UnsureFindings 35,
    LaggingSearch 30,
    BrokerErrors 30,
    HangingBroker 25,
    // Operators
    Decisions 50,
    Stops 30,
    Erasures 25,
    DroppedContent 30,
    Moves 25,
    Rehearsals 15,
    // Reconciliation and operators
    NewKeys 50,
    // `Story::of` draws these, so that the other stories of the fixed seeds stay
    QueuedJobs 0,
    NamedRoutes 0,
    RewrittenHeaders 0,
    SlowJobs 0,
    SpawnedRelays 0,
    LackingRelays 0,
    DelayedJobs 0,
    EqualRequests 0,
    WriteSets 0,
    GiveUps 0,
    ShownErrors 0,
    Refusals 0,
    LateDeadlines 0,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Features(u128);

impl Features {
    pub(crate) fn draw(random: &mut Rng) -> Self {
        let on = ALL
            .iter()
            .filter(|(_, percent)| *percent > 0 && random.u8(0..100) < *percent)
            .fold(Self(0), |all, it| all | it.0);
        // A reconciliation cannot tell whose call it is without a stored request: docs/reference/twice.md.
        let on = if on.has(Feature::TwoServices) { on.without(Feature::Consumers) } else { on };
        if on.has(Feature::Encryption) {
            on
        } else {
            on.without(Feature::Rotations).without(Feature::MissingKeys)
        }
    }

    pub(crate) fn has(self, feature: Feature) -> bool {
        self.0 & 1 << feature as u8 != 0
    }

    pub(crate) fn without(self, feature: Feature) -> Self {
        Self(self.0 & !(1 << feature as u8))
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Feature> + Clone {
        ALL.iter().map(|(feature, _)| *feature).filter(move |feature| self.has(*feature))
    }

    /// Draws one of the values whose feature is on.
    pub(crate) fn choose<T: Clone>(self, random: &mut Rng, values: &[(Feature, T)]) -> Option<T> {
        let on: Vec<_> = values.iter().filter(|(feature, _)| self.has(*feature)).collect();
        random.choice(on).map(|(_, value)| value.clone())
    }
}

impl BitOr<Feature> for Features {
    type Output = Self;

    fn bitor(self, feature: Feature) -> Self {
        Self(self.0 | 1 << feature as u8)
    }
}

impl BitOr for Features {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

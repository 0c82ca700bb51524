//! The kinds and causes of findings, with the words that `idem audit --json` has for them.

#[derive(Clone, Copy)]
pub(super) enum Cause {
    NotMoved,
    Undone,
    BookedWithoutId,
    UndoneWithoutId,
    OtherAmount,
    OtherCurrency,
    SameCall,
    OtherScope,
    InProgress,
    PaidWithoutId,
    NoRecord,
    Answered,
    Refused,
    Succeeded,
    AnotherResult,
    MissingIds,
    TooFew,
}

impl Cause {
    /// Returns the kind and the cause. Scripts rely on these words.
    pub(super) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::NotMoved => ("unpaid", "not_moved"),
            Self::Undone => ("unpaid", "undone"),
            Self::BookedWithoutId | Self::UndoneWithoutId => ("unpaid", "no_id"),
            Self::OtherAmount => ("amount", "other_amount"),
            Self::OtherCurrency => ("amount", "other_currency"),
            Self::SameCall => ("twice", "same_call"),
            Self::OtherScope => ("twice", "other_scope"),
            Self::InProgress => ("open", "in_progress"),
            Self::PaidWithoutId => ("unbooked", "no_id"),
            Self::NoRecord => ("unbooked", "no_record"),
            Self::Answered => ("unbooked", "answered"),
            Self::Refused => ("unbooked", "refused"),
            Self::Succeeded => ("unbooked", "succeeded"),
            Self::AnotherResult => ("unbooked", "another_result"),
            Self::MissingIds => ("export", "missing_ids"),
            Self::TooFew => ("export", "too_few"),
        }
    }
}

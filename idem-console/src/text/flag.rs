//! The flags that a sentence names for a reader of the command. The pages have fields instead.

use std::fmt;

/// It is shown in brackets, with the space before them.
#[derive(Clone, Copy)]
pub(crate) enum Flag {
    AnyShape,
    Where,
    Effect,
    AllRows,
    Encoding,
}

impl Flag {
    pub(crate) const ALL: [Self; 5] =
        [Self::AnyShape, Self::Where, Self::Effect, Self::AllRows, Self::Encoding];

    pub(crate) fn after(self, sentence: &str) -> String {
        format!("{sentence}{self}")
    }

    pub(crate) fn remove_from(self, text: &str) -> String {
        text.replace(&self.to_string(), "")
    }
}

impl fmt::Display for Flag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AnyShape => " (--any-shape)",
            Self::Where => " (--where)",
            Self::Effect => " (--effect)",
            Self::AllRows => " (--all-rows)",
            Self::Encoding => " (--encoding windows-1252)",
        })
    }
}

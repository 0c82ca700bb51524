//! The flags that a sentence names for a reader of the command. The pages have fields instead.

/// For whom a sentence is written.
#[derive(Clone, Copy, Debug)]
pub enum Audience {
    /// A user of `idem`, who has flags.
    Command,
    /// A user of the web console, who has fields.
    Page,
}

#[derive(Clone, Copy)]
pub(crate) enum Flag {
    AnyShape,
    Where,
    Effect,
    AllRows,
    Encoding,
    EveryRow,
}

impl Flag {
    /// Returns the flag in brackets, with a space before them, or nothing for a page.
    pub(crate) fn named_for(self, audience: Audience) -> &'static str {
        match (audience, self) {
            (Audience::Page, _) => "",
            (Audience::Command, Self::AnyShape) => " (--any-shape)",
            (Audience::Command, Self::Where) => " (--where)",
            (Audience::Command, Self::Effect) => " (--effect)",
            (Audience::Command, Self::AllRows) => " (--all-rows)",
            (Audience::Command, Self::Encoding) => " (--encoding windows-1252)",
            (Audience::Command, Self::EveryRow) => " (--happened '*')",
        }
    }

    pub(crate) fn after(self, sentence: &str, audience: Audience) -> String {
        format!("{sentence}{}", self.named_for(audience))
    }
}

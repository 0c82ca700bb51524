//! The handlers of `examples/holds`, with a provider that can fail.

#[path = "../../../../examples/holds"]
mod example {
    pub(super) mod answer;
    pub(super) mod rental;
    pub(super) mod ticket;

    use super::*;
}

mod provider;
mod rentals;
mod seats;

use example::{answer, rental, ticket};

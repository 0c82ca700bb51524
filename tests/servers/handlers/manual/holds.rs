//! The handlers of `examples/holds`, with a provider that can fail.

#[path = "../../../../examples/holds/answer.rs"]
mod answer;
#[path = "../../../../examples/holds/rental.rs"]
mod rental;
#[path = "../../../../examples/holds/ticket.rs"]
mod ticket;

mod provider;
mod rentals;
mod seats;

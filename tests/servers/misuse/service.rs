//! A delayed job declares its delay, a message is emitted, and a service takes only wrapped handlers.

use std::time::{Duration, SystemTime};

use axum::{
    Extension, Router,
    extract::FromRequestParts,
    http::{HeaderMap, request::Parts},
};
use idem::{Delayed, prelude::*, service::Service};

const RECEIPT: JobName<u32> = JobName::new("receipt");
const RENEWAL: JobName<u32, (), Delayed> = JobName::new("renewal").longest_delay(Duration::from_hours(1));
#[cfg(misuse)]
const PAYOUT: JobName<u32, (), Delayed> = JobName::new("payout"); //~ E0308

pub(crate) fn forgotten_delay(time: SystemTime) -> Result<Message, BoxError> {
    #[cfg(misuse)]
    let _ = RECEIPT.message_at(1, 1, time)?; //~ E0277
    Ok(RENEWAL.message_at(1, 1, time)?)
}

pub(crate) fn message_without_emit(time: SystemTime) -> Result<(), BoxError> {
    #[cfg(warning)]
    RENEWAL.message_at(1, 1, time)?;
    _ = RENEWAL.message_at(1, 1, time)?;
    Ok(())
}

pub(crate) fn work_of_another_input(service: &mut Service<()>) {
    #[cfg(misuse)]
    service.job(RECEIPT, |_, (), _: String| async { Ok(()) }); //~ E0631
    service.job(RECEIPT, |_, (), _: u32| async { Ok(()) });
}

pub(crate) fn handler_without_wrapper(service: &mut Service<()>, idem: &Idempotency) -> Router {
    let refund = async || "refunded";
    #[cfg(misuse)]
    let _ = service.route("POST /refunds", refund); //~ E0277
    service.route("POST /refunds", idem.at_most_once(refund))
}

pub(crate) fn headers_that_the_worker_would_lack(service: &mut Service<()>, idem: &Idempotency) -> Router {
    let pay = async |_: Operation, _: HeaderMap| "paid";
    #[cfg(misuse)]
    let _ = service.route("POST /payments", idem.resumable(pay)); //~ E0277
    service.route("POST /payments", idem.resumable(pay).reads_headers(["x-currency"]))
}

pub(crate) fn user_that_the_worker_would_lack(service: &mut Service<()>, idem: &Idempotency) -> Router {
    struct User;

    impl<S: Sync> FromRequestParts<S> for User {
        type Rejection = ();

        fn from_request_parts(_: &mut Parts, _: &S) -> impl Future<Output = Result<Self, ()>> {
            std::future::ready(Err(()))
        }
    }

    #[cfg(misuse)]
    let pay = async |_: Operation, _: User| "paid";
    #[cfg(misuse)]
    let _ = service.route("POST /payments", idem.resumable(pay)); //~ E0277
    #[cfg(misuse)]
    let _ = idem.resumable::<_, _, ()>(pay).reads_headers([]); //~ E0277
    let idem = idem.clone().store_extension::<u64>();
    service.route("POST /payments", idem.resumable(async |_: Operation, _: Extension<u64>| "paid"))
}

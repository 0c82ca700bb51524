//! The converted handlers, and their job.

use std::time::{Duration, SystemTime};

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::{
    engine::data_layer::{MUST_FINISH, book_once, write_once},
    prelude::*,
};
use serde::{Deserialize, Serialize};

use super::{
    app::App,
    auth::Account,
    old_keys::old_response,
    repository::{Refund, Refusal},
};

/// The bank remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// How long after its reservation an order may first be charged.
pub(crate) const HOLD: Duration = Duration::from_mins(30);
pub(crate) const RECEIPT: JobName<String> = JobName::new("receipt");

#[derive(Serialize, Deserialize)]
enum Payment {
    Charged(String),
    Declined,
    TooLate,
}

#[derive(Deserialize)]
pub(crate) struct Delivery {
    pub(crate) item: String,
    pub(crate) units: u32,
}

pub(crate) fn refuse(refusal: &Refusal) -> Problem {
    match refusal {
        Refusal::UnknownItem => Problem::new(StatusCode::NOT_FOUND, "No such item"),
        Refusal::EmptyCart => Problem::new(StatusCode::NOT_FOUND, "The cart is empty"),
        Refusal::SoldOut => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Sold out"),
        Refusal::NotRefundable => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Not refundable"),
        Refusal::NotPayable => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Paid, or being paid"),
        Refusal::Unstorable => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "This cannot be stored"),
    }
}

/// A route that only writes rows.
pub(crate) async fn restock(
    mut op: Operation,
    State(app): State<App>,
    Json(new): Json<Delivery>,
) -> Result<Reply, Problem> {
    let repository = &*app.repository;
    let write = |id| repository.restock(id, &new.item, new.units);
    let units = write_once(&mut op, "restock", Effect::repeatable(), repository, write).await?;
    let units = units.map_err(|refusal| refuse(&refusal))?;
    Ok(op.complete(Json(units)).await?)
}

async fn charge_by(
    deadline: SystemTime,
    op: &mut Operation,
    app: &App,
    cents: i64,
) -> Result<Payment, idem::Error> {
    let call = async |key: ProviderKey| {
        // A repeat ignores the deadline, since the first call may have charged.
        if !key.is_repeat() && (app.now)() > deadline {
            return Ok(Payment::TooLate);
        }
        let charge = app.bank.charge(key.hex(), cents).await.map_err(Fault::unknown)?;
        Ok(charge.map_or(Payment::Declined, Payment::Charged))
    };
    op.effect("charge", KEYED, call).await
}

pub(crate) async fn checkout(
    mut op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
) -> Result<Reply, Problem> {
    let repository = &*app.repository;
    if let Some(response) = old_response(&op, repository).await? {
        return Ok(op.complete(response).await?.into());
    }

    let reserve = |id| repository.reserve(id, account, (app.now)() + HOLD);
    let held = write_once(&mut op, "reserve", MUST_FINISH, repository, reserve).await?;
    let held = held.map_err(|refusal| refuse(&refusal))?;

    let Payment::Charged(charge) = charge_by(held.deadline, &mut op, &app, held.cents).await? else {
        // Before a keyed effect begins, idem makes `TooLate` durable. No later run can then charge for this unit.
        let release = |id| repository.release(id, &held);
        let released = write_once(&mut op, "release", MUST_FINISH, repository, release).await?;
        released.map_err(|refusal| refuse(&refusal))?;
        return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The order was not paid"));
    };

    let book = |id| repository.book(id, account, &held, &charge);
    let order = book_once(&mut op, "book", &charge, repository, book).await?;

    let mut tx = app.store.begin(op).await?;
    tx.emit(RECEIPT.message(&order, order.clone())?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(order))).await?)
}

pub(crate) async fn refund(
    mut op: Operation,
    State(app): State<App>,
    Json(refund): Json<Refund>,
) -> Result<Reply, Problem> {
    let repository = &*app.repository;
    let reserve = |id| repository.reserve_refund(id, &refund);
    let charge = write_once(&mut op, "reserve refund", MUST_FINISH, repository, reserve).await?;
    let charge = charge.map_err(|refusal| refuse(&refusal))?;

    let call = async |key: ProviderKey| {
        app.bank.refund(key.hex(), &charge, refund.cents).await.map_err(Fault::unknown)
    };
    let Some(refund_id) = op.effect("refund", KEYED, call).await? else {
        let release = |id| repository.release_refund(id, &refund);
        let released = write_once(&mut op, "release refund", MUST_FINISH, repository, release).await?;
        released.map_err(|refusal| refuse(&refusal))?;
        return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The bank has declined the refund"));
    };

    // Under the charge's id, a second partial refund would count as booked already.
    let book = |id| repository.book_refund(id, &refund, &refund_id);
    book_once(&mut op, "book refund", &refund_id, repository, book).await?;
    Ok(op.complete((StatusCode::CREATED, Json(refund_id))).await?)
}

pub(crate) async fn pay_invoice(
    mut op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(invoice): Path<String>,
) -> Result<(StatusCode, Json<String>), Problem> {
    let repository = &*app.repository;
    let deadline = op.record("deadline", (app.now)() + HOLD).await?;
    let reserve = |id| repository.reserve_invoice(id, account, &invoice, "idem", app.seconds());
    let held = write_once(&mut op, "reserve invoice", MUST_FINISH, repository, reserve).await?;
    let held = held.map_err(|refusal| refuse(&refusal))?;

    let Payment::Charged(charge) = charge_by(deadline, &mut op, &app, held.cents).await? else {
        let release = |id| repository.release_invoice(id, &invoice, held.attempt);
        let released = write_once(&mut op, "release invoice", MUST_FINISH, repository, release).await?;
        released.map_err(|refusal| refuse(&refusal))?;
        return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The invoice was not paid"));
    };
    let book = |id| repository.book_invoice(id, &invoice, &charge);
    book_once(&mut op, "book invoice", &charge, repository, book).await?;
    Ok((StatusCode::CREATED, Json(charge)))
}

pub(crate) async fn send_receipt(mut op: Operation, _app: App, order: String) -> Result<(), BoxError> {
    let mail = async |_: ProviderKey| {
        println!("  mail: the receipt for order {order}");
        Ok(())
    };
    Ok(op.effect("mail", Effect::repeatable(), mail).await?)
}

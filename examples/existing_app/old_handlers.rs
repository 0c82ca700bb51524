//! The old handlers, for clients that send no key. Nothing finishes their requests.

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::{BoxError, engine::data_layer::WriteId};
use uuid::Uuid;

use super::{
    app::App,
    auth::Account,
    handlers::Delivery,
    repository::{DataError, OLD_WINDOW, Repository},
};

fn fresh_id() -> WriteId {
    WriteId::without_operation(Uuid::new_v4())
}

/// Until the first decline, this has to be exactly the provider key that the old code has always sent.
pub(crate) fn old_key(invoice: &str, attempt: i64) -> String {
    if attempt == 0 { format!("invoice-{invoice}") } else { format!("invoice-{invoice}/{attempt}") }
}

impl From<DataError> for StatusCode {
    fn from(error: DataError) -> Self {
        match error {
            DataError::Refused(_) => Self::UNPROCESSABLE_ENTITY,
            DataError::Failed(_) => Self::INTERNAL_SERVER_ERROR,
        }
    }
}

pub(crate) async fn old_restock(
    State(app): State<App>,
    Json(new): Json<Delivery>,
) -> Result<Json<i64>, StatusCode> {
    Ok(Json(app.repository.restock(fresh_id(), &new.item, new.units).await?.into_inner()))
}

pub(crate) async fn old_pay_invoice(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(invoice): Path<String>,
) -> Result<(StatusCode, Json<String>), StatusCode> {
    let repository = &*app.repository;
    let held =
        repository.reserve_invoice(fresh_id(), account, &invoice, "old", app.seconds()).await?.into_inner();
    // After an error the card may be charged, so the invoice stays reserved.
    let called = app.bank.charge(old_key(&invoice, held.attempt), held.cents).await;
    let Some(charge) = called.map_err(|_| StatusCode::BAD_GATEWAY)? else {
        repository.release_invoice(fresh_id(), &invoice, held.attempt).await?;
        return Err(StatusCode::PAYMENT_REQUIRED);
    };
    book_old(repository, &invoice, &charge).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok((StatusCode::CREATED, Json(charge)))
}

/// Books a charge once, under the id that `book_once` would use. Money has moved, so no error is a refusal.
async fn book_old(repository: &dyn Repository, invoice: &str, charge: &str) -> Result<(), BoxError> {
    if charge.is_empty() {
        return Err("the charge's id is empty, so all such payments would share one booking".into());
    }
    let id = format!("{charge} book invoice");
    let booked = repository.book_invoice(WriteId::without_operation(&id), invoice, charge).await;
    let Err(error) = booked else { return Ok(()) };
    repository.recall(&id).await?.ok_or(error)?;
    Ok(())
}

/// For an operator: ends the reservations that no old client can resume any more. `find` gets an invoice and its
/// provider key. It returns the invoice's successful charge, or `None` if there certainly is none.
pub(crate) async fn settle_old_holds(
    app: &App,
    find: impl AsyncFn(&str, String) -> Result<Option<String>, BoxError>,
) -> Result<(), BoxError> {
    let mut unsettled = Vec::new();
    // The further hour lets the last call arrive, and appear in the provider's records.
    for (invoice, attempt) in app.repository.old_holds(app.seconds() - OLD_WINDOW - 3600).await? {
        let settled = match find(&invoice, old_key(&invoice, attempt)).await {
            Ok(Some(charge)) => book_old(&*app.repository, &invoice, &charge).await,
            Ok(None) => {
                app.repository.release_invoice(fresh_id(), &invoice, attempt).await?;
                Ok(())
            }
            Err(error) => Err(error),
        };
        if let Err(error) = settled {
            unsettled.push(format!("{invoice}: {error}"));
        }
    }
    if unsettled.is_empty() {
        Ok(())
    } else {
        Err(format!("still reserved: {}", unsettled.join("; ")).into())
    }
}

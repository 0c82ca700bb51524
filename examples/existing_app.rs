//! A shop that was written without idem, and has adopted it. `docs/guides/existing.md` explains each step.
//!
//! Its repository begins and commits its own transactions, in a database that idem does not know. So idem treats
//! the repository like a provider that recognises keys. Its users are authenticated by an extractor, it has an old
//! table of idempotency keys, and some of its clients send no key (`docs/guides/old-clients.md`).
//!
//! A real service also registers a reconciliation for each call of the bank, as `reconciliation.rs` does.
//! `tests/handlers/existing` tests this file, also on Postgres.
//!
//! ```text
//! cargo run --example existing_app
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use axum::{
    Extension, Json, Router,
    extract::{FromRequestParts, Path, Request, State},
    http::{StatusCode, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::get,
};
use idem::{prelude::*, service::Service};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use sqlx::{SqliteExecutor, SqlitePool};
use uuid::Uuid;

// ---- The data layer. For idem, it has gained the table `done`, and an `id` in each write.

const TABLES: &str = "
    CREATE TABLE stock (item text PRIMARY KEY, cents bigint, units bigint);
    CREATE TABLE carts (account bigint PRIMARY KEY, item text);
    CREATE TABLE orders (id text PRIMARY KEY, account bigint, item text, charge text, refundable bigint);
    CREATE TABLE refunds (id text, order_id text, cents bigint);
    CREATE TABLE invoices (id text PRIMARY KEY, account bigint, cents bigint, attempt bigint DEFAULT 0,
        is_paid boolean DEFAULT false, holder text, held_since bigint);
    CREATE TABLE payments (charge text, invoice text);
    CREATE TABLE old_keys (account text, key text, status integer, body text);
    CREATE TABLE done (
        id varchar(255) PRIMARY KEY, result text NOT NULL, created_at timestamp DEFAULT CURRENT_TIMESTAMP)";

/// A definite "no" of the data layer. It is stored as JSON, so its variants keep their names.
#[derive(Debug, Serialize, Deserialize)]
enum Refusal {
    UnknownItem,
    EmptyCart,
    SoldOut,
    NotRefundable,
    NotPayable,
    /// The write's result is too large, or does not decode.
    Unstorable,
}

#[derive(Debug, thiserror::Error)]
enum DataError {
    #[error("refused: {0:?}")]
    Refused(Refusal),
    /// The transaction may or may not have committed.
    #[error(transparent)]
    Failed(BoxError),
}

#[derive(Serialize, Deserialize)]
struct Reservation {
    item: String,
    cents: i64,
    deadline: SystemTime,
}

#[derive(Serialize, Deserialize)]
struct Refund {
    order: String,
    cents: u32,
}

#[derive(Serialize, Deserialize)]
struct InvoiceHold {
    cents: i64,
    /// It grows with each release, so that a late release cannot end a newer reservation.
    attempt: i64,
}

/// Only the old code resumes a reservation, and only while the bank remembers its key: since `$5`.
const RESERVE_INVOICE: &str = "UPDATE invoices SET holder = $3, held_since = coalesce(held_since, $4)
    WHERE id = $1 AND account = $2 AND NOT is_paid
    AND (holder IS NULL OR holder = 'old' AND $3 = 'old' AND held_since > $5) RETURNING cents, attempt";
const RELEASE_INVOICE: &str = "UPDATE invoices SET holder = NULL, held_since = NULL, attempt = attempt + 1
    WHERE id = $1 AND attempt = $2 AND NOT is_paid";
const OLD_HOLDS: &str =
    "SELECT id, attempt FROM invoices WHERE holder = 'old' AND NOT is_paid AND held_since < $1";

/// Each method with an `id` is one transaction, which stores its result under that id.
#[async_trait]
trait Repository: Send + Sync {
    /// Returns the new number of units.
    async fn restock(&self, id: String, item: &str, units: u32) -> Result<i64, DataError>;
    /// Empties the cart, and takes a unit of its item.
    async fn reserve(&self, id: String, account: i64, deadline: SystemTime)
    -> Result<Reservation, DataError>;
    async fn release(&self, id: String, held: &Reservation) -> Result<(), DataError>;
    /// Returns the id of the order.
    async fn book(
        &self,
        id: String,
        account: i64,
        held: &Reservation,
        charge: &str,
    ) -> Result<String, DataError>;

    /// Lowers the order's refundable amount, and returns the id of its charge.
    async fn reserve_refund(&self, id: String, refund: &Refund) -> Result<String, DataError>;
    async fn release_refund(&self, id: String, refund: &Refund) -> Result<(), DataError>;
    async fn book_refund(&self, id: String, refund: &Refund, refund_id: &str) -> Result<(), DataError>;

    /// `holder` is `old` or `idem`, and `now` is in seconds.
    async fn reserve_invoice(
        &self,
        id: String,
        account: i64,
        invoice: &str,
        holder: &str,
        now: i64,
    ) -> Result<InvoiceHold, DataError>;
    async fn release_invoice(&self, id: String, invoice: &str, attempt: i64) -> Result<(), DataError>;
    async fn book_invoice(&self, id: String, invoice: &str, charge: &str) -> Result<(), DataError>;
    /// Reads the unpaid invoices that the old code has reserved before this second, each with its attempt.
    async fn old_holds(&self, before: i64) -> Result<Vec<(String, i64)>, DataError>;

    /// Stores a refusal under this id, and fails if the id has a result.
    async fn remember_refusal(&self, id: &str, refusal: &Refusal) -> Result<(), DataError>;
    /// Reads the result of this id, from the primary.
    async fn recall(&self, id: &str) -> Result<Option<String>, DataError>;
    /// Reads the status and body that the old code has stored under either form of a key.
    async fn old_response(&self, account: &str, keys: [&str; 2]) -> Result<Option<(i32, String)>, DataError>;
}

impl From<sqlx::Error> for DataError {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error.into())
    }
}

/// Fails if the id has a result already, which rolls back the repeated write.
async fn remember(executor: impl SqliteExecutor<'_>, id: &str, result: String) -> Result<(), DataError> {
    sqlx::query("INSERT INTO done (id, result) VALUES ($1, $2)")
        .bind(id)
        .bind(result)
        .execute(executor)
        .await?;
    Ok(())
}

/// Encodes the result of a write. One that idem could not record is refused, which rolls the write back.
fn checked<T: Serialize + DeserializeOwned>(result: &T) -> Result<String, DataError> {
    let cause = match serde_json::to_string(&Ok::<_, Refusal>(result)) {
        // If your policy sets `max_result`, use that limit.
        Ok(json) if json.len() > Policy::MAX_RESULT => format!("it has {} bytes", json.len()),
        Ok(json) => match serde_json::from_str::<Result<T, Refusal>>(&json) {
            Ok(_) => return Ok(json),
            Err(error) => cause_of(&error),
        },
        Err(error) => cause_of(&error),
    };
    tracing::error!(cause, "a write is refused, since its result cannot be stored");
    Err(DataError::Refused(Refusal::Unstorable))
}

/// Encodes the result of a booking, which is at most an id. Money has moved, so it is never refused.
fn booked(row: Option<&str>) -> String {
    json!({ "Ok": row }).to_string()
}

/// serde's own message quotes values, so this takes only the name of a missing field from it.
fn cause_of(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let missing = message.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    format!("serde error of the category {:?}, missing field: {missing:?}", error.classify())
}

struct SqliteRepository(SqlitePool);

#[async_trait]
impl Repository for SqliteRepository {
    async fn restock(&self, id: String, item: &str, units: u32) -> Result<i64, DataError> {
        let mut tx = self.0.begin().await?;
        let add = sqlx::query_scalar("UPDATE stock SET units = units + $2 WHERE item = $1 RETURNING units");
        let total = add.bind(item).bind(units).fetch_optional(&mut *tx).await?;
        let total = total.ok_or(DataError::Refused(Refusal::UnknownItem))?;
        remember(&mut *tx, &id, checked(&total)?).await?;
        tx.commit().await?;
        Ok(total)
    }

    async fn reserve(
        &self,
        id: String,
        account: i64,
        deadline: SystemTime,
    ) -> Result<Reservation, DataError> {
        let mut tx = self.0.begin().await?;
        let empty = sqlx::query_scalar("DELETE FROM carts WHERE account = $1 RETURNING item");
        let item = empty.bind(account).fetch_optional(&mut *tx).await?;
        let item: String = item.ok_or(DataError::Refused(Refusal::EmptyCart))?;
        let take = "UPDATE stock SET units = units - 1 WHERE item = $1 AND units > 0 RETURNING cents";
        let cents = sqlx::query_scalar(take).bind(&item).fetch_optional(&mut *tx).await?;
        let cents = cents.ok_or(DataError::Refused(Refusal::SoldOut))?;
        let held = Reservation { item, cents, deadline };
        remember(&mut *tx, &id, checked(&held)?).await?;
        tx.commit().await?;
        Ok(held)
    }

    async fn release(&self, id: String, held: &Reservation) -> Result<(), DataError> {
        let mut tx = self.0.begin().await?;
        let give_back = sqlx::query("UPDATE stock SET units = units + 1 WHERE item = $1");
        give_back.bind(&held.item).execute(&mut *tx).await?;
        remember(&mut *tx, &id, checked(&())?).await?;
        Ok(tx.commit().await?)
    }

    async fn book(
        &self,
        id: String,
        account: i64,
        held: &Reservation,
        charge: &str,
    ) -> Result<String, DataError> {
        let order = Uuid::new_v4().to_string();
        let mut tx = self.0.begin().await?;
        let add = sqlx::query("INSERT INTO orders VALUES ($1, $2, $3, $4, $5)").bind(&order).bind(account);
        add.bind(&held.item).bind(charge).bind(held.cents).execute(&mut *tx).await?;
        remember(&mut *tx, &id, booked(Some(&order))).await?;
        tx.commit().await?;
        Ok(order)
    }

    async fn reserve_refund(&self, id: String, refund: &Refund) -> Result<String, DataError> {
        let mut tx = self.0.begin().await?;
        let take = "UPDATE orders SET refundable = refundable - $2 WHERE id = $1 AND refundable >= $2 \
            RETURNING charge";
        let take = sqlx::query_scalar(take).bind(&refund.order).bind(refund.cents);
        let charge =
            take.fetch_optional(&mut *tx).await?.ok_or(DataError::Refused(Refusal::NotRefundable))?;
        remember(&mut *tx, &id, checked(&charge)?).await?;
        tx.commit().await?;
        Ok(charge)
    }

    async fn release_refund(&self, id: String, refund: &Refund) -> Result<(), DataError> {
        let mut tx = self.0.begin().await?;
        let give_back = sqlx::query("UPDATE orders SET refundable = refundable + $2 WHERE id = $1");
        give_back.bind(&refund.order).bind(refund.cents).execute(&mut *tx).await?;
        remember(&mut *tx, &id, checked(&())?).await?;
        Ok(tx.commit().await?)
    }

    async fn book_refund(&self, id: String, refund: &Refund, refund_id: &str) -> Result<(), DataError> {
        let mut tx = self.0.begin().await?;
        let add = sqlx::query("INSERT INTO refunds VALUES ($1, $2, $3)");
        add.bind(refund_id).bind(&refund.order).bind(refund.cents).execute(&mut *tx).await?;
        remember(&mut *tx, &id, booked(None)).await?;
        Ok(tx.commit().await?)
    }

    async fn reserve_invoice(
        &self,
        id: String,
        account: i64,
        invoice: &str,
        holder: &str,
        now: i64,
    ) -> Result<InvoiceHold, DataError> {
        let mut tx = self.0.begin().await?;
        let take = sqlx::query_as(RESERVE_INVOICE).bind(invoice).bind(account).bind(holder).bind(now);
        let row = take.bind(now - OLD_WINDOW).fetch_optional(&mut *tx).await?;
        let (cents, attempt) = row.ok_or(DataError::Refused(Refusal::NotPayable))?;
        let held = InvoiceHold { cents, attempt };
        remember(&mut *tx, &id, checked(&held)?).await?;
        tx.commit().await?;
        Ok(held)
    }

    async fn release_invoice(&self, id: String, invoice: &str, attempt: i64) -> Result<(), DataError> {
        let mut tx = self.0.begin().await?;
        sqlx::query(RELEASE_INVOICE).bind(invoice).bind(attempt).execute(&mut *tx).await?;
        remember(&mut *tx, &id, checked(&())?).await?;
        Ok(tx.commit().await?)
    }

    async fn book_invoice(&self, id: String, invoice: &str, charge: &str) -> Result<(), DataError> {
        let mut tx = self.0.begin().await?;
        sqlx::query("INSERT INTO payments VALUES ($1, $2)")
            .bind(charge)
            .bind(invoice)
            .execute(&mut *tx)
            .await?;
        sqlx::query("UPDATE invoices SET is_paid = true WHERE id = $1")
            .bind(invoice)
            .execute(&mut *tx)
            .await?;
        remember(&mut *tx, &id, booked(None)).await?;
        Ok(tx.commit().await?)
    }

    async fn old_holds(&self, before: i64) -> Result<Vec<(String, i64)>, DataError> {
        Ok(sqlx::query_as(OLD_HOLDS).bind(before).fetch_all(&self.0).await?)
    }

    async fn remember_refusal(&self, id: &str, refusal: &Refusal) -> Result<(), DataError> {
        remember(&self.0, id, json!({ "Err": refusal }).to_string()).await
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, DataError> {
        Ok(sqlx::query_scalar("SELECT result FROM done WHERE id = $1")
            .bind(id)
            .fetch_optional(&self.0)
            .await?)
    }

    async fn old_response(&self, account: &str, keys: [&str; 2]) -> Result<Option<(i32, String)>, DataError> {
        let find = sqlx::query("SELECT status, body FROM old_keys WHERE account = $1 AND key IN ($2, $3)");
        let row = find.bind(account).bind(keys[0]).bind(keys[1]).fetch_optional(&self.0).await?;
        let Some(row) = row else { return Ok(None) };
        let (Some(status), Some(body)) = sqlx::FromRow::from_row(&row)? else {
            return Err(DataError::Failed("an old key has no response; store its outcome".into()));
        };
        Ok(Some((status, body)))
    }
}

// ---- The recipe. Copy these functions, and give them your own data layer.

/// For a write that something has to follow, such as a charge or a job. The window needs a retention of at least
/// seven days.
const MUST_FINISH: Effect = Effect::keyed(Duration::from_hours(7 * 24));

/// Makes a write of the data layer once. Every run gets its first result or refusal.
async fn write_once<T, F>(
    op: &mut Operation,
    name: &'static str,
    effect: Effect,
    repository: &dyn Repository,
    write: impl FnOnce(String) -> F + Send,
) -> Result<Result<T, Refusal>, idem::Error>
where
    T: Serialize + DeserializeOwned + Send,
    F: Future<Output = Result<T, DataError>> + Send,
{
    let id = format!("{} {name}", op.fence().operation);
    let call = async |_: ProviderKey| {
        let error = match write(id.clone()).await {
            Ok(value) => return Ok(Ok(value)),
            Err(error) => error,
        };
        if let DataError::Refused(refusal) = &error {
            // If this fails because an earlier run has written, `recall` finds that run's result.
            _ = repository.remember_refusal(&id, refusal).await;
        }
        recall(repository, &id, error).await
    };
    op.effect(name, effect, call).await
}

/// Books a call that has moved money, under the id that this call has returned. A refusal counts as an error, so
/// the operation stays open until it is booked.
async fn book_once<T, F>(
    op: &mut Operation,
    name: &'static str,
    call_id: &str,
    repository: &dyn Repository,
    write: impl FnOnce(String) -> F + Send,
) -> Result<T, idem::Error>
where
    T: Serialize + DeserializeOwned + Send,
    F: Future<Output = Result<T, DataError>> + Send,
{
    let id = format!("{call_id} {name}");
    let call = async |_: ProviderKey| match write(id.clone()).await {
        Ok(value) => Ok(value),
        Err(error) => Ok(recall(repository, &id, error).await?.map_err(DataError::Refused)?),
    };
    op.effect(name, Effect::repeatable(), call).await
}

/// Returns what is stored under `id`. If nothing is, the outcome is unknown, since a commit may still arrive.
async fn recall<T: DeserializeOwned>(
    repository: &dyn Repository,
    id: &str,
    error: DataError,
) -> Result<Result<T, Refusal>, Fault> {
    let stored = repository.recall(id).await?.ok_or_else(|| Fault::unknown(error))?;
    serde_json::from_str(&stored).map_err(|error| Fault::unknown(cause_of(&error)))
}

// ---- The handlers.

/// The bank remembers a key for at least this long.
const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
/// How long after its reservation an order may first be charged.
const HOLD: Duration = Duration::from_mins(30);
const RECEIPT: JobName<String> = JobName::new("receipt");

/// Each method returns the id of what it has created, or `None` if the bank has definitely declined.
#[async_trait]
trait Bank: Send + Sync {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError>;
    async fn refund(&self, key: String, charge: &str, cents: u32) -> Result<Option<String>, BoxError>;
}

#[derive(Clone)]
struct App {
    store: SqliteStore,
    repository: Arc<dyn Repository>,
    bank: Arc<dyn Bank>,
    now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
}

impl App {
    /// The shop's time, in seconds since 1970.
    fn seconds(&self) -> i64 {
        (self.now)().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_secs().cast_signed())
    }
}

#[derive(Serialize, Deserialize)]
enum Payment {
    Charged(String),
    Declined,
    TooLate,
}

#[derive(Deserialize)]
struct Delivery {
    item: String,
    units: u32,
}

fn refuse(refusal: &Refusal) -> Problem {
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
async fn restock(
    mut op: Operation,
    State(app): State<App>,
    Json(new): Json<Delivery>,
) -> Result<Reply, Problem> {
    let repository = &*app.repository;
    let write = |id| repository.restock(id, &new.item, new.units);
    let units = write_once(&mut op, "restock", Effect::repeatable(), repository, write).await?;
    let units = units.map_err(|refusal| refuse(&refusal))?;
    Ok(op.complete(StoredResponse::json(200, &units)?).await?.into())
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

async fn checkout(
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
    Ok(tx.complete(StoredResponse::json(201, &order)?).await?.into())
}

async fn refund(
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
    Ok(op.complete(StoredResponse::json(201, &refund_id)?).await?.into())
}

async fn pay_invoice(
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

async fn send_receipt(mut op: Operation, _app: App, order: String) -> Result<(), BoxError> {
    let mail = async |_: ProviderKey| {
        println!("  mail: the receipt for order {order}");
        Ok(())
    };
    Ok(op.effect("mail", Effect::repeatable(), mail).await?)
}

/// Returns the response that the old code has given to this key.
async fn old_response(
    op: &Operation,
    repository: &dyn Repository,
) -> Result<Option<StoredResponse>, Problem> {
    // idem removes the quotes of a key, but the old code stored the header as it came.
    let bare = op.id().key().as_str();
    let quoted = format!("\"{}\"", bare.replace('\\', "\\\\").replace('"', "\\\""));
    let old = repository.old_response(op.id().scope().as_str(), [bare, &quoted]).await?;
    let Some((status, body)) = old else { return Ok(None) };
    Ok(Some(StoredResponse::new(u16::try_from(status)?, body)?.header("content-type", "application/json")))
}

// ---- The old handlers, for clients that send no key. Nothing finishes their requests.

/// The seconds for which the old code repeats a call. The bank remembers its key for longer.
const OLD_WINDOW: i64 = 5 * 3600;

fn fresh_id() -> String {
    Uuid::new_v4().to_string()
}

/// Until the first decline, this has to be exactly the provider key that the old code has always sent.
fn old_key(invoice: &str, attempt: i64) -> String {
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

async fn old_restock(State(app): State<App>, Json(new): Json<Delivery>) -> Result<Json<i64>, StatusCode> {
    Ok(Json(app.repository.restock(fresh_id(), &new.item, new.units).await?))
}

async fn old_pay_invoice(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(invoice): Path<String>,
) -> Result<(StatusCode, Json<String>), StatusCode> {
    let repository = &*app.repository;
    let held = repository.reserve_invoice(fresh_id(), account, &invoice, "old", app.seconds()).await?;
    // After an error the card may be charged, so the invoice stays reserved.
    let called = app.bank.charge(old_key(&invoice, held.attempt), held.cents).await;
    let Some(charge) = called.map_err(|_| StatusCode::BAD_GATEWAY)? else {
        repository.release_invoice(fresh_id(), &invoice, held.attempt).await?;
        return Err(StatusCode::PAYMENT_REQUIRED);
    };
    book_old(repository, &invoice, &charge).await?;
    Ok((StatusCode::CREATED, Json(charge)))
}

/// Books a charge once, under the id that `book_once` would use.
async fn book_old(repository: &dyn Repository, invoice: &str, charge: &str) -> Result<(), DataError> {
    let id = format!("{charge} book invoice");
    let Err(error) = repository.book_invoice(id.clone(), invoice, charge).await else { return Ok(()) };
    repository.recall(&id).await?.map(drop).ok_or(error)
}

/// For an operator: ends the reservations that no old client can resume any more. `find` gets an invoice and its
/// provider key. It returns the invoice's successful charge, or `None` if there certainly is none.
async fn settle_old_holds(
    app: &App,
    find: impl AsyncFn(&str, String) -> Result<Option<String>, BoxError>,
) -> Result<(), BoxError> {
    let mut unsettled = Vec::new();
    // The further hour lets the last call arrive, and appear in the provider's records.
    for (invoice, attempt) in app.repository.old_holds(app.seconds() - OLD_WINDOW - 3600).await? {
        match find(&invoice, old_key(&invoice, attempt)).await {
            Ok(Some(charge)) => book_old(&*app.repository, &invoice, &charge).await?,
            Ok(None) => app.repository.release_invoice(fresh_id(), &invoice, attempt).await?,
            Err(error) => unsettled.push(format!("{invoice}: {error}")),
        }
    }
    if unsettled.is_empty() {
        Ok(())
    } else {
        Err(format!("still reserved: {}", unsettled.join("; ")).into())
    }
}

// ---- Authentication.

/// The shop's own extractor, unchanged. It stands for a check of a session or a signed token.
struct User {
    id: i64,
    is_staff: bool,
}

impl FromRequestParts<App> for User {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, StatusCode> {
        let token = parts.headers.get("authorization").and_then(|value| value.to_str().ok());
        let (role, id) = token.and_then(|token| token.split_once(' ')).ok_or(StatusCode::UNAUTHORIZED)?;
        Ok(Self { id: id.parse().map_err(|_| StatusCode::UNAUTHORIZED)?, is_staff: role == "staff" })
    }
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(i64);

async fn authenticate(user: User, mut request: Request, next: Next) -> Response {
    request.extensions_mut().insert(Account(user.id));
    next.run(request).await
}

async fn authenticate_staff(user: User, request: Request, next: Next) -> Result<Response, StatusCode> {
    if !user.is_staff {
        return Err(StatusCode::FORBIDDEN);
    }
    Ok(authenticate(user, request, next).await)
}

fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    service.job(RECEIPT, send_receipt);
    let idem = Idempotency::for_account::<Account>(engine);
    let pay_invoice = idem.resumable(pay_invoice).without_key(old_pay_invoice);
    let customers = Router::new()
        .merge(service.route("POST /orders", idem.resumable(checkout)))
        .merge(service.route("POST /invoices/{id}/payment", pay_invoice))
        .route_layer(from_fn_with_state(app.clone(), authenticate));
    let staff = Router::new()
        .merge(service.route("POST /stock", idem.resumable(restock).without_key(old_restock)))
        .merge(service.route("POST /refunds", idem.resumable(refund)))
        .route_layer(from_fn_with_state(app.clone(), authenticate_staff));
    let public = Router::new().route("/health", get(async || "ok"));
    (public.merge(customers).merge(staff).with_state(app), service)
}

// ---- A run of the shop.

/// Has the id of each charge and refund by its key, and loses the response to the first call with a key.
#[derive(Default)]
struct FakeBank(tokio::sync::Mutex<std::collections::HashMap<String, String>>);

#[async_trait]
impl Bank for FakeBank {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError> {
        let mut payments = self.0.lock().await;
        if let Some(id) = payments.get(&key) {
            println!("  bank: I know this key, and return {id}");
            return Ok(Some(id.clone()));
        }
        let id = format!("py_{}", payments.len() + 1);
        println!("  bank: booking {cents} cents as {id}, but my response is lost");
        payments.insert(key, id);
        Err("timed out".into())
    }

    async fn refund(&self, key: String, _charge: &str, cents: u32) -> Result<Option<String>, BoxError> {
        self.charge(key, -i64::from(cents)).await
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let pool = SqlitePool::connect(&format!("sqlite://{}/shop.db?mode=rwc", folder.path().display())).await?;
    sqlx::raw_sql(TABLES).execute(&pool).await?;
    let rows = "INSERT INTO stock VALUES ('a book', 500, 1); INSERT INTO carts VALUES (42, 'a book');
        INSERT INTO invoices (id, account, cents) VALUES ('i1', 42, 900)";
    sqlx::raw_sql(rows).execute(&pool).await?;

    // The keys have a file of their own.
    let store = SqliteStore::connect(&format!("sqlite://{}/keys.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;

    let bank = Arc::new(FakeBank::default());
    #[expect(clippy::disallowed_methods, reason = "the deadline is the shop's own")]
    let app = App {
        store: store.clone(),
        repository: Arc::new(SqliteRepository(pool.clone())),
        bank: Arc::<FakeBank>::clone(&bank),
        now: Arc::new(SystemTime::now),
    };
    let (router, service) = wire(Engine::new(store), app.clone());
    let running = service.start();

    // The retry finds the cart empty and the book sold out, and still gets its order.
    for expected in [503, 201, 201] {
        let request = Request::post("/orders").header("authorization", "customer 42");
        let request = request.header("idempotency-key", "order-42").body(String::new())?;
        let status = tower::ServiceExt::oneshot(router.clone(), request).await?.status();
        println!("client: POST /orders gets {status}");
        assert_eq!(status, expected);
    }
    let charges = bank.0.lock().await.len();
    let orders: i64 = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&pool).await?;
    println!("charges: {charges}, orders: {orders}");
    assert_eq!((charges, orders), (1, 1));

    // An old client loses its response. A new client cannot pay its invoice again, and its own retry books it.
    for (key, expected) in [(None, 502), (Some("payment-1"), 422), (None, 201)] {
        let mut request = Request::post("/invoices/i1/payment").header("authorization", "customer 42");
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let status = tower::ServiceExt::oneshot(router.clone(), request.body(String::new())?).await?.status();
        println!("client with the key {key:?}: POST /invoices/i1/payment gets {status}");
        assert_eq!(status, expected);
    }
    settle_old_holds(&app, async |_, key| Ok(bank.0.lock().await.get(&key).cloned())).await?;
    assert_eq!(bank.0.lock().await.len(), 2);
    running.stop(Duration::from_secs(5)).await;
    Ok(())
}

#[test]
fn the_card_is_charged_once_and_the_order_is_booked() -> Result<(), BoxError> {
    main()
}

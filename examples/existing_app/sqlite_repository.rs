//! The data layer on SQLite. For idem, it has gained the table `done`.

use std::time::SystemTime;

use async_trait::async_trait;
use idem::{
    BoxError,
    engine::data_layer::{DataLayer, DoneRow, WriteId, Written},
};
use serde::{Serialize, de::DeserializeOwned};
use sqlx::{SqliteExecutor, SqlitePool, SqliteTransaction};
use uuid::Uuid;

use super::repository::{DataError, InvoiceHold, OLD_WINDOW, Refund, Refusal, Repository, Reservation};

pub(crate) const TABLES: &str = "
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

/// Only the old code resumes a reservation, and only while the bank remembers its key: since `$5`.
pub(crate) const RESERVE_INVOICE: &str =
    "UPDATE invoices SET holder = $3, held_since = coalesce(held_since, $4)
    WHERE id = $1 AND account = $2 AND NOT is_paid
    AND (holder IS NULL OR holder = 'old' AND $3 = 'old' AND held_since > $5) RETURNING cents, attempt";
pub(crate) const RELEASE_INVOICE: &str =
    "UPDATE invoices SET holder = NULL, held_since = NULL, attempt = attempt + 1
    WHERE id = $1 AND attempt = $2 AND NOT is_paid";
pub(crate) const OLD_HOLDS: &str =
    "SELECT id, attempt FROM invoices WHERE holder = 'old' AND NOT is_paid AND held_since < $1";

async fn insert(executor: impl SqliteExecutor<'_>, row: DoneRow) -> Result<u64, DataError> {
    let insert = sqlx::query("INSERT INTO done (id, result) VALUES ($1, $2)").bind(row.id).bind(row.result);
    Ok(insert.execute(executor).await?.rows_affected())
}

/// Ends each write. If its id has a row already, the insert fails, and the transaction is rolled back.
pub(crate) async fn commit<T>(
    mut tx: SqliteTransaction<'_>,
    id: WriteId,
    result: T,
) -> Result<Written<T>, DataError>
where
    T: Serialize + DeserializeOwned,
{
    let written = id.insert_with(result, |row| insert(&mut *tx, row)).await?;
    tx.commit().await?;
    Ok(written)
}

pub(crate) struct SqliteRepository(pub(crate) SqlitePool);

#[async_trait]
impl DataLayer for SqliteRepository {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        match error {
            DataError::Refused(refusal) => Ok(refusal),
            DataError::Failed(cause) => Err(cause),
        }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        insert(&self.0, row).await?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        let read = sqlx::query_scalar("SELECT result FROM done WHERE id = $1").bind(id);
        Ok(read.fetch_optional(&self.0).await?)
    }
}

#[async_trait]
impl Repository for SqliteRepository {
    async fn restock(&self, id: WriteId, item: &str, units: u32) -> Result<Written<i64>, DataError> {
        let mut tx = self.0.begin().await?;
        let add = sqlx::query_scalar("UPDATE stock SET units = units + $2 WHERE item = $1 RETURNING units");
        let total = add.bind(item).bind(units).fetch_optional(&mut *tx).await?;
        let total = total.ok_or(DataError::Refused(Refusal::UnknownItem))?;
        commit(tx, id, total).await
    }

    async fn reserve(
        &self,
        id: WriteId,
        account: i64,
        deadline: SystemTime,
    ) -> Result<Written<Reservation>, DataError> {
        let mut tx = self.0.begin().await?;
        let empty = sqlx::query_scalar("DELETE FROM carts WHERE account = $1 RETURNING item");
        let item = empty.bind(account).fetch_optional(&mut *tx).await?;
        let item: String = item.ok_or(DataError::Refused(Refusal::EmptyCart))?;
        let take = "UPDATE stock SET units = units - 1 WHERE item = $1 AND units > 0 RETURNING cents";
        let cents = sqlx::query_scalar(take).bind(&item).fetch_optional(&mut *tx).await?;
        let cents = cents.ok_or(DataError::Refused(Refusal::SoldOut))?;
        let held = Reservation { item, cents, deadline };
        commit(tx, id, held).await
    }

    async fn release(&self, id: WriteId, held: &Reservation) -> Result<Written<()>, DataError> {
        let mut tx = self.0.begin().await?;
        let give_back = sqlx::query("UPDATE stock SET units = units + 1 WHERE item = $1");
        give_back.bind(&held.item).execute(&mut *tx).await?;
        commit(tx, id, ()).await
    }

    async fn book(
        &self,
        id: WriteId,
        account: i64,
        held: &Reservation,
        charge: &str,
    ) -> Result<Written<String>, DataError> {
        let order = Uuid::new_v4().to_string();
        let mut tx = self.0.begin().await?;
        let add = sqlx::query("INSERT INTO orders VALUES ($1, $2, $3, $4, $5)").bind(&order).bind(account);
        add.bind(&held.item).bind(charge).bind(held.cents).execute(&mut *tx).await?;
        commit(tx, id, order).await
    }

    async fn reserve_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<String>, DataError> {
        let mut tx = self.0.begin().await?;
        let take = "UPDATE orders SET refundable = refundable - $2 WHERE id = $1 AND refundable >= $2 \
            RETURNING charge";
        let take = sqlx::query_scalar(take).bind(&refund.order).bind(refund.cents);
        let charge =
            take.fetch_optional(&mut *tx).await?.ok_or(DataError::Refused(Refusal::NotRefundable))?;
        commit(tx, id, charge).await
    }

    async fn release_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<()>, DataError> {
        let mut tx = self.0.begin().await?;
        let give_back = sqlx::query("UPDATE orders SET refundable = refundable + $2 WHERE id = $1");
        give_back.bind(&refund.order).bind(refund.cents).execute(&mut *tx).await?;
        commit(tx, id, ()).await
    }

    async fn book_refund(
        &self,
        id: WriteId,
        refund: &Refund,
        refund_id: &str,
    ) -> Result<Written<()>, DataError> {
        let mut tx = self.0.begin().await?;
        let add = sqlx::query("INSERT INTO refunds VALUES ($1, $2, $3)");
        add.bind(refund_id).bind(&refund.order).bind(refund.cents).execute(&mut *tx).await?;
        commit(tx, id, ()).await
    }

    async fn reserve_invoice(
        &self,
        id: WriteId,
        account: i64,
        invoice: &str,
        holder: &str,
        now: i64,
    ) -> Result<Written<InvoiceHold>, DataError> {
        let mut tx = self.0.begin().await?;
        let take = sqlx::query_as(RESERVE_INVOICE).bind(invoice).bind(account).bind(holder).bind(now);
        let row = take.bind(now - OLD_WINDOW).fetch_optional(&mut *tx).await?;
        let (cents, attempt) = row.ok_or(DataError::Refused(Refusal::NotPayable))?;
        let held = InvoiceHold { cents, attempt };
        commit(tx, id, held).await
    }

    async fn release_invoice(
        &self,
        id: WriteId,
        invoice: &str,
        attempt: i64,
    ) -> Result<Written<()>, DataError> {
        let mut tx = self.0.begin().await?;
        sqlx::query(RELEASE_INVOICE).bind(invoice).bind(attempt).execute(&mut *tx).await?;
        commit(tx, id, ()).await
    }

    async fn book_invoice(&self, id: WriteId, invoice: &str, charge: &str) -> Result<Written<()>, DataError> {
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
        commit(tx, id, ()).await
    }

    async fn old_holds(&self, before: i64) -> Result<Vec<(String, i64)>, DataError> {
        Ok(sqlx::query_as(OLD_HOLDS).bind(before).fetch_all(&self.0).await?)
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

//! The example's repository on tokio-postgres, without an adapter. Each transaction has its own connection.

use std::time::SystemTime;

use async_trait::async_trait;
use idem::{
    BoxError,
    engine::data_layer::{DataLayer, DoneRow, WriteId, Written},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio_postgres::{Client, NoTls};

use super::{
    DataError, InvoiceHold, OLD_HOLDS, OLD_WINDOW, RELEASE_INVOICE, RESERVE_INVOICE, Refund, Refusal,
    Repository, Reservation,
};

pub(super) struct PostgresRepository(pub(super) String);

impl From<tokio_postgres::Error> for DataError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl PostgresRepository {
    /// Dropping the client rolls the transaction back.
    async fn begin(&self) -> Result<Client, DataError> {
        let (client, connection) = tokio_postgres::connect(&self.0, NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute("BEGIN").await?;
        Ok(client)
    }
}

async fn insert(tx: &Client, row: DoneRow) -> Result<u64, DataError> {
    Ok(tx.execute("INSERT INTO done (id, result) VALUES ($1, $2)", &[&row.id, &row.result]).await?)
}

async fn commit<T>(tx: Client, id: WriteId, result: T) -> Result<Written<T>, DataError>
where
    T: Serialize + DeserializeOwned,
{
    let written = id.insert_with(result, |row| insert(&tx, row)).await?;
    tx.batch_execute("COMMIT").await?;
    Ok(written)
}

#[async_trait]
impl DataLayer for PostgresRepository {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        match error {
            DataError::Refused(refusal) => Ok(refusal),
            DataError::Failed(cause) => Err(cause),
        }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        let tx = self.begin().await?;
        insert(&tx, row).await?;
        Ok(tx.batch_execute("COMMIT").await?)
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        let row = self.begin().await?.query_opt("SELECT result FROM done WHERE id = $1", &[&id]).await?;
        Ok(row.map(|row| row.get(0)))
    }
}

#[async_trait]
impl Repository for PostgresRepository {
    async fn restock(&self, id: WriteId, item: &str, units: u32) -> Result<Written<i64>, DataError> {
        let tx = self.begin().await?;
        let add = "UPDATE stock SET units = units + $2 WHERE item = $1 RETURNING units";
        let row = tx.query_opt(add, &[&item, &i64::from(units)]).await?;
        commit(tx, id, row.ok_or(DataError::Refused(Refusal::UnknownItem))?.get(0)).await
    }

    async fn reserve(
        &self,
        id: WriteId,
        account: i64,
        deadline: SystemTime,
    ) -> Result<Written<Reservation>, DataError> {
        let tx = self.begin().await?;
        let cart = tx.query_opt("DELETE FROM carts WHERE account = $1 RETURNING item", &[&account]).await?;
        let item: String = cart.ok_or(DataError::Refused(Refusal::EmptyCart))?.get(0);
        let take = "UPDATE stock SET units = units - 1 WHERE item = $1 AND units > 0 RETURNING cents";
        let cents = tx.query_opt(take, &[&item]).await?.ok_or(DataError::Refused(Refusal::SoldOut))?.get(0);
        commit(tx, id, Reservation { item, cents, deadline }).await
    }

    async fn release(&self, id: WriteId, held: &Reservation) -> Result<Written<()>, DataError> {
        let tx = self.begin().await?;
        tx.execute("UPDATE stock SET units = units + 1 WHERE item = $1", &[&held.item]).await?;
        commit(tx, id, ()).await
    }

    async fn book(
        &self,
        id: WriteId,
        account: i64,
        held: &Reservation,
        charge: &str,
    ) -> Result<Written<String>, DataError> {
        let order = uuid::Uuid::new_v4().to_string();
        let tx = self.begin().await?;
        let add = "INSERT INTO orders VALUES ($1, $2, $3, $4, $5)";
        tx.execute(add, &[&order, &account, &held.item, &charge, &held.cents]).await?;
        commit(tx, id, order).await
    }

    async fn reserve_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<String>, DataError> {
        let tx = self.begin().await?;
        let take = "UPDATE orders SET refundable = refundable - $2 WHERE id = $1 AND refundable >= $2 \
            RETURNING charge";
        let row = tx.query_opt(take, &[&refund.order, &i64::from(refund.cents)]).await?;
        commit(tx, id, row.ok_or(DataError::Refused(Refusal::NotRefundable))?.get(0)).await
    }

    async fn release_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<()>, DataError> {
        let tx = self.begin().await?;
        let give_back = "UPDATE orders SET refundable = refundable + $2 WHERE id = $1";
        tx.execute(give_back, &[&refund.order, &i64::from(refund.cents)]).await?;
        commit(tx, id, ()).await
    }

    async fn book_refund(
        &self,
        id: WriteId,
        refund: &Refund,
        refund_id: &str,
    ) -> Result<Written<()>, DataError> {
        let tx = self.begin().await?;
        let add = "INSERT INTO refunds VALUES ($1, $2, $3)";
        tx.execute(add, &[&refund_id, &refund.order, &i64::from(refund.cents)]).await?;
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
        let tx = self.begin().await?;
        let row =
            tx.query_opt(RESERVE_INVOICE, &[&invoice, &account, &holder, &now, &(now - OLD_WINDOW)]).await?;
        let row = row.ok_or(DataError::Refused(Refusal::NotPayable))?;
        commit(tx, id, InvoiceHold { cents: row.get(0), attempt: row.get(1) }).await
    }

    async fn release_invoice(
        &self,
        id: WriteId,
        invoice: &str,
        attempt: i64,
    ) -> Result<Written<()>, DataError> {
        let tx = self.begin().await?;
        tx.execute(RELEASE_INVOICE, &[&invoice, &attempt]).await?;
        commit(tx, id, ()).await
    }

    async fn book_invoice(&self, id: WriteId, invoice: &str, charge: &str) -> Result<Written<()>, DataError> {
        let tx = self.begin().await?;
        tx.execute("INSERT INTO payments VALUES ($1, $2)", &[&charge, &invoice]).await?;
        tx.execute("UPDATE invoices SET is_paid = true WHERE id = $1", &[&invoice]).await?;
        commit(tx, id, ()).await
    }

    async fn old_holds(&self, before: i64) -> Result<Vec<(String, i64)>, DataError> {
        let rows = self.begin().await?.query(OLD_HOLDS, &[&before]).await?;
        Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
    }

    async fn old_response(&self, account: &str, keys: [&str; 2]) -> Result<Option<(i32, String)>, DataError> {
        let find = "SELECT status, body FROM old_keys WHERE account = $1 AND key IN ($2, $3)";
        let row = self.begin().await?.query_opt(find, &[&account, &keys[0], &keys[1]]).await?;
        row.map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).transpose()
    }
}

//! The part of the kit's traits whose text is the same for both stores.

/// Implements the traits. The module that calls it has the functions `open` and `elapse`.
///
/// A store's own method hides the trait's method of the same name, so none of these calls itself.
macro_rules! forward {
    ($store:ty, $tx:ty, $database:ty, $connection:ty, $dialect:expr) => {
        use async_trait::async_trait;
        use idem_core::{
            Error, Operation, StoredResponse,
            encryption::Keyring,
            engine::Completed,
            error::StoreError,
            outbox::{Message, MessageId},
        };
        use serde::{Serialize, de::DeserializeOwned};
        use sqlx::{AssertSqlSafe, Pool, Transaction};
        use $crate::Value;

        #[async_trait]
        impl $crate::TestStore for $store {
            const DIALECT: $crate::Dialect = $dialect;

            type Database = $database;
            type OperationTx = $tx;

            async fn open() -> (Self, $crate::Place) {
                let (store, place) = open().await;
                store.migrate().await.unwrap();
                (store, place)
            }

            async fn elapse(&self, by: std::time::Duration) {
                elapse(self, by).await;
            }

            async fn execute(&self, sql: &str) {
                sqlx::raw_sql(AssertSqlSafe(sql)).execute(self.pool()).await.unwrap();
            }

            async fn texts(&self, query: &str) -> Vec<String> {
                sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(self.pool()).await.unwrap()
            }

            async fn numbers(&self, query: &str) -> Vec<i64> {
                sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(self.pool()).await.unwrap()
            }

            async fn bytes(&self, query: &str) -> Vec<u8> {
                sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(self.pool()).await.unwrap()
            }

            async fn connect(url: &str) -> Result<Self, StoreError> {
                Self::connect(url).await
            }

            fn encrypted(self, keyring: Keyring) -> Self {
                self.__with_keyring(keyring)
            }

            fn pool(&self) -> &Pool<$database> {
                self.pool()
            }

            async fn begin(&self, op: Operation) -> Result<$tx, Error> {
                self.begin(op).await
            }

            async fn emit_in_step<T: Serialize + DeserializeOwned + Send>(
                &self,
                op: &mut Operation,
                name: &'static str,
                message: Message,
                result: T,
            ) -> Result<T, Error> {
                let step = self.step(op, name, async |tx| {
                    tx.emit(message).await?;
                    Ok(result)
                });
                step.await
            }

            async fn add(&self, tx: &mut Transaction<'static, $database>, message: Message) -> MessageId {
                self.outbox().add(tx, message).await.unwrap()
            }

            async fn add_all(&self, tx: &mut Transaction<'static, $database>, messages: Vec<Message>) {
                self.outbox().add_all(tx, messages).await.unwrap();
            }

            async fn once(
                &self,
                tx: &mut Transaction<'static, $database>,
                consumer: &str,
                event: &str,
            ) -> bool {
                self.inbox().once(tx, consumer, event).await.unwrap()
            }

            async fn commit(&self, tx: Transaction<'static, $database>) -> Result<(), StoreError> {
                self.commit(tx).await
            }
        }

        #[async_trait]
        impl $crate::OperationTx for $tx {
            async fn emit(&mut self, message: Message) -> Result<MessageId, Error> {
                self.emit(message).await
            }

            async fn emit_all(&mut self, messages: Vec<Message>) -> Result<Vec<MessageId>, Error> {
                self.emit_all(messages).await
            }

            async fn complete(self, response: StoredResponse) -> Result<Completed, Error> {
                self.complete(response).await
            }

            async fn finish<O: Serialize + Send>(self, result: O) -> Result<O, Error> {
                self.finish(result).await
            }

            async fn rollback(self) -> Operation {
                self.rollback().await
            }
        }

        #[async_trait]
        impl $crate::Execute for $connection {
            async fn execute_with(
                &mut self,
                sql: &str,
                value: impl Into<Value> + Send,
            ) -> Result<(), sqlx::Error> {
                let query = sqlx::query(AssertSqlSafe(sql));
                let query = match value.into() {
                    Value::Number(number) => query.bind(number),
                    Value::Text(text) => query.bind(text),
                    Value::Bytes(bytes) => query.bind(bytes),
                };
                query.execute(self).await.map(drop)
            }
        }
    };
}

pub(crate) use forward;

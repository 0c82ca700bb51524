//! A repository and a bank that fail where a test has planned it.

use std::{
    fs,
    future::pending,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem::{
    BoxError,
    engine::data_layer::{DataLayer, DoneRow, WriteId, Written},
};
use tokio::sync::Barrier;

use super::{Bank, DataError, InvoiceHold, Refund, Refusal, Repository, Reservation};

pub(crate) const WAITS_FOR_KILL: &str = "waiting to be killed";

#[derive(Clone)]
pub(crate) enum Mishap {
    Error,
    Panic,
    /// A refusal of the repository, or a decline of the bank.
    Refusal,
    /// This much time passes on the shop's clock.
    Delay(Duration),
    /// The run meets the test at the barrier, and goes on when they meet there again.
    Stall(Arc<Barrier>),
    WaitForKill,
}

/// The mishaps that are still to come, each at a point such as `before reserve` or `after charge`.
#[derive(Default)]
pub(crate) struct Plan {
    mishaps: Mutex<Vec<(String, Mishap)>>,
    delay: Mutex<Duration>,
}

impl Plan {
    pub(crate) fn add(&self, point: &str, mishap: Mishap) {
        self.mishaps.lock().unwrap().push((point.to_owned(), mishap));
    }

    pub(crate) fn is_done(&self) -> bool {
        self.mishaps.lock().unwrap().is_empty()
    }

    pub(crate) fn delay(&self, by: Duration) {
        *self.delay.lock().unwrap() += by;
    }

    /// The shop's clock moves only by delays.
    pub(crate) fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + *self.delay.lock().unwrap()
    }

    async fn reach(&self, point: String) -> Result<(), DataError> {
        let mishap = self.mishaps.lock().unwrap().extract_if(.., |planned| planned.0 == point).next();
        let Some((_, mishap)) = mishap else { return Ok(()) };
        match mishap {
            Mishap::Error => return Err(DataError::Failed("planned by the test".into())),
            Mishap::Panic => panic!("planned by the test"),
            Mishap::Refusal => return Err(DataError::Refused(Refusal::SoldOut)),
            Mishap::Delay(by) => self.delay(by),
            Mishap::Stall(barrier) => {
                barrier.wait().await;
                barrier.wait().await;
            }
            Mishap::WaitForKill => {
                println!("{WAITS_FOR_KILL}");
                pending::<()>().await;
            }
        }
        Ok(())
    }

    async fn around<T, E: From<DataError>>(
        &self,
        name: &str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.reach(format!("before {name}")).await?;
        let result = call.await;
        self.reach(format!("after {name}")).await?;
        result
    }
}

pub(crate) struct FailingRepository(pub(super) Arc<dyn Repository>, pub(super) Arc<Plan>);

#[async_trait]
impl DataLayer for FailingRepository {
    type Error = DataError;
    type Refusal = Refusal;

    fn refusal(&self, error: DataError) -> Result<Refusal, BoxError> {
        self.0.refusal(error)
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        self.1.around("store_refusal", self.0.store_refusal(row)).await
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        self.1.around("recall", self.0.recall(id)).await
    }
}

macro_rules! failing {
    ($($method:ident($($value:ident: $type:ty),*) -> $result:ty;)*) => {
        #[async_trait]
        impl Repository for FailingRepository {
            $(async fn $method(&self, $($value: $type),*) -> Result<$result, DataError> {
                self.1.around(stringify!($method), self.0.$method($($value),*)).await
            })*
        }
    };
}

failing! {
    restock(id: WriteId, item: &str, units: u32) -> Written<i64>;
    reserve(id: WriteId, account: i64, deadline: SystemTime) -> Written<Reservation>;
    release(id: WriteId, held: &Reservation) -> Written<()>;
    book(id: WriteId, account: i64, held: &Reservation, charge: &str) -> Written<String>;
    reserve_refund(id: WriteId, refund: &Refund) -> Written<String>;
    release_refund(id: WriteId, refund: &Refund) -> Written<()>;
    book_refund(id: WriteId, refund: &Refund, refund_id: &str) -> Written<()>;
    reserve_invoice(id: WriteId, account: i64, invoice: &str, holder: &str, now: i64) -> Written<InvoiceHold>;
    release_invoice(id: WriteId, invoice: &str, attempt: i64) -> Written<()>;
    book_invoice(id: WriteId, invoice: &str, charge: &str) -> Written<()>;
    old_holds(before: i64) -> Vec<(String, i64)>;
    old_response(account: &str, keys: [&str; 2]) -> Option<(i32, String)>;
}

/// Its ledger is a file, which outlives a killed process. A line has a key, and the cents or `declined`.
pub(crate) struct FileBank {
    pub(crate) ledger: PathBuf,
    pub(crate) plan: Arc<Plan>,
}

impl FileBank {
    fn lines(&self) -> Vec<(String, String)> {
        let text = fs::read_to_string(&self.ledger).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        pairs.map(|(key, outcome)| (key.to_owned(), outcome.to_owned())).collect()
    }

    fn write(&self, lines: impl IntoIterator<Item = (String, String)>) {
        let lines: Vec<_> = lines.into_iter().map(|(key, outcome)| format!("{key} {outcome}\n")).collect();
        fs::write(&self.ledger, lines.concat()).unwrap();
    }

    /// Returns the cents of each charge. Those of a refund are negative.
    pub(crate) fn payments(&self) -> Vec<i64> {
        self.lines().into_iter().filter_map(|(_, outcome)| outcome.parse().ok()).collect()
    }

    /// Returns the id of the charge with this key, unless it was declined.
    pub(crate) fn find(&self, key: &str) -> Option<String> {
        let number = self.lines().iter().position(|line| line.0 == key && line.1 != "declined")?;
        Some(format!("py_{number}"))
    }

    pub(crate) fn forget_keys(&self) {
        self.write(self.lines().into_iter().map(|(_, outcome)| ("forgotten".to_owned(), outcome)));
    }

    async fn pay(&self, name: &str, key: String, cents: i64) -> Result<Option<String>, BoxError> {
        let outcome = match self.plan.reach(format!("before {name}")).await {
            Ok(()) => cents.to_string(),
            Err(DataError::Refused(_)) => "declined".to_owned(),
            Err(DataError::Failed(error)) => return Err(error),
        };
        let mut lines = self.lines();
        if !lines.iter().any(|line| line.0 == key) {
            lines.push((key.clone(), outcome));
            self.write(lines.clone());
        }
        let (number, (_, outcome)) = lines.into_iter().enumerate().find(|(_, line)| line.0 == key).unwrap();
        self.plan.reach(format!("after {name}")).await?;
        Ok((outcome != "declined").then(|| format!("py_{number}")))
    }
}

#[async_trait]
impl Bank for FileBank {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError> {
        self.pay("charge", key, cents).await
    }

    async fn refund(&self, key: String, _charge: &str, cents: u32) -> Result<Option<String>, BoxError> {
        self.pay("refund", key, -i64::from(cents)).await
    }
}

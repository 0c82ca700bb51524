//! How many operations have begun in each quarter of the last hours.

use std::{
    ops::Range,
    time::{Duration, SystemTime},
};

use idem_core::error::StoreError;
use tokio::time::Instant;

use crate::Desk;

const QUARTER: Duration = Duration::from_mins(15);
const QUARTERS: u32 = 48;
/// A claim may be committed this long after the time in its record.
const LATE: Duration = Duration::from_mins(1);
/// How long one page counts. The next one goes on, so a large table never makes a page slow.
const COUNTING: Duration = Duration::from_millis(200);

pub(crate) struct Quarter {
    pub(crate) span: Range<SystemTime>,
    /// `None` if it is not counted yet.
    pub(crate) begun: Option<u64>,
}

impl Desk {
    /// Returns the quarters of the last 12 hours, the oldest first.
    pub(crate) async fn activity(&self, now: SystemTime) -> Result<Vec<Quarter>, StoreError> {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let newest = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds - seconds % QUARTER.as_secs());
        self.counted().retain(|start, _| *start + QUARTER * QUARTERS > newest);
        let (started, mut has_advanced, mut quarters) = (Instant::now(), false, Vec::new());
        for start in (0..QUARTERS).map(|number| newest - QUARTER * number) {
            let (span, mut begun) = (start..start + QUARTER, self.counted().get(&start).copied());
            if begun.is_none() && (!has_advanced || started.elapsed() < COUNTING) {
                let count = *begun.insert(self.store.count_begun(span.clone()).await?);
                if span.end + LATE <= now {
                    self.counted().insert(start, count);
                    has_advanced = true;
                }
            }
            quarters.push(Quarter { span, begun });
        }
        quarters.reverse();
        Ok(quarters)
    }
}

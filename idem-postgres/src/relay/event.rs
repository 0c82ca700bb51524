//! Metrics and log lines of a relay. Topics are not labels, since there may be any number of them.

use metrics::{counter, gauge};
use tracing::{debug, error, warn};

use super::RelayReport;
use crate::{Depth, MessageId};

pub(super) fn batch(report: RelayReport) {
    counter!("idem_outbox_published_total").increment(report.published);
    counter!("idem_outbox_failed_total").increment(report.failed);
    counter!("idem_outbox_dead_total").increment(report.dead);
    counter!("idem_outbox_lost_total").increment(report.lost);
    if report.dead > 0 {
        error!(
            messages = report.dead,
            "messages became dead letters: see dead_letters, retry_dead_letters and discard_dead_letters"
        );
    }
    if report.lost > 0 {
        warn!(messages = report.lost, "another relay took messages over; they may be published twice");
    }
    debug!(claimed = report.claimed, published = report.published, "relayed");
}

pub(super) fn failed(id: MessageId, tries: u32, error: &str) {
    warn!(message = %id, tries, error, "publishing a message failed");
}

#[expect(clippy::cast_precision_loss, reason = "gauges of bounded counts")]
pub(crate) fn depth(depth: Depth) {
    gauge!("idem_outbox_waiting").set(depth.waiting as f64);
    gauge!("idem_outbox_dead").set(depth.dead as f64);
    gauge!("idem_outbox_oldest_seconds").set(depth.oldest.as_secs_f64());
}

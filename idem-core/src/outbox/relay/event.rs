//! Metrics and log lines of a relay. Topics are not labels, since there may be any number of them.

use std::collections::BTreeSet;

use metrics::{counter, gauge};
use tracing::{debug, error, warn};

use super::RelayReport;
use crate::{
    error::StoreError,
    outbox::{
        OutboxStore, Outgoing,
        queued::{is_job, job_name},
    },
};

/// Reports the results that the relay has written to the store. `tried` are the messages of those results,
/// and `dead` the ones that have become dead letters.
pub(super) fn recorded(report: RelayReport, tried: &[&Outgoing], dead: &[&Outgoing]) {
    counter!("idem_outbox_published_total").increment(report.published);
    counter!("idem_outbox_failed_total").increment(report.failed);
    counter!("idem_outbox_dead_total").increment(report.dead);
    counter!("idem_outbox_lost_total").increment(report.lost);
    if report.dead > 0 {
        error!(
            messages = report.dead,
            job = job_names(dead),
            "messages became dead letters: see dead_letters, retry_dead_letters and discard_dead_letters"
        );
    }
    if report.lost > 0 {
        warn!(
            messages = report.lost,
            job = job_names(tried),
            "another relay took messages over; they may be published twice"
        );
    }
    debug!(published = report.published, failed = report.failed, job = job_names(tried), "relayed");
}

/// Lists the names of the jobs among these messages. Returns `None` if all are events.
fn job_names(messages: &[&Outgoing]) -> Option<String> {
    let names: BTreeSet<_> = messages.iter().copied().filter_map(job_name).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

pub(super) fn pass_failed(error: &StoreError) {
    warn!(%error, "relaying failed; trying again after the pause");
}

/// Logs a failed publish or job, as a warning if `should_warn`, and otherwise at debug level.
pub(super) fn failed(message: &Outgoing, error: &str, should_warn: bool) {
    let id = message.id();
    let tries = message.tries() + 1;
    let what = if is_job(message) { "a queued job failed" } else { "publishing a message failed" };
    if should_warn {
        warn!(message_id = %id, tries, error, job = job_name(message), "{what}");
    } else {
        debug!(message_id = %id, tries, error, job = job_name(message), "{what}");
    }
}

pub(super) fn left_to_other_relays(message: &Outgoing, why: &str) {
    warn!(topic = message.topic(), job = job_name(message), "messages wait for another relay: {why}");
}

/// Sets the gauges of an outbox. A store calls this in its sweep, so that an alert sees late messages when no
/// relay runs. An error is logged.
#[expect(clippy::cast_precision_loss, reason = "gauges of bounded counts")]
pub async fn measure(store: &dyn OutboxStore) {
    match store.outbox_depth().await {
        Ok(depth) => {
            gauge!("idem_outbox_waiting").set(depth.waiting as f64);
            gauge!("idem_outbox_dead").set(depth.dead as f64);
            gauge!("idem_outbox_oldest_seconds").set(depth.oldest.as_secs_f64());
        }
        Err(error) => warn!(%error, "measuring the outbox failed; trying again later"),
    }
}

//! Writes a decision, but only about the version of an operation that a person has seen.

use std::time::Duration;

use idem_core::{
    Policy,
    admin::{Decided, LoggedDecision},
    error::StoreErrorKind,
};
use tokio::time::sleep;

use crate::{CaseFile, Desk, Refused, Ruling, refused::refused, text::sanitize};

/// How often a decision is sent while its outcome is unknown, and the first pause, which doubles.
const TRIES: u32 = 6;
const PAUSE: Duration = Duration::from_millis(200);

impl Desk {
    /// Returns the operation, unless it has changed since a person saw this version of it.
    ///
    /// # Errors
    /// As for [`find_one`](Self::find_one). `Decision` if it has changed.
    pub async fn as_seen(&self, operation: &str, version: &str) -> Result<CaseFile, Refused> {
        let case = self.find_one(operation).await?;
        if sanitize::bare(&sanitize::visible(version)) == case.version() {
            return Ok(case);
        }
        Err(moved(&case, self.last_decision(&case).await))
    }

    /// Writes a decision that was [signed](Ruling::signed). Sends it again while its outcome is unknown, which has no further effect.
    ///
    /// # Errors
    /// `Decision` if the record has changed since it was seen. `Unknown`: the decision may be written, so look again. `Store`.
    #[expect(clippy::disallowed_methods, reason = "the pause between two attempts")]
    pub async fn decide(&self, case: &CaseFile, ruling: &Ruling, decided: &Decided) -> Result<(), Refused> {
        let record = &case.record;
        // At least as long as the route keeps its keys.
        let retention = record.expires_at.duration_since(record.created_at).unwrap_or(Policy::RETENTION);
        // The first error after which the decision may be written. A later one would say that nothing was.
        let (mut tries, mut unknown) = (0, None);
        loop {
            let Err(error) = self.store.records().resolve(record, &ruling.decision, decided, retention).await
            else {
                return Ok(());
            };
            tries += 1;
            match error.kind() {
                StoreErrorKind::ClaimLost => {
                    let last = self.last_decision(case).await;
                    // After a lost reply, a request may have gone on behind this decision.
                    let is_this = last.as_ref().is_some_and(|it| it.decided == *decided && it.at >= case.now);
                    return match unknown {
                        Some(_) if is_this => Ok(()),
                        Some(error) => Err(Refused::Unknown(error)),
                        None => Err(moved(case, last)),
                    };
                }
                StoreErrorKind::Invalid => return refused(error.to_string()),
                StoreErrorKind::Unknown => unknown = unknown.or(Some(error)),
                StoreErrorKind::Unavailable if tries < TRIES => {}
                StoreErrorKind::TooLate | StoreErrorKind::Unavailable | StoreErrorKind::Corrupt | _ => {
                    return Err(unknown.map_or_else(|| error.into(), Refused::Unknown));
                }
            }
            if let Some(error) = unknown.take_if(|_| tries >= TRIES) {
                return Err(Refused::Unknown(error));
            }
            sleep(PAUSE * 2_u32.pow(tries)).await;
        }
    }

    /// The last decision about this operation, if there is one and it can be read.
    async fn last_decision(&self, case: &CaseFile) -> Option<LoggedDecision> {
        let decisions = self.decisions(case).await.unwrap_or_default();
        decisions.into_iter().rfind(|decision| !decision.decided.is_note())
    }
}

/// Says that a record has changed since it was seen, and by whose decision.
fn moved(case: &CaseFile, last: Option<LoggedDecision>) -> Refused {
    let by = last.map_or_else(String::new, |last| {
        format!(" The last decision is by {}: {}", last.decided.by(), last.decided.reason())
    });
    Refused::Decision(format!(
        "{} has changed since you saw it. Nothing was written now. Look at it again.{by}",
        case.name()
    ))
}

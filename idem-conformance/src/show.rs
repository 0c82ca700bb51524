//! Prints each call and each answer in one line. Ids are cut to four digits, which is enough to distinguish a few.

use idem_core::{
    StoredResponse,
    admin::Decision,
    store::{ClaimOutcome, Fence, Record, RepeatUntil, State},
};

use crate::step::{Reply, Step};

pub(crate) fn step(step: &Step) -> String {
    match step {
        Step::Claim(request) => format!("claim as {}", id(request.attempt.to_bytes())),
        Step::Look(_) => "look".to_owned(),
        Step::Renew(claim, lease) => format!("renew {} for {lease:?}", fence(claim.fence())),
        Step::Checkpoint(claim, point, repeat) => {
            format!("checkpoint {} of {}, repeat {repeat:?}", point.checkpoint(), fence(claim.fence()))
        }
        Step::Complete(claim, response, _) => {
            format!("complete {} with {}", fence(claim.fence()), text(response))
        }
        Step::Release(claim, _) => format!("release {}", fence(claim.fence())),
        Step::Resolve(seen, decision, _) => {
            let decision = match decision {
                Decision::Complete(response) => format!("complete with {}", text(response)),
                Decision::NotDone => "fail".to_owned(),
                Decision::Resume(point) => format!("resume with checkpoint {}", point.checkpoint()),
            };
            format!("resolve version {} of {}: {decision}", seen.version, fence(seen.fence()))
        }
        Step::Find(_) => "find".to_owned(),
        Step::Sweep(_) => "sweep".to_owned(),
    }
}

pub(crate) fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Claim(Ok(ClaimOutcome::Claimed(claim))) => {
            format!(
                "claimed {} ({:?}), checkpoint {}",
                fence(claim.fence()),
                claim.origin(),
                claim.checkpoint()
            )
        }
        Reply::Claim(Ok(ClaimOutcome::Completed(response)))
        | Reply::Looked(Ok(Some(ClaimOutcome::Completed(response)))) => {
            format!("completed with {}", text(response))
        }
        Reply::Claim(Ok(other)) | Reply::Looked(Ok(Some(other))) => format!("{other:?}"),
        Reply::Looked(Ok(None)) => "free to claim".to_owned(),
        Reply::Write(Ok(())) => "ok".to_owned(),
        Reply::Swept(Ok(count)) => format!("{count} swept"),
        Reply::Found(Ok(found)) => record(found.as_deref()),
        Reply::Claim(Err(kind))
        | Reply::Looked(Err(kind))
        | Reply::Write(Err(kind))
        | Reply::Swept(Err(kind))
        | Reply::Found(Err(kind)) => kind.name().to_owned(),
    }
}

pub(crate) fn record(record: Option<&Record>) -> String {
    let Some(record) = record else { return "no record".to_owned() };
    let answer = match &record.state {
        State::Completed { response, .. } => format!(" with {}", text(response)),
        State::InProgress | State::Failed { .. } => String::new(),
    };
    let repeat = match record.repeat_until {
        RepeatUntil::Always => "",
        RepeatUntil::At(_) => ", may be repeated until some time",
        RepeatUntil::Never => ", may not be repeated",
    };
    format!(
        "{}{answer}: {} by {}, version {}, checkpoint {}{repeat}",
        record.state.name(),
        fence(record.fence()),
        id(record.attempt.to_bytes()),
        record.version,
        record.checkpoint,
    )
}

fn fence(fence: Fence) -> String {
    format!("{}#{}", id(fence.operation.to_bytes()), fence.token)
}

fn id(bytes: [u8; 16]) -> String {
    // Shows the last bytes, because placeholder ids differ only there.
    format!("{:02x}{:02x}", bytes[14], bytes[15])
}

/// Callers write a mark of their own into their answers, so the mark shows the author.
fn text(response: &StoredResponse) -> String {
    format!("\"{:.40}\"", response.body().escape_ascii().to_string())
}

//! The dead letters of the outbox.

use idem_console::Desk;

use crate::{
    Output,
    arguments::{Action, Which},
    confirm,
    look::{counted, json_lines},
    table::table,
};

pub(crate) async fn run(desk: &Desk, action: Option<Action>, which: &Which, json: bool) -> Output {
    let groups = desk.letters(which.topic.as_deref(), &which.error).await?;
    let Some(action) = action else {
        if json {
            return json_lines(&groups);
        }
        if groups.is_empty() {
            return Ok(("No dead letters.\n".to_owned(), 0));
        }
        let rows = groups.into_iter().map(|group| {
            let oldest = group.oldest();
            [group.ids.len().to_string(), group.topic, group.error, oldest]
        });
        return Ok((table(["COUNT", "TOPIC", "ERROR", "OLDEST"], rows), 0));
    };
    let ids = groups.into_iter().flat_map(|group| group.ids).take(which.limit.unwrap_or(usize::MAX));
    let ids: Vec<_> = ids.collect();
    let (verb, done) = match action {
        Action::Retry => ("Send again", "will be sent again"),
        Action::Discard => ("Delete for good", "deleted"),
    };
    let place = desk.place().await?;
    let question = format!("{place}: {verb} {}?", counted(ids.len() as u64, "dead letter", "dead letters"));
    if ids.is_empty() || which.ask.dry_run {
        let matching = counted(ids.len() as u64, "dead letter matches", "dead letters match");
        return Ok((format!("{place}: {matching}. Nothing was written.\n"), 0));
    }
    if !confirm(&question, which.ask.yes)? {
        return Ok(("Nothing was written.\n".to_owned(), 3));
    }
    let changed = match action {
        Action::Retry => desk.retry(&ids).await?,
        Action::Discard => desk.discard(&ids).await?,
    };
    Ok((format!("{} {done}.\n", counted(changed, "message", "messages")), 0))
}

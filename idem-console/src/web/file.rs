//! Decisions from a file. The file travels with the form, so that no process of the console has to remember it.

use std::collections::BTreeSet;

use askama::Template;
use axum::{
    Extension,
    body::Bytes,
    extract::{Multipart, multipart::MultipartError},
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};

use super::{
    Frame,
    doubts::Preview,
    page::{Fields, OrPage as _, Page, Unread, field, page, status_and_title},
};
use crate::{
    Refused,
    decisions::problem::Problem,
    files::{
        reconcile::{Meaning, Plan, Reading, export},
        sheet::{Encoding, Sheet},
    },
};

/// How many effects the page offers. Their names may come from requests.
const EFFECTS: usize = 100;

#[derive(Template)]
#[template(path = "file.html")]
struct FilePage {
    frame: Frame,
    text: String,
    plan: Plan,
    reading: Reading,
    /// The numbers of calls that are made again, and that happened.
    decided: (usize, usize),
    preview: Preview,
    /// The title of the page, if the file cannot be read with these choices.
    refusal: Option<&'static str>,
}

impl FilePage {
    /// Whether the folded controls are open: one of them is set, or a column has yet to be chosen.
    fn shows_choices(&self) -> bool {
        let is_set =
            self.reading.effect.is_some() || self.reading.any_shape || self.preview.proposals.is_empty();
        is_set || self.plan.status.is_none() || self.plan.statuses.is_empty()
    }

    /// The labels of the effects to choose from. The chosen one stays, even if it is no longer in doubt.
    fn effects(&self) -> BTreeSet<String> {
        // The calls of a batch have names such as `payout ann`.
        let start = |label: &String| Some(format!("{} *", label.split_once(' ')?.0));
        let mut seen = BTreeSet::new();
        let batches = self.plan.effects.iter().filter_map(start).filter(|it| !seen.insert(it.clone()));
        let batches: BTreeSet<_> = batches.filter(|it| !it.starts_with('"')).collect();
        let single = self.plan.effects.iter().take(EFFECTS).chain(&self.reading.effect).cloned();
        single.chain(batches.into_iter().take(EFFECTS)).collect()
    }
}

/// The page fills no result in, since that of a paid charge would also stand beside the declines.
fn result_of(meaning: &Meaning) -> &str {
    if let Meaning::Happened(result) = meaning { result } else { "" }
}

pub(super) async fn download(frame: Extension<Frame>) -> Page {
    let (cases, _) = frame.desk.waiting(|it| it.in_doubt, usize::MAX).await.or_page(&frame)?;
    let file = export(&cases).map_err(|error| Refused::Decision(error.to_string())).or_page(&frame)?;
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"in-doubt.csv\""),
    ];
    Ok((headers, file).into_response())
}

/// Returns the file and the other fields.
async fn read(mut form: Multipart) -> Result<(Bytes, Fields), Refused> {
    let (mut file, mut fields) = (None, Fields::new());
    let reading = async {
        while let Some(part) = form.next_field().await? {
            match part.name().unwrap_or_default().to_owned() {
                name if name == "file" => file = Some(part.bytes().await?),
                name => fields.push((name, part.text().await?)),
            }
        }
        Ok(())
    };
    reading.await.map_err(|error: MultipartError| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => Sheet::too_large(),
        _ => Refused::Decision("the file has not arrived whole: send it again".to_owned()),
    })?;
    Ok((file.unwrap_or_default(), fields))
}

fn unread(frame: Frame, refused: &Refused) -> Response {
    let (status, title) = status_and_title(refused);
    (status, page(&Unread { frame, title, text: refused.to_string() })).into_response()
}

pub(super) async fn preview(Extension(frame): Extension<Frame>, form: Multipart) -> Page {
    frame.may_decide()?;
    let (file, mut fields) = read(form).await.or_page(&frame)?;
    // Only the upload has one. The preview sends the decoded text.
    let encoding = field(&fields, "encoding").map(str::parse::<Encoding>).transpose().or_page(&frame)?;
    fields.retain(|(name, _)| name != "encoding");
    let get = |name: &str| field(&fields, name).map(ToOwned::to_owned);
    // The statuses are numbered, because a browser changes the quotes in the name of a field.
    let meaning = |number: usize| {
        let meaning = match field(&fields, &format!("means {number}"))? {
            "happened" => Meaning::Happened(get(&format!("result {number}"))?),
            "not done" => Meaning::NotDone,
            "ignored" => Meaning::Ignored,
            _ => Meaning::Unknown,
        };
        Some((get(&format!("status {number}"))?, meaning))
    };
    let reading = Reading {
        key: get("key column").filter(|name| !name.is_empty()),
        status: get("status column"),
        meanings: (0..).map_while(meaning).collect(),
        filter: get("filter column").filter(|name| !name.is_empty()).zip(get("filter value")),
        effect: get("effect").filter(|label| !label.is_empty()),
        is_of_one_kind: get("all rows").is_some(),
        needs_each_meaning: false,
        any_shape: get("any shape").is_some(),
        blocked: false,
    };
    let sheet = match Sheet::read(&file, encoding.unwrap_or_default(), &reading.names()) {
        Ok(sheet) => sheet,
        Err(refused) => return Ok(unread(frame, &refused)),
    };
    let (mut plan, status, refusal) = match frame.desk.reconcile(&sheet, &reading, |_| {}).await {
        Ok(plan) => (plan, StatusCode::OK, None),
        // A file that has just been uploaded has no choices to keep.
        Err(refused) if fields.is_empty() => return Ok(unread(frame, &refused)),
        Err(refused) => {
            let mut plan = Plan::of_choices(&sheet, &reading).or_page(&frame)?;
            plan.warnings.push(refused.to_string());
            let (status, title) = status_and_title(&refused);
            (plan, status, Some(title))
        }
    };
    if reading.filter.is_none() && get("filter value").is_some_and(|value| !value.trim().is_empty()) {
        plan.warnings.push("The filter has a value but no column, so all rows are read".to_owned());
    }
    let decided = plan.decided_calls();
    let proposals = std::mem::take(&mut plan.proposals);
    let problems = Problem::merged(&plan.problems);
    let preview = Preview { proposals, problems, why: String::new() };
    let page = page(&FilePage { frame, text: sheet.text, plan, reading, decided, preview, refusal });
    Ok(if page.status().is_success() { (status, page).into_response() } else { page })
}

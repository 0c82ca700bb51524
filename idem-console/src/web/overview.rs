//! The first page: what needs a person, the counts, the chart and the outbox.

use std::time::{Duration, SystemTime};

use askama::Template;
use axum::{Extension, extract::Query};
use idem_core::admin::Counts;

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, number, page, query, when},
};
use crate::{
    Backlog, Listed, Refused, activity::Quarter, desk::STUCK, jobs::JobCounts, store::optional, utc,
};

/// Among how many of the newest records the ended ones are counted. More would read too much for each refresh.
const NEWEST: u32 = 10_000;

#[derive(Template)]
#[template(path = "overview.html")]
struct OverviewPage {
    frame: Frame,
    backlog: Backlog,
    /// The two parts of the backlog's blocked operations.
    stopped: Vec<Listed>,
    blocked: Vec<Listed>,
    counts: Option<Counts>,
    chart: Option<Chart>,
    /// The number of scheduled jobs, and whether there may be more.
    scheduled: Option<(usize, bool)>,
    /// Whether more operations may wait than the backlog has.
    is_partial: bool,
    now: String,
    is_live: bool,
}

struct Chart {
    bars: Vec<Bar>,
    /// Five times of day, from the first quarter to the end of the last.
    axis: Vec<String>,
    total: u64,
    peak: u64,
    is_partial: bool,
}

struct Bar {
    /// In hundredths of the peak.
    height: u64,
    /// Whether the lease of an operation that needs a person ended in this quarter.
    has_trouble: bool,
    title: String,
    query: String,
}

pub(super) async fn overview(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let figures = async {
        let (_, now) = frame.desk.store.place().await?;
        let counts = optional(frame.desk.store.count_states(NEWEST).await)?;
        Ok::<_, Refused>((now, counts, optional(frame.desk.activity(now).await)?))
    };
    let (backlog, (now, counts, quarters)) =
        tokio::try_join!(frame.desk.backlog(), figures).or_page(&frame)?;
    let chart = quarters.map(|quarters| Chart::of(&quarters, &backlog, now));
    let scheduled = JobCounts::scheduled(&frame.desk).await;
    let is_partial =
        backlog.in_doubt.len() + backlog.blocked.len() + backlog.abandoned.len() >= STUCK as usize;
    let is_live = field(&fields, "paused").is_none();
    let (stopped, blocked) = backlog.blocked.iter().cloned().partition(|it| it.stopped);
    Ok(page(&OverviewPage {
        frame,
        backlog,
        stopped,
        blocked,
        counts,
        chart,
        scheduled,
        is_partial,
        now: when(&utc(&now)),
        is_live,
    }))
}

fn time_of_day(time: SystemTime) -> String {
    utc(&time).get(11..16).unwrap_or_default().to_owned()
}

impl Chart {
    fn of(quarters: &[Quarter], backlog: &Backlog, now: SystemTime) -> Self {
        let counts = || quarters.iter().filter_map(|quarter| quarter.begun);
        let peak = counts().max().unwrap_or(0);
        let urgent = backlog.in_doubt.iter().chain(&backlog.blocked);
        let trouble: Vec<_> = urgent.map(|it| now - Duration::from_secs(it.waiting.for_seconds)).collect();
        let bar = |Quarter { span, begun }: &Quarter| {
            let count =
                begun.map_or("not counted yet".to_owned(), |count| format!("{} began", number(&count)));
            Bar {
                height: (100 * begun.unwrap_or(0)).div_ceil(peak.max(1)),
                has_trouble: trouble.iter().any(|since| span.contains(since)),
                title: format!("{} to {}: {count}", time_of_day(span.start), time_of_day(span.end)),
                query: query([("since", &*when(&utc(&span.start))), ("until", &when(&utc(&span.end)))]),
            }
        };
        let starts = quarters.iter().step_by(quarters.len().div_ceil(4).max(1)).map(|it| it.span.start);
        Self {
            bars: quarters.iter().map(bar).collect(),
            axis: starts.chain(quarters.last().map(|it| it.span.end)).map(time_of_day).collect(),
            total: counts().sum(),
            peak,
            is_partial: counts().count() < quarters.len(),
        }
    }
}

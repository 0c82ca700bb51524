//! The first page: the incidents, the chart, and what else waits.

use std::time::SystemTime;

use askama::Template;
use axum::{Extension, extract::Query};

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, page, query},
    shown::{number, when},
};
use crate::{
    Refused,
    desk::store::optional,
    incidents::{Incident, Incidents, Trouble},
    lists::activity::Quarter,
    text::format::clipped,
    utc,
};

#[derive(Template)]
#[template(path = "overview.html")]
struct OverviewPage {
    frame: Frame,
    incidents: Incidents,
    running: Option<u64>,
    chart: Option<Chart>,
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
        // A store counts all running operations, however few of the ended ones it looks at.
        let counts = optional(frame.desk.store.count_states(1).await)?;
        Ok::<_, Refused>((counts.map(|it| it.running), optional(frame.desk.activity(now).await)?))
    };
    let (incidents, (running, quarters)) =
        tokio::try_join!(Incidents::of(&frame.desk), figures).or_page(&frame)?;
    let chart = quarters.map(|quarters| Chart::of(&quarters, &incidents.last_runs));
    let is_live = field(&fields, "paused").is_none();
    Ok(page(&OverviewPage { frame, incidents, running, chart, is_live }))
}

impl OverviewPage {
    fn heading(&self, state: Trouble, incidents: &[Incident]) -> String {
        self.incidents.heading(state, incidents, number)
    }
}

/// Returns the address of all work in a state, below the console. Events have no list.
pub(super) const fn list_of(state: Trouble) -> Option<&'static str> {
    match state {
        Trouble::InDoubt => Some("doubts"),
        Trouble::Stopped => Some("operations?state=stopped"),
        Trouble::Blocked => Some("operations?state=blocked"),
        Trouble::Dead => Some("letters"),
        Trouble::Abandoned => Some("operations?state=abandoned"),
        Trouble::FailingJob => Some("jobs?state=failing"),
        Trouble::FailingEvent => None,
    }
}

/// Returns the address of the work of one incident. The pages of messages show the causes themselves.
fn link_of(incident: &Incident) -> Option<String> {
    let page = if incident.state == Trouble::InDoubt { "doubts" } else { "operations" };
    if incident.operations.is_empty() {
        list_of(incident.state).map(ToOwned::to_owned)
    } else {
        Some(format!("{page}?incident={}", incident.id))
    }
}

fn time_of_day(time: SystemTime) -> String {
    utc(&time).get(11..16).unwrap_or_default().to_owned()
}

impl Chart {
    fn of(quarters: &[Quarter], trouble: &[SystemTime]) -> Self {
        let counts = || quarters.iter().filter_map(|quarter| quarter.begun);
        let peak = counts().max().unwrap_or(0);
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

/// Returns the start of the cause, if another card has the same subject and would look like this one.
fn distinction(incident: &Incident, all: &[Incident]) -> Option<String> {
    const SHOWN: usize = 48;
    let mut alike = all.iter().filter(|it| it.subject == incident.subject && !it.is_rest());
    (!incident.is_rest() && alike.nth(1).is_some()).then(|| clipped(&incident.cause(), SHOWN))
}

//! Draws jobs, causes and filters, and compares each action of the command with a plain model.

use std::collections::BTreeMap;

use fastrand::Rng;
use idem_test_kit::name_of;

use super::*;

const JOBS: [&str; 2] = ["payout", "ship order"];
const STATES: [&str; 4] = ["scheduled", "waiting", "failing", "dead"];
/// Each cause, and how its group prints it.
const CAUSES: [(&str, &str); 4] = [
    ("status 402", "status #"),
    ("status 503", "status #"),
    ("bad key 7", "bad key #"),
    ("no route", "no route"),
];

#[derive(Clone, Debug)]
struct Queued {
    id: uuid::Uuid,
    job: &'static str,
    key: String,
    name: String,
    state: &'static str,
    cause: Option<(&'static str, &'static str)>,
    time: SystemTime,
}

#[derive(Debug, Default)]
struct Action {
    verb: &'static str,
    key: Option<String>,
    job: Option<&'static str>,
    state: Option<&'static str>,
    error: Option<String>,
    due_before: Option<SystemTime>,
}

fn one_of<T: Clone>(random: &mut Rng, all: &[T]) -> T {
    all[random.usize(..all.len())].clone()
}

impl Queued {
    fn draw(random: &mut Rng, shop: &Shop, job: &'static str, key: String, now: SystemTime) -> Self {
        let state = one_of(random, &STATES);
        let days = DAY * random.u32(1..5);
        Self {
            id: uuid::Uuid::from_u128(random.u128(..)),
            job,
            name: shop.name(job, &key),
            key,
            state,
            cause: matches!(state, "failing" | "dead").then(|| one_of(random, &CAUSES)),
            time: if state == "scheduled" { now + days } else { now - days },
        }
    }

    fn row(&self, shop: &Shop, now: SystemTime) -> Row {
        let message = name_of(&shop.job(self.job)).message(&self.key, String::new()).expect("a message");
        let mut row = StoredMessage::default();
        row.id = self.id;
        message.topic().clone_into(&mut row.topic);
        message.content_type().clone_into(&mut row.content_type);
        row.headers = message.encode_headers();
        row.payload = message.payload().clone();
        row.created_at = self.time;
        row.due_at = self.time;
        row.dead_at = (self.state == "dead").then_some(now);
        if let Some((cause, _)) = self.cause {
            row.tries = 3;
            row.due_at = now + Duration::from_mins(5);
            row.error =
                Some(format!("{}: the job is not done; run it again with the same key: {cause}", self.name));
        }
        Row::Message(row.into())
    }
}

impl Action {
    /// Draws filters that are near one job, so that most of them select something.
    fn draw(random: &mut Rng, near: &Queued) -> Self {
        let verb = one_of(random, &["retry", "cancel", "discard"]);
        if random.u8(..4) == 0 {
            let key = Some(near.key.clone());
            return Self { verb, key, job: random.bool().then_some(near.job), ..Self::default() };
        }
        let errors = ["402", "status #", "#", "key", "again", "0", &near.name, &near.name[2..5]];
        Self {
            verb,
            key: None,
            job: Some(near.job),
            state: (random.u8(..5) > 0).then_some(near.state),
            error: (near.cause.is_some() && random.u8(..4) > 0).then(|| one_of(random, &errors).to_owned()),
            due_before: random.bool().then(|| near.time + DAY * random.u32(..2)),
        }
    }

    fn arguments(&self) -> Vec<String> {
        let filters = [
            self.key.clone(),
            self.job.map(|job| format!("--name={job}")),
            self.state.map(|state| format!("--state={state}")),
            self.error.as_ref().map(|error| format!("--error={error}")),
            self.due_before.map(|time| format!("--due-before={}", utc(&time))),
        ];
        ["jobs", self.verb, "--yes"]
            .map(String::from)
            .into_iter()
            .chain(filters.into_iter().flatten())
            .collect()
    }

    fn selects(&self, queued: &Queued) -> bool {
        let has_error = |text: &String| {
            queued.cause.is_some_and(|(cause, grouped)| {
                cause.contains(text) || grouped.contains(text) || queued.name == *text
            })
        };
        self.key.as_ref().is_none_or(|key| *key == queued.key)
            && self.job.is_none_or(|job| job == queued.job)
            && self.state.is_none_or(|state| state == queued.state)
            && self.error.as_ref().is_none_or(has_error)
            && self.due_before.is_none_or(|time| queued.time < time)
    }

    /// Returns the queue as the action has to leave it.
    fn apply(&self, queue: Vec<Queued>) -> Vec<Queued> {
        let is_refused = match self.key {
            Some(_) => queue.iter().filter(|queued| self.selects(queued)).count() > 1,
            None => self.state.is_none() && self.verb != "retry",
        };
        let after = |queued: Queued| match (self.verb, queued.state) {
            _ if is_refused || !self.selects(&queued) => Some(queued),
            ("cancel", _) | ("discard", "dead") => None,
            ("retry", "failing" | "dead") => Some(Queued { state: "waiting", cause: None, ..queued }),
            _ => Some(queued),
        };
        queue.into_iter().filter_map(after).collect()
    }
}

#[tokio::test]
async fn each_action_changes_exactly_the_jobs_that_a_plain_model_selects() {
    let now = humantime::parse_rfc3339(&utc(&SystemTime::now())).expect("a whole second");
    for seed in 0..8 {
        let random = &mut Rng::with_seed(seed);
        let incident = Incident::on_sqlite().await;
        let shop = Shop::of(&incident).await;
        // Half of the keys of each job belong to the other job too.
        let keys = (0..20).flat_map(|key| [(JOBS[0], key), (JOBS[1], key + 10)]);
        let mut queue: Vec<_> =
            keys.map(|(job, key)| Queued::draw(random, &shop, job, format!("order-{key}"), now)).collect();
        let rows: Vec<_> = queue.iter().map(|queued| queued.row(&shop, now)).collect();
        incident.store.import_rows(&rows).await.expect("messages");

        for _ in 0..12 {
            let near = one_of(random, &queue);
            let action = Action::draw(random, &near);
            let said =
                incident.idem(&action.arguments().iter().map(String::as_str).collect::<Vec<_>>()).await;
            queue = action.apply(queue);

            let listed = incident.json(&["jobs"]).await;
            let jobs = listed["jobs"].as_array().expect("jobs").iter();
            let actual: BTreeMap<_, _> =
                jobs.map(|job| (job["name"].as_str(), job["state"].as_str())).collect();
            let expected: BTreeMap<_, _> = queue.iter().map(|it| (Some(&*it.name), Some(it.state))).collect();
            assert_eq!(actual, expected, "seed {seed}: {action:?}: {said:?}");
        }
    }
}

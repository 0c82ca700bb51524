//! Fills the outbox with a backlog of events, and with jobs in each state.

use std::time::Duration;

use idem::{
    JobName,
    admin::{
        Search,
        copy::{Row, StoredMessage},
    },
};
use uuid::Uuid;

const DAY: Duration = Duration::from_hours(24);
const AT_ONCE: u32 = 1000;

/// Of ten messages, two are events, and the jobs of the others are due, failing, dead or scheduled.
pub(crate) async fn fill(store: &impl Search, messages: u32) {
    let (_, now) = store.place().await.expect("the time");
    let jobs = ["payout", "receipt", "renewal"].map(JobName::new);
    let message = |(number, job): (u32, &JobName<u32>)| {
        let message = job.message(number, number).expect("a message");
        let mut it = StoredMessage::default();
        it.id = Uuid::new_v4();
        it.position = number.into();
        message.topic().clone_into(&mut it.topic);
        (if number % 10 < 2 { "text/plain" } else { message.content_type() })
            .clone_into(&mut it.content_type);
        it.headers = message.encode_headers();
        it.payload = message.payload().clone();
        let offset = DAY * number / messages;
        it.created_at = if number % 10 >= 6 { now + DAY + offset } else { now - DAY + offset };
        it.due_at =
            if number % 10 == 4 { now + Duration::from_mins(30) + offset / 100 } else { it.created_at };
        it.dead_at = (number % 10 == 5).then_some(it.created_at);
        if matches!(number % 10, 4 | 5) {
            it.tries = 5;
            it.error = Some(format!("{number:08x}: the bank returned 429"));
        }
        Row::Message(it.into())
    };
    for first in (0..messages).step_by(AT_ONCE as usize) {
        let rows: Vec<_> = (first..first + AT_ONCE).zip(jobs.iter().cycle()).map(message).collect();
        store.import_rows(&rows).await.expect("messages");
    }
}

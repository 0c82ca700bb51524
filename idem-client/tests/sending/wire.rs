//! A simulated wire, which gives the planned answers and remembers the requests.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use idem_client::{FreshConnection, SendError, Sender, retry::Failed};
use tokio::time::{Instant, sleep};

/// The mark of an answer that ended an operation.
pub(crate) const DONE: &[(&str, &str)] = &[("idempotent-replayed", "false")];

#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Answer(u16, &'static [(&'static str, &'static str)], &'static str),
    Fails(Failed),
    /// The request is carried out, and the answer takes so long.
    After(Duration, u16),
    /// A proxy answers after this time.
    Late(Duration, u16),
}

#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) request: Request<Bytes>,
    pub(crate) at: Instant,
    pub(crate) is_fresh: bool,
}

/// Answers 201 when no reply is planned.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wire(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    replies: VecDeque<Reply>,
    calls: Vec<Call>,
    under_way: usize,
    most_at_once: usize,
}

impl Wire {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    pub(crate) fn will(&self, replies: impl IntoIterator<Item = Reply>) {
        self.state().replies.extend(replies);
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        self.state().calls.clone()
    }

    pub(crate) fn most_at_once(&self) -> usize {
        self.state().most_at_once
    }

    /// The different keys in the requests, as they were written.
    pub(crate) fn keys(&self) -> BTreeSet<String> {
        let key = |call: &Call| call.request.headers()["idempotency-key"].to_str().expect("text").to_owned();
        self.state().calls.iter().map(key).collect()
    }

    /// The pauses between the attempts.
    pub(crate) fn pauses(&self) -> Vec<Duration> {
        self.state().calls.windows(2).map(|pair| pair[1].at - pair[0].at).collect()
    }
}

/// A call whose caller is still connected.
struct UnderWay(Wire);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.state().under_way -= 1;
    }
}

#[async_trait]
impl Sender for Wire {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let reply = {
            let mut state = self.state();
            let is_fresh = request.extensions().get::<FreshConnection>().is_some();
            state.calls.push(Call { request, at: Instant::now(), is_fresh });
            state.under_way += 1;
            state.most_at_once = state.most_at_once.max(state.under_way);
            state.replies.pop_front().unwrap_or(Reply::Answer(201, DONE, "charged"))
        };
        let _under_way = UnderWay(self.clone());
        let (status, headers, body) = match reply {
            Reply::Answer(status, headers, body) => (status, headers, body),
            Reply::Fails(failed) => return Err(SendError::new(failed, "as it was told")),
            Reply::Late(pause, status) => {
                sleep(pause).await;
                (status, &[][..], "")
            }
            Reply::After(pause, status) => {
                sleep(pause).await;
                (status, DONE, "charged")
            }
        };
        let mut answer = Response::new(body.into());
        *answer.status_mut() = status.try_into().expect("a status");
        answer.headers_mut().insert("content-type", "application/problem+json".parse().expect("a value"));
        for (name, value) in headers {
            answer.headers_mut().insert(*name, value.parse().expect("a value"));
        }
        Ok(answer)
    }
}

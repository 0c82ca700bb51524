//! The connection to Redis. No request waits for a connection while Redis is unavailable.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use idem_core::store::AttemptId;
use redis::{ErrorKind, RedisError, RedisResult, ServerErrorKind};
use tokio::time::{Instant, timeout};

use crate::{
    breaker::{Admission, Breaker, PAUSE},
    event, script,
    server::{Connection, NO_TLS, Server},
};

pub(crate) struct Link {
    server: Server,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    breaker: Breaker,
    connection: Option<Connection>,
    /// The number of this connection, from 1. Reports of older connections are ignored.
    number: u64,
    /// Whether a warning has said that Redis is unavailable. One warning is enough.
    warned: bool,
}

impl Link {
    pub(crate) fn new(server: Server) -> Self {
        Self { server, state: Mutex::default() }
    }

    /// Makes a call if Redis is available, and waits for its answer no longer than `call_timeout`.
    pub(crate) async fn call<T, F>(
        self: &Arc<Self>,
        prefix: &str,
        call_timeout: Duration,
        call: impl FnOnce(Connection) -> F + Send,
    ) -> Option<T>
    where
        F: Future<Output = RedisResult<T>> + Send,
    {
        let Some((connection, number)) = self.connection(prefix, call_timeout) else {
            event::skipped();
            return None;
        };
        let answer = timeout(call_timeout, call(connection)).await;
        let mut state = self.state();
        if state.number != number {
            return answer.ok()?.ok();
        }
        let (gone, why) = match answer {
            Ok(Ok(answer)) => {
                state.breaker.answered();
                return Some(answer);
            }
            Ok(Err(error)) => (self.server.is_one() && is_gone(&error), reason(&error)),
            Err(_) => (false, "no answer in time"),
        };
        event::failed(why);
        if state.breaker.failed(gone) {
            state.connection = None;
            state.warned = true;
            event::opened(why);
        }
        None
    }

    /// Connects now, even if another task does so too. A Redis that cannot answer within `call_timeout` counts as unavailable.
    pub(crate) async fn connect(&self, prefix: &str, call_timeout: Duration) -> RedisResult<()> {
        let probe = script::probe();
        let attempt = async {
            let mut connection = self.server.connect(PAUSE).await?;
            loop {
                // A random name, so that one lost node of a cluster does not fail every check.
                let name = format!("{prefix}:probe:{}", AttemptId::random());
                // A first hint is written without a script, and Redis 6.2 has stricter rules for that.
                let set = redis::cmd("SET").arg((&name, 0, "NX", "PX", 1000)).clone();
                let Ok(written) = timeout(call_timeout, connection.query::<()>(&set)).await else {
                    continue;
                };
                written?;
                if let Ok(answer) = timeout(call_timeout, probe.run(&mut connection, &name, 0)).await {
                    return answer.map(|()| connection);
                }
            }
        };
        let late = || RedisError::from((ErrorKind::Io, "no answer in time"));
        let connection = timeout(PAUSE, attempt).await.unwrap_or_else(|_| Err(late()))?;
        let mut state = self.state();
        state.connection = Some(connection);
        state.number += 1;
        state.warned = false;
        state.breaker.close();
        event::closed();
        Ok(())
    }

    fn connection(self: &Arc<Self>, prefix: &str, call_timeout: Duration) -> Option<(Connection, u64)> {
        let mut state = self.state();
        match state.breaker.admit(Instant::now()) {
            Admission::Allow => state.connection.clone().map(|connection| (connection, state.number)),
            Admission::Skip => None,
            Admission::Probe => {
                let (link, prefix) = (Arc::clone(self), prefix.to_owned());
                #[expect(clippy::disallowed_methods, reason = "the breaker allows one check at a time")]
                tokio::spawn(async move {
                    if let Err(error) = link.connect(&prefix, call_timeout).await
                        && !mem::replace(&mut link.state().warned, true)
                    {
                        event::opened(reason(&error));
                    }
                });
                None
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a new connection is needed: this one is broken, or its server is no longer the primary.
fn is_gone(error: &RedisError) -> bool {
    error.is_unrecoverable_error() || error.kind() == ErrorKind::Server(ServerErrorKind::ReadOnly)
}

/// Returns fixed texts, because the error's own text may repeat what was sent.
#[expect(clippy::wildcard_enum_match_arm, reason = "the library's lists of kinds are open")]
fn reason(error: &RedisError) -> &'static str {
    match error.kind() {
        ErrorKind::Server(ServerErrorKind::BusyLoading) => "Redis is loading its data",
        ErrorKind::Server(ServerErrorKind::ReadOnly) => "the server is a replica",
        ErrorKind::Server(ServerErrorKind::ClusterDown | ServerErrorKind::MasterDown) => {
            "the cluster is down"
        }
        ErrorKind::Server(_) | ErrorKind::Extension => {
            refusal(&format!("{} {error}", error.code().unwrap_or_default()))
        }
        ErrorKind::InvalidClientConfig if error.to_string().contains(NO_TLS) => NO_TLS,
        ErrorKind::UnexpectedReturnType | ErrorKind::Parse => "Redis sent an unexpected answer",
        ErrorKind::AuthenticationFailed => "Redis refused the login",
        _ if error.is_timeout() => "no answer in time",
        _ => "no connection",
    }
}

/// Searches the text, because some versions give every error inside a script the code `ERR`.
fn refusal(text: &str) -> &'static str {
    const NO_RIGHT: &str = "NOPERM: the user's ACL lacks the prefix of the hints, or a command";
    let known = [
        ("NOPERM", NO_RIGHT),
        ("ACL failure", NO_RIGHT),
        ("user executing the script", NO_RIGHT),
        ("NOAUTH", "NOAUTH: Redis needs a password"),
        ("OOM ", "OOM: Redis has reached maxmemory"),
        ("READONLY", "the server is a replica"),
        ("MISCONF", "MISCONF: Redis cannot save its data, and refuses writes"),
        ("NOREPLICAS", "NOREPLICAS: Redis has too few replicas for a write"),
        ("MOVED", "MOVED: the server is a node of a cluster; use Hints::cluster"),
    ];
    known.iter().find(|(word, _)| text.contains(word)).map_or("Redis answered with an error", |(_, why)| why)
}

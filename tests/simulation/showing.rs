//! The response of a resumable route. Sites with forms show an error or a refusal by a status of their own.

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use fastrand::Rng;
use idem::{Error, Operation, Problem, Reply, error::ErrorKind};

use crate::{
    database::on_either,
    facts::Key,
    features::Feature as F,
    handler::{App, Failed, Order},
    judge::{Symptom, may_take_another_path},
};

/// The body of such a response.
pub(crate) const SHOWN: &str = "shown";

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Showing {
    status: StatusCode,
    /// It passes the response to `complete`, instead of returning it.
    completes: bool,
    /// It looks into the wallet before its program, and not afterwards.
    refuses_first: bool,
}

impl Showing {
    pub(crate) fn draw(random: &mut Rng) -> Self {
        let statuses =
            [StatusCode::CONFLICT, StatusCode::SEE_OTHER, StatusCode::OK, StatusCode::TOO_MANY_REQUESTS];
        Self {
            status: random.choice(statuses).unwrap(),
            completes: random.bool(),
            refuses_first: random.bool(),
        }
    }

    /// Whether `complete` rejects each of its responses.
    pub(crate) fn is_rejected(self) -> bool {
        self.completes && self.status == StatusCode::TOO_MANY_REQUESTS
    }

    /// A 429 that is returned asks for a retry.
    fn is_meant_to_be_final(self) -> bool {
        self.completes || self.status != StatusCode::TOO_MANY_REQUESTS
    }

    fn response(self) -> (StatusCode, &'static str) {
        (self.status, SHOWN)
    }

    fn words(self) -> String {
        format!("{} {}", if self.completes { "completes with" } else { "returns" }, self.status.as_u16())
    }
}

impl App {
    pub(crate) async fn respond(&self, op: Operation, order: Order, has_client: bool) -> Response {
        let (key, showing) = (order.key, self.story.showing);
        self.note_run(key, has_client);
        let refuses = self.is_odd(F::Refusals, key, 204) || self.is_odd(F::Refusals, key, 205);
        if refuses && showing.refuses_first {
            return self.refuse(op, key, has_client).await;
        }
        match self.perform(op, order).await {
            (op, Err(failed)) => self.show(op, key, failed).await,
            (op, Ok(_)) if refuses => self.refuse(op, key, has_client).await,
            (op, Ok(what)) => match self.book(op, order.row(what)).await {
                Ok((_, Some(completed))) => Reply::from(completed).into_response(),
                Ok((what, None)) => (StatusCode::CREATED, what).into_response(),
                Err(error) => self.of_error(key, error),
            },
        }
    }

    fn note_run(&self, key: Key, has_client: bool) {
        let mut facts = self.host.outside.facts();
        let history = facts.of(key);
        history.is_dismissed = false;
        // A run that thaws may refuse after another one has taken over.
        if std::mem::take(&mut history.is_refused) && !has_client && !history.met.has(F::Freezes) {
            facts.wrong(key, Symptom::RunAfterRefusal, "was refused, and the worker runs it again");
        }
    }

    /// Looks into the wallet in its transaction, and finds it empty.
    async fn refuse(&self, op: Operation, key: Key, has_client: bool) -> Response {
        let (showing, _transaction) = (self.story.showing, self.host.transaction(key).await);
        let refused = on_either!(&self.store, store => match store.begin(op).await {
            Err(error) => Err(error),
            Ok(tx) => {
                self.note_refusal(key, has_client);
                if showing.completes {
                    tx.complete(showing.response()).await.map(|reply: Reply| reply.into_response())
                } else {
                    Ok(showing.response().into_response())
                }
            }
        });
        refused.unwrap_or_else(|error| Problem::from(error).into_response())
    }

    fn note_refusal(&self, key: Key, has_client: bool) {
        let (showing, mut facts) = (self.story.showing, self.host.outside.facts());
        facts.meet(key, F::Refusals);
        facts.note(format!("{key}: the handler refuses, and {}", showing.words()));
        let is_unpaid = !facts.provider.has_charged(key);
        let history = facts.of(key);
        history.is_dismissed |= showing.completes || is_unpaid;
        // What a run has skipped may be a charge: docs/guides/worker.md.
        let may_skip = if showing.refuses_first {
            history.has_begun
        } else {
            may_take_another_path(&self.story.purchases[key.purchase].program)
        };
        history.is_refused = showing.is_meant_to_be_final()
            && !may_skip
            && history.asked.is_empty()
            && history.in_flight <= usize::from(has_client);
    }

    async fn show(&self, op: Operation, key: Key, Failed { error, is_plain_call }: Failed) -> Response {
        if !self.story.on.has(F::ShownErrors) {
            return self.of_error(key, error);
        }
        let showing = self.story.showing;
        {
            let mut facts = self.host.outside.facts();
            // After a charge, `complete` is the handler's word, and so is its response to the failure of a call without
            // a deadline: docs/guides/handlers.md.
            let is_its_word = showing.completes
                || is_plain_call
                    && matches!(error.kind(), ErrorKind::EffectNotDone | ErrorKind::EffectUnknown);
            let is_unpaid = !facts.provider.has_charged(key);
            facts.of(key).is_dismissed |= is_its_word || is_unpaid;
        }
        if !showing.completes {
            return self.of_error(key, error);
        }
        self.note_shown(key, &error, &showing.words());
        let completed: Result<Reply, _> = op.complete(showing.response()).await;
        completed.map_err(Problem::from).into_response()
    }

    /// What the handler's type of error makes of an error.
    fn of_error(&self, key: Key, error: Error) -> Response {
        if self.story.on.has(F::ShownErrors) {
            let showing = Showing { completes: false, ..self.story.showing };
            self.note_shown(key, &error, &showing.words());
            showing.response().into_response()
        } else if self.story.seed % 7 == 6 {
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        } else {
            Problem::from(error).into_response()
        }
    }

    fn note_shown(&self, key: Key, error: &Error, words: &str) {
        let mut facts = self.host.outside.facts();
        facts.meet(key, F::ShownErrors);
        facts.note(format!("{key}: the handler gets the error {:?}, and {words}", error.kind()));
    }
}

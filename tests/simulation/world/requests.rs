//! The events in which a client sends a request.

use std::sync::{Arc, Mutex};

use axum::http::Method;

use super::World;
use crate::{
    client::{Sent, ask, change},
    facts::{Facts, Key, Told},
    features::Feature as F,
    program::{Kind, describe},
    service::RETENTION,
    story::{DAY, Entry, Event, Routes, Story, What},
};

impl World<'_> {
    /// Leads a request to the service that has its route.
    pub(super) fn routed(&self, purchase: usize, event: &Event) -> Event {
        Event { process: self.story.owner(purchase).unwrap_or(event.process), ..event.clone() }
    }

    pub(super) fn change(&mut self, purchase: usize, event: &Event) {
        let (event, outside) = (&self.routed(purchase, event), self.outside.clone());
        let Some(key) = outside.facts().last_key(purchase) else { return };
        // A key under which nothing was done may rightly serve another request.
        let is_used = self.rows().iter().any(|row| row.key == key)
            || outside
                .facts()
                .provider
                .find(|it| it.key == key && it.call.kind != Kind::Repeatable)
                .is_some();
        if is_used && outside.facts().may_use(key) && self.releases[event.process].routes != Routes::Unwrapped
        {
            self.on_process(event, &format!("The client sends {key} with another amount"), |process| {
                outside.facts().meet(key, F::ChangedInputs);
                outside.facts().of(key).changes += 1;
                let service = Arc::clone(&process.service);
                process.spawn(async move { change(&service, key).await });
            });
        }
    }

    pub(super) fn send(&mut self, key: Key, event: &Event) {
        let event = &self.routed(key.purchase, event);
        let (purchase, outside) = (&self.story.purchases[key.purchase], self.outside.clone());
        let release = &self.releases[event.process];
        let is_route = matches!(purchase.entry, Entry::Route | Entry::WholeHandler);
        // What a client sends to a route without idem is not idem's matter.
        if !outside.facts().may_use(key) || is_route && release.routes == Routes::Unwrapped {
            return;
        }
        let (entry, feature) = match purchase.entry {
            Entry::Route => ("a route", F::Routes),
            Entry::WholeHandler => ("an at-most-once route", F::WholeHandlers),
            Entry::Job => ("a job", F::Jobs),
            Entry::Prepared => ("an engine with a stored request", F::Jobs),
            Entry::Consumer => ("a consumer", F::Consumers),
        };
        let is_new = !outside.facts().keys.contains_key(&key);
        let large = if purchase.is_large { "records 1 KB, and then " } else { "" };
        let words = if is_new {
            format!("A client sends {key} to {entry} that {large}makes {},", describe(&purchase.program))
        } else {
            format!("The client sends {key} again")
        };
        let marks = [
            (feature, true),
            (F::Retries, !is_new),
            (F::Reorders, key.nth > 1),
            (F::SharedKeys, self.story.id(key).key().as_str() != key.to_string()),
            (F::TwoServices, self.story.on.has(F::TwoServices)),
            (F::DirectWiring, is_route && self.story.is_direct(1)),
            (F::Redis, self.story.on.has(F::Redis)),
            (F::Encryption, release.keyring.is_some()),
        ];
        self.on_process(event, &words, |process| {
            marks.iter().filter(|(_, is_met)| *is_met).for_each(|(it, _)| outside.facts().meet(key, *it));
            let client = process.spawn(Sent::new(&outside, key).to(Arc::clone(&process.service)));
            process.host.state().clients.insert(key, client);
        });
        self.check();
    }

    pub(super) fn ask(&mut self, key: Key, event: &Event) {
        let is_cancel = matches!(event.what, What::Cancel(_));
        let is_consumed = self.story.purchases[key.purchase].entry == Entry::Consumer;
        if !self.outside.facts().may_use(key) || is_cancel && is_consumed {
            return;
        }
        let (method, feature, verb) = if is_cancel {
            (Method::DELETE, F::Cancels, "cancels")
        } else {
            (Method::GET, F::Asks, "asks for")
        };
        let (state, was_quiet) = (Arc::new(Mutex::new(None)), !self.is_busy());
        self.on_process(event, &format!("The client {verb} {key}"), |process| {
            let (service, state) = (Arc::clone(&process.service), Arc::clone(&state));
            process.host.outside.facts().meet(key, feature);
            process.spawn(async move {
                let answer = ask(&service, key, method).await;
                *state.lock().unwrap() = answer;
            });
        });
        // While something runs, the command may rightly see a later state.
        if let Some(state) = state.lock().unwrap().take().filter(|_| was_quiet) {
            let (shown, rows) = (self.show(key), self.rows());
            self.judge.compare(&mut self.outside.facts(), &rows, key, &state, shown.as_ref());
        }
        self.check();
    }
}

/// What a sensible client does.
impl Facts {
    /// After the retention, a retry runs again (docs/reference/twice.md), and a cancel wrongly succeeds
    /// (docs/guides/http.md). So a client gives up before that.
    pub(crate) fn may_use(&self, key: Key) -> bool {
        self.keys.get(&key).is_none_or(|history| self.now + DAY < history.first_sent + RETENTION)
    }

    pub(super) fn last_key(&self, purchase: usize) -> Option<Key> {
        self.keys.keys().copied().rfind(|key| key.purchase == purchase)
    }

    pub(super) fn next_key(&self, story: &Story, purchase: usize) -> Option<Key> {
        let Some(last) = self.last_key(purchase) else { return Some(Key { purchase, nth: 1 }) };
        let is_safe = |told: &Told| match told {
            Told::Final(what) => what.starts_with("declined"),
            told => *told == Told::Cancelled,
        };
        if story.on.has(F::Reorders) && self.keys[&last].told.iter().any(is_safe) {
            return Some(Key { nth: last.nth + 1, ..last });
        }
        story.on.has(F::Retries).then_some(last)
    }
}

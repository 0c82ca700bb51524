//! Finds the lane of a stuck operation.

use super::Worker;
use crate::{
    admin::Stuck,
    journal::{BLOCKED, HANDLER},
};

/// The effect or the route whose lane has an operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum WaitsFor {
    /// The outcome of an effect with this name.
    Effect(String),
    /// The outcome of any effect whose name begins with this text.
    Prefix(String),
    /// The outcome of a handler that runs at most once.
    Answer(String),
    /// A client that does not come back.
    Client(String),
}

impl WaitsFor {
    pub(super) fn of(stuck: &Stuck) -> Option<Self> {
        match stuck.point.as_deref().filter(|_| stuck.in_doubt) {
            Some(effect) if effect != HANDLER => {
                Some(Self::Effect(effect.strip_prefix(BLOCKED).unwrap_or(effect).to_owned()))
            }
            Some(_) => stuck.route.clone().map(Self::Answer),
            None => stuck.route.clone().map(Self::Client),
        }
    }
}

impl Worker {
    /// The lane with exactly this name, or else the one with the longest prefix of an effect's name.
    pub(super) fn lane_for(&self, wanted: &WaitsFor) -> Option<&WaitsFor> {
        let fits = self.lanes.keys().filter_map(|lane| match (lane, wanted) {
            (WaitsFor::Prefix(prefix), WaitsFor::Effect(name)) if name.starts_with(prefix) => {
                Some((prefix.len(), lane))
            }
            _ => (lane == wanted).then_some((usize::MAX, lane)),
        });
        fits.max_by_key(|&(length, _)| length).map(|(_, lane)| lane)
    }
}

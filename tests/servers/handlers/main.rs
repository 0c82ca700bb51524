//! Handlers under `idem::testing`: a gallery of wrong ones with their corrections, and those of the manual.
//!
//! `--nocapture` shows the stories.

#![expect(clippy::disallowed_methods, clippy::future_not_send, reason = "a test owns its tasks")]

mod blind_spots;
mod calls;
mod commits;
mod harnesses;
mod hidden_retries;
mod jobs;
mod kit;
mod manual;
mod quirks;
mod requests;
mod rig;
mod rows;
mod rules;
mod unknown_outcomes;
mod with_servers;

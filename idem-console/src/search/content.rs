//! Searches the references, provider keys, results and responses of operations.

use std::{cmp::Reverse, collections::BTreeSet, slice};

use idem_core::{
    admin::{Filter, Wanted},
    store::Record,
};
use uuid::Uuid;

use super::{
    FOUND,
    gap::Gap,
    matches::{Matches, Reason},
    mentions::{Mentions, has_words},
    terms::{provider_key, readings, values, words},
};
use crate::{
    CaseFile, Desk, Refused,
    desk::{STUCK, store::optional},
    lists::operations::references,
    text::{escape::escape_directions, sanitize::visible},
};

/// If a few words fit more references than this, those are not looked up as a whole.
const REFERENCES: usize = 3;

impl Desk {
    /// Adds each waiting operation whose whole reference, key or account is in the text, or whose reference has the
    /// text or one of its values as whole words. A reference matches without regard to ASCII case.
    pub(super) async fn find_waiting(&self, text: &str, found: &mut Matches) -> Result<(), Refused> {
        let (waiting, count) = self.waiting(|_| true, usize::MAX).await?;
        found.gaps.extend((count >= STUCK as usize).then_some(Gap::MoreWaiting));
        let mentions = Mentions::of(text);
        let in_lower_case = mentions.in_lower_case();
        let plain = readings(text).pop().unwrap_or_default().to_ascii_lowercase();
        let keys: Vec<_> = words(text).iter().filter_map(|word| provider_key(word)).collect();
        let values: Vec<_> = values(text).iter().map(|it| it.to_ascii_lowercase()).collect();
        let references =
            |case: &CaseFile| references(case).iter().map(|it| it.to_ascii_lowercase()).collect::<Vec<_>>();
        let reason = |case: &CaseFile| {
            let (id, references) = (&case.record.id, references(case));
            let has_text =
                |it: &String| has_words(&visible(it), &plain) || has_words(&escape_directions(it), &plain);
            let reasons = [
                (Reason::Key, mentions.has(id.key().as_str())),
                (Reason::ProviderKey, has_provider_key(&case.record, &keys)),
                (Reason::Reference, references.iter().any(|it| in_lower_case.has(it))),
                (Reason::Word, references.iter().any(|it| values.iter().any(|value| has_words(it, value)))),
                (Reason::PartOfReference, !plain.is_empty() && references.iter().any(has_text)),
                (Reason::Account, mentions.has(id.scope().as_str())),
            ];
            reasons.into_iter().find_map(|(reason, has_matched)| has_matched.then_some(reason))
        };
        let mut matches: Vec<_> =
            waiting.into_iter().filter_map(|case| Some((reason(&case)?, case))).collect();
        let values_in = |case: &CaseFile| {
            let references = references(case);
            values.iter().filter(|value| references.iter().any(|it| has_words(it, value))).count()
        };
        // In an outage, many references share the amount of a line.
        matches.sort_by_cached_key(|(reason, case)| (*reason, Reverse(values_in(case))));
        // A text that is one key or reference does not also mean the keys and accounts in it.
        let mut all = Matches::default();
        for (reason, case) in &matches {
            all.add(*reason, [case.clone()]);
        }
        let has_exact = all.has_exact(text) || found.has_exact(text);
        let is_meant = |(reason, case): &(Reason, CaseFile)| {
            !has_exact
                || !matches!(reason, Reason::Key | Reason::Word | Reason::Account)
                || all.is_exact(case, text)
        };
        for (reason, case) in matches.into_iter().filter(is_meant).take(FOUND) {
            found.add(reason, [case]);
        }
        Ok(())
    }

    /// Adds the newest operations that have the whole text as a provider key, as a reference, or in a result or a
    /// response. Without a match, it tries the values in a line of a log, and returns those.
    pub(super) async fn find_content(&self, text: &str, found: &mut Matches) -> Result<Vec<String>, Refused> {
        let readings = readings(text);
        let Some(plain) = readings.last() else { return Ok(Vec::new()) };
        if let Some(key) = provider_key(plain) {
            if !found.has(Reason::ProviderKey) {
                found.add(Reason::ProviderKey, self.ended_with(key).await?);
            }
            if found.has(Reason::ProviderKey) {
                return Ok(Vec::new());
            }
        }
        let wholes = references_around(&readings, found);
        for reference in wholes.iter().filter(|_| wholes.len() <= REFERENCES) {
            let is_whole = reference.eq_ignore_ascii_case(plain);
            let reason = if is_whole { Reason::Reference } else { Reason::PartOfReference };
            found.add(reason, self.with_content(reference).await?);
        }
        for reading in &readings {
            let cases = self.with_content(reading).await?;
            if !cases.is_empty() {
                found.add(Reason::Content, cases);
                return Ok(Vec::new());
            }
        }
        let values = if wholes.is_empty() { values(text) } else { Vec::new() };
        let wholes = values.iter().map(|value| references_around(slice::from_ref(value), found));
        let wholes: BTreeSet<_> = wholes.filter(|it| it.len() <= REFERENCES).flatten().collect();
        for reference in wholes.iter().take(REFERENCES) {
            found.add(Reason::Word, self.with_content(reference).await?);
        }
        for value in &values {
            if let Some(key) = provider_key(value).filter(|_| !found.has(Reason::ProviderKey)) {
                found.add(Reason::ProviderKey, self.ended_with(key).await?);
            }
            found.add(Reason::Word, self.with_content(value).await?);
        }
        Ok(values)
    }

    async fn with_content(&self, text: &str) -> Result<Vec<CaseFile>, Refused> {
        let records = self.store.search(&Wanted::Content(text)).await?;
        if records.is_empty() { Ok(Vec::new()) } else { self.cases(records).await }
    }

    /// Provider keys are not stored, so this derives those of the newest records until one fits.
    async fn ended_with(&self, key: Uuid) -> Result<Vec<CaseFile>, Refused> {
        let mut filter = Filter::default();
        filter.limit = 500;
        for _ in 0..Wanted::WINDOW / filter.limit {
            let Some(page) = optional(self.store.list_records(&filter).await)? else { break };
            if let Some(record) = page.records.into_iter().find(|record| has_provider_key(record, &[key])) {
                return self.cases(vec![record]).await;
            }
            let Some(next) = page.next else { break };
            filter.before = next;
        }
        Ok(Vec::new())
    }
}

/// Returns the references of the matches that have a text as a part, or in another case. An operation that has ended is
/// found only by its exact reference, which one that waits may tell.
fn references_around(readings: &[String], found: &Matches) -> BTreeSet<String> {
    let plain = readings.last().map(|it| it.to_ascii_lowercase());
    let has_text =
        |it: &String| plain.as_ref().is_some_and(|plain| has_words(&it.to_ascii_lowercase(), plain));
    found.cases.iter().flat_map(references).filter(|it| has_text(it) && !readings.contains(it)).collect()
}

fn has_provider_key(record: &Record, keys: &[Uuid]) -> bool {
    let own = if keys.is_empty() { Vec::new() } else { record.provider_keys() };
    let forms = own.iter().flat_map(|key| [key.hex(), key.uuid()]);
    forms.filter_map(|form| Uuid::try_parse(&form).ok()).any(|own| keys.contains(&own))
}

//! The checks at the end of the demo.

use std::collections::BTreeMap;

use super::shopper::Answer;

/// Everything that the demo counts at the end. All lists use the reference of the order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) operations: Vec<String>,
    /// The gateway's ledger.
    pub(crate) charges: Vec<String>,
    pub(crate) orders: Vec<String>,
    /// Messages of the outbox.
    pub(crate) messages: Vec<String>,
    /// The number of these messages that are not marked as published.
    pub(crate) unpublished: usize,
    /// Messages in the stream.
    pub(crate) published: usize,
    /// Deliveries to the consumer.
    pub(crate) deliveries: usize,
    /// The consumer's effects.
    pub(crate) mails: Vec<String>,
    /// The answers that the clients got.
    pub(crate) answers: Vec<Answer>,
    /// The answers to one more request with the same keys.
    pub(crate) replays: Vec<Answer>,
}

/// The failed checks. Empty if all is well.
pub(crate) fn complaints(seen: &Seen) -> Vec<String> {
    let mut complaints = Vec::new();
    let answered = seen.answers.iter().map(|answer| answer.reference.clone()).collect();
    for (what, found) in [
        ("charge", &seen.charges),
        ("order", &seen.orders),
        ("message", &seen.messages),
        ("mail", &seen.mails),
        ("answer", &answered),
    ] {
        complaints.extend(one_each(what, &seen.operations, found));
    }
    if seen.unpublished > 0 {
        complaints.push(format!("{} messages were not marked as published", seen.unpublished));
    }
    let replays: BTreeMap<_, _> = seen.replays.iter().map(|answer| (&answer.reference, answer)).collect();
    for answer in &seen.answers {
        if replays.get(&answer.reference) != Some(&answer) {
            complaints.push(format!("{}: the same key gets a different answer", answer.reference));
        }
    }
    complaints
}

fn one_each(what: &str, operations: &[String], found: &[String]) -> Vec<String> {
    let mut counts: BTreeMap<&String, usize> = operations.iter().map(|it| (it, 0)).collect();
    for reference in found {
        *counts.entry(reference).or_default() += 1;
    }
    let asked = |reference| operations.contains(reference);
    let wrong = counts.into_iter().filter(|(reference, count)| *count != 1 || !asked(*reference));
    wrong.map(|(reference, count)| format!("{reference}: {what}s: {count}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_repeated_entry_is_reported() {
        let well = well();
        assert_eq!(complaints(&well), [""; 0]);
        let lists: [fn(&mut Seen) -> &mut Vec<String>; 4] =
            [|it| &mut it.charges, |it| &mut it.orders, |it| &mut it.messages, |it| &mut it.mails];
        for list in lists {
            let (mut missing, mut twice, mut strange) = (well.clone(), well.clone(), well.clone());
            list(&mut missing).pop();
            list(&mut twice).push("order-1".to_owned());
            list(&mut strange).push("order-7".to_owned());
            for seen in [missing, twice, strange] {
                assert_eq!(complaints(&seen).len(), 1, "{seen:?}");
            }
        }
        let mut another = well.clone();
        another.replays[0].body.push(' ');
        assert_eq!(complaints(&another), ["order-0: the same key gets a different answer"]);
        assert_eq!(complaints(&Seen { unpublished: 1, ..well.clone() }).len(), 1);
        assert_eq!(complaints(&Seen { answers: Vec::new(), ..well }).len(), 2);
    }

    /// Two operations with correct results.
    fn well() -> Seen {
        let all = vec!["order-0".to_owned(), "order-1".to_owned()];
        let answers: Vec<_> = all
            .iter()
            .map(|reference| Answer {
                reference: reference.clone(),
                key: format!("key of {reference}"),
                status: 201,
                body: "{}".to_owned(),
            })
            .collect();
        Seen {
            operations: all.clone(),
            charges: all.clone(),
            orders: all.clone(),
            messages: all.clone(),
            mails: all,
            replays: answers.clone(),
            answers,
            ..Seen::default()
        }
    }
}

//! An operator stops the worker for an operation, and lets it try again.

use std::{assert_matches, time::Duration};

use idem::{
    admin::{self, Decided, Notes},
    engine::Answer,
    error::ErrorKind,
    store::RepeatUntil,
};

use crate::{
    bounds::{Provider, Service},
    gateway::{KEYED, ONCE},
};

const DAY: Duration = Duration::from_hours(24);

fn order(service: &Service, stops: bool) -> Result<(), ErrorKind> {
    let (seen, decided) =
        (service.record("k"), Decided::new("anna", "the account is closed").expect("valid"));
    let ordered = service.process(DAY, async |_| {
        if stops {
            admin::stop(&service.store, &seen, &decided).await
        } else {
            admin::retry(&service.store, &seen, &decided).await
        }
    });
    ordered.expect("in time").map_err(|error| error.kind())
}

#[test]
fn an_open_call_keeps_its_window_and_is_repeated_only_after_the_second_order() {
    let service = Service::new(KEYED, Provider::TimesOut);
    assert!(service.client("k", DAY).is_none());
    let (window, service) = (service.record("k").repeat_until, service.with(Provider::Charges));
    assert_eq!(order(&service, true), Ok(()));
    service.left("k");
    assert_eq!(Notes::of(&service.record("k")).order(), Some("stopped by anna: the account is closed"));
    assert_eq!(order(&service, false), Ok(()));
    assert!(matches!(window, RepeatUntil::At(_)) && service.record("k").repeat_until == window);
    assert_eq!(service.calls("charge"), 1);
    service.passes(1);
    assert!(service.is_booked("k"));
    assert_eq!(order(&service, true), Err(ErrorKind::ClaimLost));
}

#[test]
fn a_doubt_stays_and_its_reconciliation_does_not_undo_the_stop() {
    let service = Service::new(ONCE, Provider::TimesOut);
    assert!(service.client("k", DAY).is_none());
    assert_eq!(order(&service, true), Ok(()));
    let service = service.with(Provider::Charges);
    assert_matches!(service.client("k", DAY), Some(Answer::InDoubt { .. }));
    service.passes(1);
    service.left("k");
    assert!(service.with(Provider::Refuses).client("k", DAY).is_none());
    service.left("k");
    assert_eq!(service.calls("charge"), 2, "only its client has called");
}

#[test]
fn a_running_operation_is_left_alone() {
    let service = Service::new(KEYED, Provider::Hangs);
    assert!(service.client("k", Duration::from_secs(10)).is_none());
    let before = service.record("k");
    assert_eq!(order(&service, true), Err(ErrorKind::ClaimLost));
    assert_eq!(service.record("k"), before);
}

#[test]
fn the_age_of_a_request_counts_from_the_order() {
    for (days, is_booked) in [(0, true), (2, false)] {
        let service = Service::new(KEYED, Provider::Charges);
        assert!(service.client("k", Duration::from_secs(1)).is_none());
        service.clock.advance(45 * DAY);
        service.passes(1);
        assert_eq!(order(&service, false), Ok(()));
        service.clock.advance(days * DAY);
        service.passes(1);
        assert_eq!(service.is_booked("k"), is_booked);
    }
}

//! A claim that carries the start record of its handler.

use idem_core::{
    KeyStore as _,
    store::{Repeat, RepeatUntil},
};

use super::rig::{LEASE, Rig, asks, claimed, id, point};

#[tokio::test]
pub(super) async fn only_a_new_record_gets_the_mark_of_its_claim() {
    let rig = Rig::new().await;
    for way in ["alone", "grouped"] {
        for (name, repeat) in
            [("always", Some(Repeat::Always)), ("never", Some(Repeat::Never)), ("none", None)]
        {
            let mut request = asks(&id(&format!("{way}-{name}")));
            request.start_record = repeat.map(|repeat| (point(1), repeat));
            let claim = claimed(rig.store.claim(&request).await);
            let record = rig.record(&request.id).await.unwrap();
            let expected = match repeat {
                Some(Repeat::Never) => (1, Some(point(1)), RepeatUntil::Never),
                Some(_) => (1, Some(point(1)), RepeatUntil::Always),
                None => (0, None, RepeatUntil::Always),
            };
            assert_eq!(
                (claim.checkpoint(), claim.point()),
                (expected.0, expected.1.as_ref()),
                "{way} {name}"
            );
            assert_eq!((record.checkpoint, record.point, record.repeat_until), expected, "{way} {name}");
        }
        rig.elapse(LEASE).await;
        let mut takeover = asks(&id(&format!("{way}-none")));
        takeover.start_record = Some((point(1), Repeat::Never));
        assert_eq!(claimed(rig.store.claim(&takeover).await).point(), None);
        rig.store.always_group();
    }
}

//! `first_effect` warns if the claim's start record cannot stand for the handler's own after a crash.

use std::time::Duration;

use idem::{
    Effect, Engine, Fingerprint, KeyId, Operation, Policy, Scope, SqliteStore, StoredResponse,
    engine::{Answer, EffectName},
    sqlite::Settings,
};
use tempfile::TempDir;

use crate::log;

const SIX_HOURS: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Clone, Copy, Debug)]
enum Charge {
    As(Effect),
    WithInput,
    WithReference,
}

async fn engine(settings: Settings) -> (Engine, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite://{}/keys.db", folder.path().display());
    let store = SqliteStore::with(url.parse().unwrap(), settings).await.unwrap();
    store.migrate().await.unwrap();
    (Engine::new(store), folder)
}

/// Sends two requests to each of two routes, and returns the warnings.
async fn warnings(settings: Settings, charge: Charge) -> Vec<String> {
    log::collect();
    let (engine, _folder) = engine(settings).await;
    for (key, route) in ["POST /charges", "POST /orders"].repeat(2).into_iter().enumerate() {
        let work = async move |mut op: Operation| {
            let name = EffectName::<()>::new("charge");
            match charge {
                Charge::As(effect) => op.effect(name, effect, async |_| Ok(())).await?,
                Charge::WithInput => op.effect(name.input(&1000), SIX_HOURS, async |_| Ok(())).await?,
                Charge::WithReference => op.effect(name.reference("o1"), SIX_HOURS, async |_| Ok(())).await?,
            }
            // Other effects may have anything.
            let receipt = EffectName::<()>::new("receipt").reference("o1");
            op.effect(receipt, Effect::keyed(Duration::from_hours(1)), async |_| Ok(())).await?;
            op.complete(StoredResponse::new(201, "paid")?).await
        };
        let id = KeyId::new(Scope::new(1).unwrap(), key.to_string().parse().unwrap());
        let prepared = engine.prepare(id, Fingerprint::of("test").finish(), &Policy::default());
        let ran = prepared.route(route.to_owned()).first_effect("charge", SIX_HOURS).run(work).await;
        assert!(matches!(ran, Ok(Answer::Executed(_))), "{charge:?}: {ran:?}");
    }
    log::lines_with("first_effect")
}

#[tokio::test]
async fn an_input_a_reference_or_a_shorter_window_is_logged_once_for_each_route() {
    for (charge, advice) in [
        (Charge::WithInput, "remove `first_effect`"),
        (Charge::WithReference, "remove `first_effect`"),
        (Charge::As(Effect::keyed(Duration::from_mins(30))), "pass the shortest window to `first_effect`"),
    ] {
        let lines = warnings(Settings::new().first_effect_with_claim(), charge).await;
        let [charges, orders] = &lines[..] else { panic!("{charge:?}: {lines:?}") };
        assert!(charges.contains("WARN") && charges.contains(advice), "{charges}");
        assert!(charges.contains("POST /charges") && orders.contains("POST /orders"), "{lines:?}");
    }
}

#[tokio::test]
async fn a_route_that_fits_and_a_store_that_ignores_first_effect_log_nothing() {
    let longer = Effect::keyed(Duration::from_hours(12));
    for effect in [SIX_HOURS, SIX_HOURS.defer_result(), longer, Effect::at_most_once()] {
        let lines = warnings(Settings::new().first_effect_with_claim(), Charge::As(effect)).await;
        assert!(lines.is_empty(), "{lines:?}");
    }
    let lines = warnings(Settings::new(), Charge::WithReference).await;
    assert!(lines.is_empty(), "{lines:?}");
}

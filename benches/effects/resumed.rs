//! What a resumed run pays for each recorded result, which it checks for members that its type lacks.

use std::{collections::HashSet, hint::black_box};

use figures::{Spread, take_turns};
use idem::{
    BoxError, Engine, Fingerprint, KeyId, MemoryStore, Operation, Policy, Scope, StoredResponse,
    engine::Answer,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use crate::KEYED;

#[derive(Clone, Serialize, Deserialize)]
struct Charge<Items> {
    id: String,
    cents: u64,
    items: Items,
}

/// The same after a deploy that has added a field and renamed another.
#[derive(Serialize, Deserialize)]
struct Changed {
    id: String,
    #[serde(alias = "cents")]
    amount: u64,
    items: Vec<u32>,
    #[serde(default)]
    fee: u64,
}

pub(crate) async fn measure(rounds: usize, effects: u32) {
    println!("\na resumed run in memory, in µs for each of {effects} results: medians of {rounds} rounds");
    println!("type       items  whole run  decoding alone");
    for items in [2, 200] {
        let charge = Charge {
            id: "ch_3MmlLrLkdIwHu7ix".to_owned(),
            cents: 4999,
            items: (1000..1000 + items).collect(),
        };
        row::<Charge<Vec<u32>>>("unchanged", &charge, rounds, effects).await;
        row::<Charge<HashSet<u32>>>("hash set", &charge, rounds, effects).await;
        row::<Changed>("changed", &charge, rounds, effects).await;
    }
}

async fn row<T>(name: &str, charge: &Charge<Vec<u32>>, rounds: usize, effects: u32)
where
    T: Serialize + DeserializeOwned + Send + 'static,
{
    let json = serde_json::to_string(charge).expect("JSON");
    let rounds = take_turns(rounds, &[true, false], async |&is_run| {
        let engine = Engine::new(MemoryStore::new());
        let stored = charge.clone();
        run(&engine, effects, move || stored.clone()).await;
        let begun = Instant::now();
        if is_run {
            run::<T>(&engine, effects, || unreachable!("each result is recorded")).await;
        } else {
            (0..effects).for_each(|_| drop(black_box(serde_json::from_str::<T>(black_box(&json)))));
        }
        begun.elapsed().as_secs_f64() * 1e6 / f64::from(effects)
    });
    print!("{name:<9} {:>6}", charge.items.len());
    for (figures, width) in rounds.await.into_iter().zip([10, 15]) {
        print!(" {:>width$.2}", Spread::of(figures).median);
    }
    println!();
}

/// Makes or replays the effects, and leaves the operation open.
async fn run<T>(engine: &Engine, effects: u32, result: impl Fn() -> T + Send + Sync + 'static)
where
    T: Serialize + DeserializeOwned + Send + 'static,
{
    let work = async move |mut op: Operation| {
        for payee in 0..effects {
            op.effect(format!("pay {payee}"), KEYED, async |_| Ok(result())).await?;
        }
        Ok::<_, BoxError>(StoredResponse::new(503, "come again")?)
    };
    let id = KeyId::new(Scope::new("bench").expect("a scope"), "payouts".parse().expect("a key"));
    let answer = engine.run(id, Fingerprint::of("payouts").finish(), &Policy::default(), work).await;
    assert!(matches!(answer, Ok(Answer::Unfinished)), "{answer:?}");
}

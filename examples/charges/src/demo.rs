//! Runs the scenarios and prints the results.

use std::{env, fs};

use idem::BoxError;
use uuid::Uuid;

use super::{
    scenarios::{self, Outcome},
    world::World,
};

/// Runs every scenario that this store supports, one line each.
///
/// # Errors
/// A scenario failed. The other scenarios still run.
pub(crate) async fn play(store: Option<String>) -> Result<(), BoxError> {
    if let Some(url) = store {
        return Box::pin(play_on(url)).await;
    }
    let folder = env::temp_dir().join(format!("idem-demo-{}", Uuid::new_v4()));
    fs::create_dir(&folder)?;
    let played = Box::pin(play_on(format!("sqlite://{}", folder.join("keys.db").display()))).await;
    // Windows keeps a file until its last connection has closed.
    drop(fs::remove_dir_all(folder));
    played
}

async fn play_on(url: String) -> Result<(), BoxError> {
    let is_sqlite = url.starts_with("sqlite:");
    let world = World::start(Some(url)).await?;
    let mut failed = 0;
    let place = if is_sqlite { "SQLite" } else { "Postgres" };
    println!("keys in {place}, charges in the gateway's own ledger");
    macro_rules! play {
        ($($scenario:ident)+) => {
            $(failed += print(stringify!($scenario), scenarios::play(scenarios::$scenario(&world)).await);)+
        };
    }
    play! {
        first_call replay fifty_at_once other_body other_caller malformed_key missing_key gateway_closed client_hangs_up
        killed_after_the_charge killed_before_the_charge killed_and_resumed
    }
    #[cfg(feature = "postgres")]
    if !is_sqlite {
        play! { database_fails_under_load }
    }
    if failed > 0 { Err(format!("{failed} scenarios failed").into()) } else { Ok(()) }
}

fn print(name: &str, outcome: Outcome) -> usize {
    let name = name.replace('_', " ");
    match outcome {
        Ok(seen) => println!("ok     {name:<26} charges: {}  {}", seen.charges, seen.answers),
        Err(error) => {
            println!("FAILED {name:<26} {error}");
            return 1;
        }
    }
    0
}

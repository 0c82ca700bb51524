//! Failures of servers.

use std::{env, net::SocketAddr, time::Duration};

use idem::{
    BoxError, KeyId, StoredResponse,
    admin::{Decided, Decision},
    store::Record,
};
use tokio::{
    process::Command,
    time::{interval, timeout},
};

use super::{
    super::{api, client::Got, intent::Intent, process::ServerProcess, provider::Mode, server, world::World},
    Outcome, must,
};

/// A decided answer is kept for as long as the recommended settings keep any other.
const RETENTION: Duration = Duration::from_hours(30 * 24);

/// The gateway has charged, and then the calling server dies. No process of the API knows the outcome, so an operator looks it up
/// and decides.
///
/// This shows that a handler that runs at most once counts as one at-most-once effect.
pub(crate) async fn killed_after_the_charge(world: &World) -> Outcome {
    let intent = Intent::to("/charges");
    let server = kill_during_the_call(world, &intent, Mode::SlowToAnswer).await?;
    intent.insist(server.address).await?.must_be(409, "in-doubt")?;

    let found = world.provider.find(&intent.order.reference).ok_or("no charge in the ledger")?;
    let created = StoredResponse::json(201, &found)?.header("location", api::location(&found));
    decide(world, &intent, |_| Ok(Decision::Complete(created))).await?;

    let got = intent.insist(server.address).await?.must_be(201, "")?;
    must(got.is_replay(), "the decided answer is replayed")?;
    world.seen(&intent, 1, "killed; after the lease 409 in-doubt; found in the ledger and completed; replay")
}

/// The same crash before the gateway did anything. Only the ledger shows the difference between the two.
pub(crate) async fn killed_before_the_charge(world: &World) -> Outcome {
    let intent = Intent::to("/charges");
    let server = kill_during_the_call(world, &intent, Mode::SlowToBook).await?;
    intent.insist(server.address).await?.must_be(409, "in-doubt")?;

    must(world.provider.find(&intent.order.reference).is_none(), "the ledger does not hold it")?;
    decide(world, &intent, |_| Ok(Decision::NotDone)).await?;

    let got = intent.insist(server.address).await?.must_be(201, "")?;
    must(!got.is_replay(), "the handler ran")?;
    world.seen(&intent, 1, "killed; after the lease 409 in-doubt; not in the ledger, so it may run; 201")
}

/// A resumable handler runs again, with the same key for the gateway. The gateway prevents the second charge, not the API.
pub(crate) async fn killed_and_resumed(world: &World) -> Outcome {
    let intent = Intent::to("/keyed-charges");
    let server = kill_during_the_call(world, &intent, Mode::SlowToAnswer).await?;
    let first = intent.insist(server.address).await?.must_be(201, "")?;
    must(!first.is_replay(), "the handler ran again")?;
    intent.send(server.address).await?.must_replay(&first)?;
    world.seen(
        &intent,
        1,
        "killed; after the lease it ran again and the gateway knew its key: 201; then a replay",
    )
}

/// Kills a server while it waits for the gateway, after or before the charge, depending on the gateway's mood. Returns a new
/// server, which knows only the content of the database.
async fn kill_during_the_call(world: &World, intent: &Intent, mode: Mode) -> Result<ServerProcess, BoxError> {
    let process = world.server_process().await?;
    let (provider, order) = (&world.provider, &intent.order.reference);
    provider.is(mode);
    let call = intent.send(process.address);
    let kill = async {
        match mode {
            Mode::SlowToAnswer => provider.has_booked(order).await,
            Mode::Prompt | Mode::Closed | Mode::SlowToBook => provider.was_called(order).await,
        }
        process.kill().await
    };
    let (answer, killed) = tokio::join!(call, kill);
    killed?;
    must(answer.is_err(), "the client gets no answer")?;
    provider.has_no_callers().await;
    provider.is(Mode::Prompt);
    world.server_process().await
}

/// Decides an operation in doubt, as an operator or a reconciler does. A real service finds the order in its own table, where it
/// wrote the order and its key before it sent the request.
async fn decide(
    world: &World,
    intent: &Intent,
    decision: impl FnOnce(&Record) -> Result<Decision, BoxError>,
) -> Result<(), BoxError> {
    let store = server::open(world.store.as_deref().ok_or("the keys are in memory")?).await?;
    let stuck = store.stuck(1000).await?;
    let of_intent = |id: &KeyId| Some(id.key().as_str()) == intent.key.as_deref();
    let stuck = stuck.iter().find(|stuck| stuck.in_doubt && of_intent(&stuck.id)).ok_or("not in doubt")?;
    let seen = stuck.find(&store).await?.ok_or("the record has changed")?;
    let decided = Decided::new("the demo", "compared with the gateway's ledger")?;
    Ok(store.resolve(&seen, &decision(&seen)?, &decided, RETENTION).await?)
}

impl World {
    /// Another server with the same database and gateway: this program again, with a short lease.
    async fn server_process(&self) -> Result<ServerProcess, BoxError> {
        let mut command = Command::new(env::current_exe()?);
        command.arg(format!("--gateway={}", self.provider.address)).arg("--lease=1500");
        command.args(self.store.iter().map(|url| format!("--store={url}")));
        ServerProcess::start(command).await
    }
}

impl Intent {
    /// Repeats the request until it gets a final answer. Retries after a broken connection, a 5xx, 408, 425, 429, and a 409 with
    /// "in progress". A real client waits longer, because it respects `Retry-After`.
    ///
    /// # Errors
    /// No final answer arrived within a minute.
    pub(crate) async fn insist(&self, server: SocketAddr) -> Result<Got, BoxError> {
        let mut pause = interval(Duration::from_millis(50));
        let answered = async {
            loop {
                pause.tick().await;
                match self.send(server).await {
                    Ok(got) if !is_try_again(&got) => return got,
                    Ok(_) | Err(_) => {}
                }
            }
        };
        Ok(timeout(Duration::from_mins(1), answered).await?)
    }
}

fn is_try_again(got: &Got) -> bool {
    got.status >= 500
        || matches!(got.status, 408 | 425 | 429)
        || (got.status, got.problem().as_str()) == (409, "in-progress")
}

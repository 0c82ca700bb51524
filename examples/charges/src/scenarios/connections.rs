//! Failures of the connections to Postgres.

use futures_util::future::{join_all, try_join_all};
use idem::BoxError;
use sqlx::{Connection as _, PgConnection};

use super::{
    super::{intent::Intent, provider::Mode, server, world::World},
    Outcome, must,
};

/// Every connection to the database breaks while forty requests wait for the gateway.
pub(crate) async fn database_fails_under_load(world: &World) -> Outcome {
    let routes = ["/charges", "/keyed-charges"].into_iter().cycle();
    let intents: Vec<_> = routes.take(40).map(Intent::to).collect();
    world.provider.is(Mode::SlowToAnswer);
    let calls = try_join_all(intents.iter().map(|intent| intent.insist(world.server)));
    let failure = async {
        join_all(intents.iter().map(|intent| world.provider.has_booked(&intent.order.reference))).await;
        let failed = world.break_connections().await;
        world.provider.is(Mode::Prompt);
        failed
    };
    let (answers, ()) = tokio::try_join!(calls, failure)?;
    for (intent, first) in intents.iter().zip(answers) {
        let again = intent.send(world.server).await?.must_be(201, "")?;
        must(again.body == first.must_be(201, "")?.body, "each keeps its answer")?;
        world.seen(intent, 1, "")?;
    }
    let first = intents.first().ok_or("forty intents")?;
    world.seen(
        first,
        1,
        "every connection terminated with 40 requests at the gateway: 40 times 201, one charge each",
    )
}

impl World {
    /// Terminates every database connection of this program's servers.
    async fn break_connections(&self) -> Result<(), BoxError> {
        let url = self.store.as_deref().ok_or("this scenario needs a database")?;
        let mut connection = PgConnection::connect(url).await?;
        let terminated: i64 = sqlx::query_scalar(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
             WHERE datname = current_database() AND application_name = $1",
        )
        .bind(server::APPLICATION)
        .fetch_one(&mut connection)
        .await?;
        connection.close().await?;
        if terminated == 0 { Err("the server had no connection to terminate".into()) } else { Ok(()) }
    }
}

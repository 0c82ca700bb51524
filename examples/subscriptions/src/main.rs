//! Serves the customers, or runs one command of an operator.

use std::{env, sync::Arc, time::Duration};

use axum::Extension;
use idem::{BoxError, Engine};
use subscriptions::app::{Account, App};
use subscriptions::repair::{BOOK_BY_HAND, Left, book_by_hand, overdue, repair};
use subscriptions::subscription::{Due, create_tables};
use subscriptions::{Store, provider::MockProvider, wiring::wire};
use tokio::net::TcpListener;

const USAGE: &str =
    "usage: subscriptions-server [overdue | repair | book ID PERIOD VERSION (CHARGE | unpaid)]";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let store = Store::connect(&setting("DATABASE_URL", "sqlite://subscriptions.db")).await?;
    store.migrate().await?;
    store.check().await?;
    create_tables(&store).await?;
    let app = App { engine: Engine::new(store.clone()), store, provider: Arc::new(MockProvider::default()) };

    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => serve(app).await,
        ["overdue"] => report(&overdue(&app).await?, "these renewals are overdue"),
        ["repair"] => {
            let Left { unclear, stopped } = repair(&app).await?;
            for ((id, period, version), name) in &stopped {
                eprintln!(
                    "{id} {period} {version} is stopped; remove the cause, and run `idem retry {name}`"
                );
            }
            report(&unclear, "ask the provider about these renewals, and book them")?;
            if stopped.is_empty() { Ok(()) } else { Err("some renewals are stopped".into()) }
        }
        ["book", id, period, version, charge] => {
            let due = (id.to_owned(), period.parse()?, version.parse()?);
            let outcome = (charge != "unpaid").then(|| charge.to_owned());
            let job = BOOK_BY_HAND.job(&app.engine, app.clone(), book_by_hand);
            println!("{:?}", job.run(due.clone(), (due, outcome)).await?);
            Ok(())
        }
        _ => Err(USAGE.into()),
    }
}

async fn serve(app: App) -> Result<(), BoxError> {
    let (router, service) = wire(app);
    // This layer stands for your authentication.
    let router = router.layer(Extension(Account("acct_1".to_owned())));
    let listener = TcpListener::bind(setting("LISTEN", "127.0.0.1:3000")).await?;
    println!("listening on {}", listener.local_addr()?);
    let server = |stop| axum::serve(listener, router).with_graceful_shutdown(stop);
    Ok(service.start().serve(Duration::from_secs(20), server).await?)
}

/// Fails if there is any renewal, so that a scheduler can alert on the exit code.
fn report(renewals: &[Due], problem: &str) -> Result<(), BoxError> {
    for (id, period, version) in renewals {
        println!("{id} {period} {version}");
    }
    if renewals.is_empty() { Ok(()) } else { Err(problem.into()) }
}

fn setting(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

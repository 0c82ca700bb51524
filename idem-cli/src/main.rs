//! The command `idem`, for people on call. `idem --help` describes it.
//!
//! Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 refused and nothing written, 4 not found, 5 a person has to act (`idem --check`, `idem audit`, `idem erase`, `idem reconcile`, `idem stop`, `idem retry`, `idem jobs`).

mod arguments;
mod audit;
mod copy;
mod decide;
mod erase;
mod exit;
mod find;
mod input;
mod jobs;
mod keyring;
mod list;
mod log;
mod look;
mod outbox;
mod overview;
mod progress;
mod reconcile;
mod serve;
mod shell;
mod show;
mod sqlite;
mod stops;
mod table;
mod tables;
mod trial;

use std::{
    io::{self, IsTerminal as _, Write as _},
    iter,
    process::ExitCode,
    time::Duration,
};

use clap::CommandFactory as _;
use idem_console::{
    __command::{HiddenRows, JobAction, escape_directions},
    Demo, Desk, Refused,
};
use idem_core::{BoxError, admin::Search, error::Invalid};
use idem_postgres::{Hosts, PostgresStore, Settings};
use sqlx::{
    ConnectOptions as _, Connection as _, PgConnection,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::time::timeout;
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    prelude::*,
};

use arguments::{Arguments, Command, Database};

/// How long a server may take to accept a connection.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// A search may read a large table.
const LONGEST_READ: Duration = Duration::from_mins(2);

/// The text for standard output, and the exit code.
type Output = Result<(String, u8), BoxError>;

fn main() -> ExitCode {
    let arguments = input::arguments();
    let json = arguments.json;
    let is_service = matches!(arguments.command, Some(Command::Console { .. }));
    let level = if is_service { tracing::Level::INFO } else { tracing::Level::WARN };
    let mut filter = Targets::new().with_default(level);
    if arguments.database.demo {
        // The engine would report the trouble that the demo makes up.
        filter = filter.with_target("idem_core", LevelFilter::OFF);
    }
    tracing_subscriber::fmt().with_writer(|| log::Log).finish().with(filter).init();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if !matches!(arguments.command, Some(Command::Bench(_))) {
        runtime.worker_threads(1);
    }
    let runtime = runtime.enable_all().build();
    let output = runtime.map_err(BoxError::from).and_then(|runtime| runtime.block_on(run(arguments)));
    // A command that only says what it did has one text.
    let as_json = |text: String| {
        let is_plain = json && !text.starts_with(['{', '[']);
        if is_plain { format!("{}\n", serde_json::json!({ "text": text.trim_end() })) } else { text }
    };
    match output.and_then(|(text, code)| say(&as_json(text)).map(|()| code)) {
        Ok(code) => code.into(),
        Err(error) => {
            let mut text = error.to_string();
            for cause in iter::successors(error.source(), |&cause| cause.source()) {
                // Some errors tell their cause themselves.
                let cause_text = cause.to_string();
                if !text.contains(&cause_text) {
                    text = format!("{text}: {cause_text}");
                }
            }
            // There is no other place to report to.
            let _ = writeln!(io::stderr(), "idem: {}", printable(&tables::with_remedy(&text)));
            match error.downcast_ref() {
                Some(Refused::Decision(_)) => exit::REFUSED,
                Some(Refused::NotFound(_)) => exit::NOT_FOUND,
                None if error.is::<Invalid>() => exit::WRONG_ARGUMENTS,
                Some(Refused::Store(_) | Refused::Unknown(_)) | None => exit::FAILED,
            }
            .into()
        }
    }
}

/// Replaces characters that a terminal obeys.
fn printable(text: &str) -> String {
    escape_directions(&text.replace(|it: char| it.is_control() && !matches!(it, '\n' | '\t'), " "))
}

fn say(text: &str) -> Result<(), BoxError> {
    match io::stdout().write_all(printable(text).as_bytes()) {
        // The reader, such as `head`, has seen enough.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

async fn run(arguments: Arguments) -> Output {
    let Arguments { command, database, json, check, overdue, waiting, oldest_message } = arguments;
    if check && command.is_some() {
        return Err(Invalid::new("--check", "used without a command").into());
    }
    let is_sqlite = sqlite::is_chosen(&database);
    let needs_rows = check || matches!(command, Some(Command::Audit(_) | Command::Find { .. }));
    let desk = async || open_desk(&database, needs_rows).await;
    let deciding = async || {
        if !database.demo {
            keyring::may_decide(&*open(&database).await?, keyring::of(&database)?.as_ref()).await?;
        }
        desk().await
    };
    let as_seen = async |(name, version): (String, String)| {
        let desk = deciding().await?;
        // Each demo makes up new operations, so no version that was shown before can match.
        let case =
            if database.demo { desk.find_one(&name).await? } else { desk.as_seen(&name, &version).await? };
        Ok::<_, BoxError>((desk, case))
    };
    let idem = shell::idem(&database);
    match command {
        None => {
            let limits = overview::Limits {
                doubt: database.longest_call.saturating_add(Duration::from_mins(1)),
                overdue: overdue.map(Into::into),
                waiting: waiting.map(Into::into),
                oldest_message: oldest_message.map(Into::into),
            };
            overview::run(&desk().await?, &idem, json, check, limits).await
        }
        Some(Command::Audit(arguments)) => {
            let files = audit::files(arguments, database.demo)?;
            audit::run(&desk().await?, &idem, files, json).await
        }
        Some(Command::Doubts { all }) => look::doubts(&desk().await?, json, all).await,
        Some(Command::Show(arguments)) => show::show(&desk().await?, &idem, &arguments, json).await,
        Some(Command::Find { text }) => find::run(&desk().await?, &text, json).await,
        Some(Command::List(list)) => list::run(&desk().await?, list, json).await,
        Some(Command::Reconcile(arguments)) => reconcile::run(&deciding().await?, arguments, json).await,
        Some(Command::Stop(order)) => stops::run(&deciding().await?, &database, order, true, json).await,
        Some(Command::Retry(order)) => stops::run(&deciding().await?, &database, order, false, json).await,
        Some(Command::Log(arguments)) => look::log(&desk().await?, arguments, json).await,
        Some(Command::Settle(arguments)) => {
            let (desk, case) = as_seen(arguments.seen.clone()).await?;
            decide::settle(&desk, &case, arguments).await
        }
        Some(Command::Answer(arguments)) => {
            let (desk, case) = as_seen(arguments.seen.clone()).await?;
            decide::answer(&desk, &case, arguments).await
        }
        Some(Command::Jobs(arguments))
            if matches!(arguments.action, Some(JobAction::Cancel | JobAction::Discard)) =>
        {
            jobs::run(&deciding().await?, arguments, json).await
        }
        Some(Command::Jobs(arguments)) => jobs::run(&desk().await?, arguments, json).await,
        Some(Command::Outbox { action, which }) => outbox::run(&desk().await?, action, &which, json).await,
        Some(Command::Check { .. }) if is_sqlite => sqlite::check(&database).await,
        Some(Command::Migrate { distribute: Some(_), .. }) if is_sqlite => Err(only_postgres()),
        Some(Command::Migrate { print, no_transaction, .. }) if is_sqlite => {
            sqlite::migrate(&database, print, no_transaction).await
        }
        Some(Command::Backup { file }) => sqlite::backup(&database, &file).await,
        Some(Command::Console { listen, decide }) => {
            let desk = if decide.is_some() { deciding().await? } else { desk().await? };
            serve::console(desk, listen, decide).await
        }
        Some(Command::Check { unrelated_table, durable_without_fsync }) => {
            let settings = unrelated_table.iter().fold(Settings::new(), |all, it| all.unrelated_table(it));
            let settings = if durable_without_fsync { settings.durable_without_fsync() } else { settings };
            tables::check(&connect(&database, settings).await?, keyring::of(&database)?).await
        }
        Some(Command::Migrate { print, no_transaction, distribute }) => {
            tables::migrate(&database, print, no_transaction, distribute).await
        }
        Some(Command::Sweep { keep_answers, keep_decisions }) => {
            tables::sweep(&*open(&database).await?, keep_answers, keep_decisions).await
        }
        Some(Command::Erase { scope, ask }) => erase::run(&database, &scope, &ask, json).await,
        Some(Command::Copy { from, to }) => copy::run(&database, &from, &to, json).await,
        Some(Command::Conformance { jobs, distribute }) => {
            trial::conformance(&database, distribute, jobs).await
        }
        Some(Command::Bench(bench)) => trial::bench(&database, bench, json).await,
        Some(Command::Alerts { dashboard: true }) => {
            Ok((include_str!("dashboard.json").to_owned(), exit::DONE))
        }
        Some(Command::Alerts { dashboard: false }) => Ok((include_str!("alerts.yml").to_owned(), exit::DONE)),
        Some(Command::Completions { shell }) => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "idem", &mut script);
            Ok((String::from_utf8(script)?, exit::DONE))
        }
    }
}

/// An error with the exit code 3.
fn refusal(why: impl Into<String>) -> BoxError {
    Refused::Decision(why.into()).into()
}

fn only_postgres() -> BoxError {
    Invalid::new("--distribute", "used with a Postgres that has Citus").into()
}

/// A command that `needs_rows` fails if the role can see none, since it would report that nothing is wrong.
async fn open_desk(database: &Database, needs_rows: bool) -> Result<Desk, BoxError> {
    let desk = if database.demo {
        Desk::new(Demo::start().await?)
    } else if sqlite::is_chosen(database) {
        Desk::new(sqlite::store_with(database, keyring::of(database)?).await?)
    } else {
        let settings = keyring::of(database)?.into_iter().fold(Settings::new(), Settings::keyring);
        Desk::new(store(database, settings).await?)
    };
    match HiddenRows::of(&desk).await {
        Some(HiddenRows::All(cause)) if needs_rows => return Err(cause.into()),
        Some(HiddenRows::All(cause) | HiddenRows::ByPolicy(cause)) => tracing::warn!("{cause}"),
        None => {}
    }
    Ok(desk.longest_call(database.longest_call.into()))
}

/// Opens the store of either kind.
async fn open(database: &Database) -> Result<Box<dyn Search>, BoxError> {
    if sqlite::is_chosen(database) {
        return Ok(Box::new(sqlite::store(database).await?));
    }
    Ok(Box::new(store(database, Settings::new()).await?))
}

/// Connects, and refuses tables that this version cannot use. A role that may only read can look.
async fn store(database: &Database, settings: Settings) -> Result<PostgresStore, BoxError> {
    let store = connect(database, settings).await?;
    if !store.needs_migration().await? {
        return Ok(store);
    }
    // A log of migrations whose rows are hidden looks like that of a new store.
    let other_cause = match HiddenRows::of(&Desk::new(store.clone())).await {
        Some(HiddenRows::All(cause)) => return Err(cause.into()),
        Some(HiddenRows::ByPolicy(_)) => {
            "Row-level security has this effect too, unless each table has a policy for this role. "
        }
        None => "",
    };
    let (place, _) = store.place().await?;
    let table = database.table.as_deref().unwrap_or("idempotency_key");
    Err(format!(
        "the tables {table} are missing in {place}, or they are too old. {other_cause}If they have another name, set --schema and \
         --table. If the service is new or was updated, run `idem migrate`"
    )
    .into())
}

async fn connect(database: &Database, settings: Settings) -> Result<PostgresStore, BoxError> {
    let pool = PgPoolOptions::new().max_connections(2).acquire_timeout(ANSWERS_WITHIN);
    let (hosts, _) = reach(database).await?;
    let mut settings = settings.for_command().call_timeout(LONGEST_READ)?;
    if let Some(schema) = &database.schema {
        settings = settings.schema(schema)?;
    }
    if let Some(table) = &database.table {
        settings = settings.table(table)?;
    }
    let opened = PostgresStore::connect_with(hosts, pool, settings).await;
    Ok(opened.map_err(|error| error.to_string().replace("Settings::schema", "--schema"))?)
}

/// Reads the address, and tries it, because a pool would only say that it got no connection in time.
async fn reach(database: &Database) -> Result<(Hosts, PgConnectOptions), BoxError> {
    if database.demo {
        return Err(Invalid::new("--demo", "left out, because this command is about real tables").into());
    }
    // An empty URL leaves all to libpq's variables, such as `PGHOST`.
    let url = database.url.as_deref().unwrap_or("postgres://");
    // Postgres goes by many schemes, such as `pg`, so only those of other databases are refused.
    let others = ["mysql", "mariadb", "mssql", "sqlserver", "oracle", "mongodb", "redis"];
    if others.iter().any(|other| url.to_ascii_lowercase().starts_with(other)) {
        return Err(Invalid::new("--database", "a URL that begins with sqlite:// or postgres://").into());
    }
    let hosts: Hosts = url.parse()?;
    // A search is a slow statement, and its SQL is of no use in the terminal.
    let hosts = hosts.map_options(|options| options.application_name("idem").disable_statement_logging());
    let options = hosts.primary().await?;
    let host = options.get_socket().map_or(options.get_host().into(), |socket| socket.display().to_string());
    let advice = if database.is_from_argument { "" } else { ". Set --database or DATABASE_URL" };
    let refused = |error| format!("cannot connect to {host}: {error}{advice}");
    let connect = async |options| PgConnection::connect_with(&options).await;
    let connection = timeout(ANSWERS_WITHIN, Hosts::with_or_without_tls(options.clone(), connect)).await;
    let connection = connection.map_err(|_| refused("no answer within 10 seconds".to_owned()))?;
    let (options, connection) = connection.map_err(|error| match error.to_string() {
        text if text.contains("certificate") || text.contains("TLS") => Hosts::explain(error).to_string(),
        text => refused(text),
    })?;
    connection.close().await?;
    Ok((hosts, options))
}

/// Asks before a write. Without a terminal, `--yes` has to answer.
fn confirm(question: &str, yes: bool) -> Result<bool, BoxError> {
    if yes {
        return Ok(true);
    }
    if !io::stdin().is_terminal() {
        return Err(refusal("there is no terminal to ask on: add --yes"));
    }
    write!(io::stderr(), "{} [y/N] ", printable(question))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

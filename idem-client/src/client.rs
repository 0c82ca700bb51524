//! Records requests, then sends them until there is an answer.

use std::{collections::HashMap, fmt, pin::pin, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use http::{Request, Uri};
use idem_core::{BoxError, StoredResponse, error::Invalid};

use crate::{Budget, Codec, Draft, Error, ErrorKind, Host, Intent, Journal, Retry, Sender, retry::Budgets};

mod attempt;
mod exchange;
mod intents;
mod lock;
mod record;
mod status;

pub use intents::Intents;
use record::server;

/// How often a call of the journal is made while its outcome is unknown.
const TRIES: usize = 3;

/// Adds to one attempt the parts that are not on disk.
type EachAttempt = dyn Fn(&mut Request<bytes::Bytes>) -> Result<(), BoxError> + Send + Sync;

/// Records requests in a journal, then sends them until there is a final response.
///
/// Use one client for a whole process: it is cheap to clone, and its operations share only the budgets for retries. All pauses use
/// tokio's clock, so a test with paused time goes through hours of retries at once.
///
/// ```
/// use async_trait::async_trait;
/// use bytes::Bytes;
/// use http::{Request, Response};
/// use idem_client::{Client, SendError, Sender, Sent, SqliteJournal};
///
/// /// Answers 503 with a `Retry-After` of an hour, then charges.
/// #[derive(Debug, Default)]
/// struct Shop(std::sync::Mutex<Vec<String>>);
///
/// #[async_trait]
/// impl Sender for Shop {
///     async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
///         let mut keys = self.0.lock().unwrap();
///         keys.push(request.headers()["idempotency-key"].to_str().unwrap().to_owned());
///         assert!(keys.iter().all(|key| *key == keys[0]));
///         let answer = Response::builder().header("idempotent-replayed", "false");
///         let answer = if keys.len() == 1 { answer.status(503).header("retry-after", "3600") } else { answer.status(201) };
///         Ok(answer.body(Bytes::new()).unwrap())
///     }
/// }
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?.block_on(async {
/// # let folder = std::env::temp_dir().join(format!("idem-client-{}", std::process::id()));
/// # std::fs::create_dir_all(&folder)?;
/// let journal = SqliteJournal::open(folder.join("intents.db")).await?;
/// let retry = idem_client::Retry::default().within(std::time::Duration::from_hours(2));
/// let client = Client::new(journal, Shop::default()).retry(retry);
///
/// let charge = Request::post("https://shop.example/charges").body(r#"{"amount":1000}"#)?;
/// let intent = client.record("charge order 42", charge).await?; // on disk; the same name gives the same key
/// let Sent::Answered(answer) = client.send(intent).await? else { panic!("two hours are enough") };
/// assert_eq!(answer.status(), 201);
/// # drop(client);
/// # std::fs::remove_dir_all(folder)?;
/// # Ok::<_, Box<dyn std::error::Error>>(()) })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Client(Arc<Core>);

#[derive(Clone)]
struct Core {
    journal: Arc<dyn Journal>,
    sender: Arc<dyn Sender>,
    codec: Option<Arc<dyn Codec>>,
    retry: Retry,
    budgets: Arc<Budgets>,
    max_request: usize,
    host: Arc<Host>,
    hosts: HashMap<String, Arc<Host>>,
    /// Old addresses of servers, and the new ones.
    moved: Vec<(Uri, Uri)>,
    account: Option<String>,
    each_attempt: Arc<EachAttempt>,
}

impl Client {
    /// Opens a client that sends with reqwest and keeps its intents in this file.
    ///
    /// The file is a [`SqliteJournal`](crate::SqliteJournal), in an existing folder on a local disk. Use [`Client::new`] for another
    /// journal or another HTTP client.
    ///
    /// # Errors
    /// `Journal` if the file cannot be used, or is mounted without its folder. `Invalid` if the system has no working TLS.
    #[cfg(all(feature = "sqlite", feature = "reqwest"))]
    pub async fn open(path: impl AsRef<std::path::Path>) -> Result<Self, Error> {
        let sender = crate::Reqwest::new(reqwest::Client::builder)
            .map_err(|error| Error::new(ErrorKind::Invalid, "reqwest cannot start").with_source(error))?;
        Ok(Self::new(crate::SqliteJournal::open(path).await?, sender))
    }

    /// A client with the defaults of [`Retry`], [`Budget`] and [`Host`].
    pub fn new(journal: impl Journal, sender: impl Sender + 'static) -> Self {
        Self(Arc::new(Core {
            journal: Arc::new(journal),
            sender: Arc::new(sender),
            codec: None,
            retry: Retry::default(),
            budgets: Arc::default(),
            max_request: 16 << 20,
            host: Arc::default(),
            hosts: HashMap::new(),
            moved: Vec::new(),
            account: None,
            each_attempt: Arc::new(|_| Ok(())),
        }))
    }

    fn set(mut self, change: impl FnOnce(&mut Core)) -> Self {
        change(Arc::make_mut(&mut self.0));
        self
    }

    /// How often, how long and how fast to retry.
    #[must_use]
    pub fn retry(self, retry: Retry) -> Self {
        self.set(|core| core.retry = retry)
    }

    /// The budget for retries. Each server gets one of this size, which this client and its clones share.
    #[must_use]
    pub fn budget(self, budget: Budget) -> Self {
        self.set(|core| core.budgets = Arc::new(Budgets::new(budget)))
    }

    /// The largest body of a new intent, in bytes; default 16 MiB. Each attempt writes the whole intent again.
    #[must_use]
    pub fn max_request(self, bytes: usize) -> Self {
        self.set(|core| core.max_request = bytes)
    }

    /// The rules of all servers that have no rules of their own.
    #[must_use]
    pub fn host(self, host: Host) -> Self {
        self.set(|core| core.host = Arc::new(host))
    }

    /// The rules of one server. `authority` is its host name, with a port if it is not the usual one: `api.stripe.com`.
    #[must_use]
    pub fn host_at(self, authority: impl Into<String>, host: Host) -> Self {
        self.set(|core| drop(core.hosts.insert(server(&authority.into()), Arc::new(host))))
    }

    /// Says that a server has a new address. Only the scheme, the host and the port count: `https://old.example`.
    ///
    /// Intents that were recorded for the old address are sent to the new one, with the same keys. Recording
    /// one of their names again, with either address, gives the same intent. The server at the new address
    /// has to know the old keys: it is the same service, or has that service's data.
    #[must_use]
    pub fn moved(self, from: Uri, to: Uri) -> Self {
        self.set(|core| core.moved.push((from, to)))
    }

    /// Changes requests before the journal stores them, for example to keep secrets out of it.
    #[must_use]
    pub fn codec(self, codec: impl Codec) -> Self {
        self.set(|core| core.codec = Some(Arc::new(codec)))
    }

    /// Calls `add` before each attempt, to add the parts of a request that the journal does not store, such
    /// as the current credentials. `add` must not change the method, the address, the body or the key.
    ///
    /// `account` is the stable id of the account whose credentials `add` uses, and never a token. It has 1 to
    /// 255 bytes, and the client stores it with each request that it records (each *intent*).
    ///
    /// Suppose that Ann's charge is unfinished when Bob signs in on the same device. Under Bob's token, the
    /// server would take Ann's key for a new payment. So a client neither lists nor touches the intents of
    /// another account. For each account that signs in, clone the client, call this method on the clone, and
    /// let `add` use only that account's token. Then call `record` and `send` for that account's requests on
    /// the client that this method returns.
    ///
    /// An intent has no account if it was recorded by a client without `each_attempt`. Every client of the
    /// journal lists such an intent, and sends it with its own credentials.
    ///
    /// If `add` returns an error, the call that makes the attempt fails with `Unsendable`, and the intent
    /// stays in the journal. The innermost cause of `add`'s error appears in the `Unsendable` error and in
    /// the log. Of an HTTP URL in that text, at most the host is shown.
    #[must_use]
    pub fn each_attempt(
        self,
        account: impl fmt::Display,
        add: impl Fn(&mut Request<bytes::Bytes>) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> Self {
        self.set(|core| (core.account, core.each_attempt) = (Some(account.to_string()), Arc::new(add)))
    }

    /// Records a request as an intent, under a name of your own, and gives it a key. The intent is on disk when this returns.
    ///
    /// The same name always gives the same intent. So a second click in the UI, or the process after a crash,
    /// continues with the first key. A name has 1 to 255 bytes, such as `charge order 42`. The request is an
    /// `http::Request` or a [`Draft`].
    ///
    /// # Errors
    /// * `OtherDraft` if another request is recorded under this name.
    /// * `OtherAccount` if another account has recorded this name.
    /// * `Invalid` if the request cannot be sent, is too large or holds credentials.
    /// * `Journal` if the journal or the codec failed: make the same call again.
    ///
    /// # Cancel safety
    /// After a dropped call, the intent is in the journal or not. The next call with this name settles that.
    pub async fn record(&self, name: &str, request: impl Into<Draft>) -> Result<Intent, Error> {
        self.0.record(name, request.into()).await
    }

    /// Sends an intent until there is a final response or a limit of [`Retry`] is reached.
    ///
    /// The response is in the journal before this returns it. An intent that has a response is not sent
    /// again. While another caller sends the same intent, this call waits for the outcome.
    ///
    /// # Errors
    /// * `Unsendable` if the sender refuses the request, or `each_attempt` failed.
    /// * `KeyReused` if the server says that the key stands for another request.
    /// * `OtherAccount` if another account has recorded the intent.
    /// * `Gone` if the intent was removed.
    /// * `Journal` if the journal or the codec failed: record the same name again, and send the intent that
    ///   you get.
    ///
    /// # Cancel safety
    /// A dropped call sends nothing more. Its last request may have been carried out. The intent stays in the
    /// journal, and the next call continues with the same key.
    pub async fn send(&self, intent: Intent) -> Result<crate::Sent, Error> {
        self.0.check_account(&intent.entry)?;
        self.0.send(intent).await
    }

    /// Sends each [unfinished](Self::unfinished) intent once, 64 at a time and in no order, and reports the
    /// outcome of each with its name.
    ///
    /// Call it when a process starts, because a crash may have interrupted some intents, and then every few
    /// minutes. It leaves out intents that are recorded while it runs. If an earlier call has given up after
    /// a response with `Retry-After`, this call does not wait for that time.
    ///
    /// It sends no intent that is [too old](Self::too_old), but reports each of those in every call. To end
    /// the reports, [look the operation up](Intent::needs_look_up), and then [`settle`](Self::settle) or
    /// [`forget`](Self::forget) the intent.
    ///
    /// ```no_run
    /// # async fn example(client: idem_client::Client) -> Result<(), idem_client::Error> {
    /// use idem_client::Sent;
    ///
    /// client.resume(|name, sent| match sent {
    ///     Ok(Sent::Answered(answer)) => println!("{name}: {}", answer.status()),
    ///     Ok(Sent::Unknown(intent)) if intent.needs_look_up() => eprintln!("{name}: look it up"),
    ///     Ok(Sent::Unknown(_)) => {} // the next call sends it again
    ///     Err(error) => eprintln!("{name}: {error}"),
    /// })
    /// .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Journal` if the journal failed. An intent that cannot be read is reported, and does not stop the others.
    ///
    /// # Cancel safety
    /// As for [`send`](Self::send).
    pub async fn resume(
        &self,
        mut report: impl FnMut(&str, Result<crate::Sent, Error>),
    ) -> Result<(), Error> {
        const AT_ONCE: usize = 64;
        // An intent whose server does not answer must not hold up the others.
        let once = self.0.retry.failures(1).within(self.0.retry.attempt_within);
        let (once, begun) = (self.clone().retry(once), self.0.journal.now());
        let (mut unfinished, mut sending) =
            (Intents::new(Arc::clone(&self.0), None), FuturesUnordered::new());
        let mut too_old = 0_usize;
        let mut is_last = false;
        loop {
            while !is_last && sending.len() < AT_ONCE {
                let last = unfinished.last().to_owned();
                let next = {
                    let mut next = pin!(unfinished.next());
                    loop {
                        tokio::select! {
                            next = &mut next => break next,
                            // The attempts may hold all connections of the journal, so they must go on.
                            Some(ended) = sending.next() => {
                                let (name, sent): (String, _) = ended;
                                report(&name, sent);
                            }
                        }
                    }
                };
                match next {
                    Ok(Some(intent)) if intent.entry.recorded_at > begun => {}
                    Ok(Some(intent)) if intent.needs_look_up() => {
                        too_old += 1;
                        report(unfinished.last(), Ok(crate::Sent::Unknown(intent)));
                    }
                    Ok(Some(intent)) => {
                        let (once, name) = (&once, intent.name().to_owned());
                        sending.push(async move { (name, once.send(intent).await) });
                    }
                    Ok(None) => is_last = true,
                    Err(error) if unfinished.last() == last => return Err(error),
                    Err(error) => report(unfinished.last(), Err(error)),
                }
            }
            let Some((name, sent)) = sending.next().await else { break };
            report(&name, sent);
        }
        if unfinished.of_others > 0 {
            tracing::warn!(
                intents = unfinished.of_others,
                "intents without a response wait for a client of their own account"
            );
        }
        if too_old > 0 {
            tracing::warn!(
                intents = too_old,
                "intents without a response are too old to be sent again, and may have happened; see `Client::too_old`"
            );
        }
        Ok(())
    }

    /// Goes through all intents that have no response and may still be sent. [`resume`](Self::resume) sends
    /// them.
    pub fn unfinished(&self) -> Intents {
        Intents::new(Arc::clone(&self.0), Some(false))
    }

    /// Goes through the intents without a response that are never sent again: their servers may have
    /// forgotten the keys.
    ///
    /// They get no new key, because the operation may have happened. Look the operation up, then [`settle`](Self::settle) or
    /// [`forget`](Self::forget) the intent.
    pub fn too_old(&self) -> Intents {
        Intents::new(Arc::clone(&self.0), Some(true))
    }

    /// Ends an intent with the response that you found out. Every later call with its name gets this
    /// response.
    ///
    /// # Errors
    /// `OtherAccount`. `Gone` if the intent was removed. `Journal` if the journal failed.
    pub async fn settle(&self, intent: Intent, answer: StoredResponse) -> Result<(), Error> {
        self.0.check_account(&intent.entry)?;
        self.0.end(&intent.entry, answer).await.map(drop)
    }

    /// Removes an intent, with or without a response. The next request with its name is a new operation with
    /// a new key.
    ///
    /// Leave this decision to a person. If the operation has happened after all, the next request with this
    /// name charges the card a second time. `checked` says how that person knows that the operation did not
    /// happen, such as `no payment for order 42 at the provider`, and goes to the log.
    ///
    /// # Errors
    /// `Invalid` if `checked` is empty. `OtherAccount`. `Gone` if the intent was removed. `Journal` if the journal failed, or the intent is being
    /// sent or has changed since you got it.
    pub async fn forget(&self, intent: Intent, checked: &str) -> Result<(), Error> {
        if checked.trim().is_empty() {
            return Err(Invalid::new("checked", "the reason why a new key is safe").seen(0_u32).into());
        }
        let entry = &intent.entry;
        self.0.check_account(entry)?;
        if entry.progress.busy_until > self.0.journal.now() && entry.progress.answer.is_none() {
            return Err(Error::new(ErrorKind::Journal, "the intent is being sent: forget it after its end"));
        }
        // Only the entry that the person has seen, because another caller may have got an answer since.
        if self.0.journal.remove(entry).await? {
            tracing::warn!(key = ?entry.key, checked, "an intent was forgotten; its name gets a new key");
            return Ok(());
        }
        self.0.entry(entry).await?;
        Err(Error::new(ErrorKind::Journal, "the intent has changed since you got it: check it again"))
    }

    /// Removes the intents that got their response more than `kept_for` ago, and returns how many. Call it at
    /// the start or once a day, because nothing else removes them.
    ///
    /// The name of a removed intent gets a new key when it is recorded again, so its card would be charged
    /// again. Make `kept_for` longer than the time in which your code could ask for the same operation again.
    ///
    /// # Errors
    /// `Journal` if the journal failed.
    pub async fn sweep(&self, kept_for: Duration) -> Result<usize, Error> {
        /// A short transaction does not hold up the other callers.
        const AT_ONCE: usize = 1000;
        let journal = &self.0.journal;
        let Some(before) = journal.now().checked_sub(kept_for) else { return Ok(0) };
        let mut removed = 0;
        loop {
            let last = journal.sweep(before, AT_ONCE).await?;
            removed += last;
            if last < AT_ONCE {
                return Ok(removed);
            }
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("journal", &self.0.journal)
            .field("sender", &self.0.sender)
            .field("retry", &self.0.retry)
            .finish_non_exhaustive()
    }
}

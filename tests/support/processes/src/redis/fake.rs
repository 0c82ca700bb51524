//! A Redis that gives wrong answers.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::BytesMut;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Handle,
};

use crate::{
    BadReply, Redis,
    background::Background,
    redis::{question::Question, replies::BadReplies, resp::Message},
};

/// Answers instead of a real Redis. Gives wrong answers to commands with a key, by a seeded plan.
///
/// The real server runs the commands, including scripts, and the wrong answers are made from its real answers. So a stale value
/// is a value that the client has written, in the client's own format, and "no such key" is the command's real answer for a
/// missing key. Commands without a key (`HELLO`, `PING`, `SCRIPT LOAD` and others) always get the true answer, because a client
/// must be able to connect. On average every fourth command with a key gets the true answer too.
///
/// One seed gives one plan: the kind of wrong answer for the first command, the second, and so on, in the order of arrival over
/// all connections. The fake works while the test's runtime is blocked or its clock is stopped.
///
/// ```no_run
/// # async fn test() {
/// use idem_test_support::{FakeRedis, BadReply, redis};
///
/// let fake = FakeRedis::before(redis(), 7).await;
/// // … a client of `fake.url()` is at work …
/// assert!(fake.count(BadReply::Stale) > 0);
/// fake.only(&[]); // honest from now on
/// # }
/// ```
#[derive(Debug)]
pub struct FakeRedis {
    url: String,
    replies: Arc<Mutex<BadReplies>>,
    _background: Background,
}

impl FakeRedis {
    /// Starts a fake in front of `server`, with [all kinds](BadReply::ALL) of wrong answers.
    ///
    /// # Panics
    ///
    /// Panics if it cannot listen on loopback.
    pub async fn before(server: &Redis, seed: u64) -> Self {
        let (background, listener, addr) = Background::listen().await;
        let replies = Arc::new(Mutex::new(BadReplies::new(seed)));
        background.handle().spawn(accept(listener, server.addr(), Arc::clone(&replies)));
        Self { url: server.url_at(&addr.to_string()), replies, _background: background }
    }

    /// The URL of the fake, with the login of the real server.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Uses only these kinds of wrong answers from now on. A kind that is given twice is used twice as often. With an empty list
    /// all answers are true. A connection that has stopped answering stays silent.
    pub fn only(&self, kinds: &[BadReply]) {
        lock(&self.replies).only(kinds);
    }

    /// The number of wrong answers of this kind.
    pub fn count(&self, kind: BadReply) -> usize {
        lock(&self.replies).count(kind)
    }
}

async fn accept(listener: TcpListener, server: String, replies: Arc<Mutex<BadReplies>>) {
    // `accept` fails only if there are no file descriptors left. Then the test fails for the same reason.
    while let Ok((client, _)) = listener.accept().await {
        let (server, replies) = (server.clone(), Arc::clone(&replies));
        Handle::current().spawn(async move {
            // For the client, a missing server looks like a broken connection: closed.
            if let Ok(server) = TcpStream::connect(server).await {
                let nothing = BytesMut::new;
                drop(Session { client, server, asked: nothing(), answered: nothing(), replies }.run().await);
            }
        });
    }
}

/// One client, with its own connection to the real server.
struct Session {
    client: TcpStream,
    server: TcpStream,
    asked: BytesMut,
    answered: BytesMut,
    replies: Arc<Mutex<BadReplies>>,
}

impl Session {
    async fn run(mut self) -> io::Result<()> {
        self.client.set_nodelay(true)?;
        self.server.set_nodelay(true)?;
        while let Some(command) = read(&mut self.client, &mut self.asked).await? {
            let Some(question) = Question::of(&command) else {
                let truth = self.ask(&command).await?;
                self.client.write_all(&truth.bytes).await?;
                continue;
            };
            let mut plan = lock(&self.replies).plan();
            let truth = match plan.sends(&question, command) {
                Some(command) => Some(self.ask(&command).await?),
                None => None,
            };
            let answer = lock(&self.replies).answer(plan, &question, truth);
            match answer {
                Some(answer) => self.client.write_all(&answer).await?,
                None => return self.be_silent().await,
            }
        }
        Ok(())
    }

    async fn ask(&mut self, command: &Message) -> io::Result<Message> {
        self.server.write_all(&command.bytes).await?;
        while let Some(answer) = read(&mut self.server, &mut self.answered).await? {
            if !answer.is_push() {
                return Ok(answer);
            }
            self.client.write_all(&answer.bytes).await?;
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    /// Waits until the client gives up.
    async fn be_silent(&mut self) -> io::Result<()> {
        while read(&mut self.client, &mut self.asked).await?.is_some() {}
        Ok(())
    }
}

/// The next message, or `None` at the end of the connection.
async fn read(from: &mut TcpStream, buffer: &mut BytesMut) -> io::Result<Option<Message>> {
    loop {
        if let Some(message) = Message::take(buffer) {
            return Ok(Some(message));
        }
        if from.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

fn lock(replies: &Mutex<BadReplies>) -> MutexGuard<'_, BadReplies> {
    replies.lock().unwrap_or_else(PoisonError::into_inner)
}

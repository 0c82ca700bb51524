//! One proxied connection: it copies bytes both ways and applies the planned faults.

use std::{collections::VecDeque, io};

use bytes::BytesMut;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::watch,
};

use crate::{
    frames::{Frame, Frames, Opening},
    plan::{Fault, Held, Planned, SharedPlan},
    session::{Answer, Request, Session},
};

/// The state of the network between a proxy's clients and its server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Network {
    /// No byte moves in either direction.
    pub(crate) frozen: bool,
    /// New connections are closed at once.
    pub(crate) refuse: bool,
    /// Counts the calls of `cut_all`. A connection ends when this count changes.
    pub(crate) cuts: u64,
}

/// A client and its server.
pub(crate) struct Connection {
    from_client: OwnedReadHalf,
    to_client: OwnedWriteHalf,
    from_server: OwnedReadHalf,
    to_server: OwnedWriteHalf,
    traffic: Traffic,
    network: watch::Receiver<Network>,
    /// The number of cuts when the connection was accepted.
    cuts: u64,
}

/// The state of a connection, without its sockets.
struct Traffic {
    plan: SharedPlan,
    session: Session,
    client_frames: Frames,
    server_frames: Frames,
    to_client: BytesMut,
    to_server: BytesMut,
    /// The answers that the server still has to send, oldest first.
    owed: VecDeque<Owed>,
    held: Option<(Request, Planned, Held)>,
    client: Client,
    /// Closes both sides once the client has got its remaining answers.
    closing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    Connected,
    /// The client has left, or the plan cut it off. It sends nothing more and gets nothing more.
    Gone,
}

/// An expected answer, and the plan for it.
struct Owed {
    answer: Answer,
    fate: Fate,
}

enum Fate {
    Deliver,
    /// The answer is lost. Both sides are closed at its end.
    Lose(Planned),
    /// The answer is lost. Both sides stay open.
    Keep(Planned),
    /// The answer is delivered if the client is still connected. The release of the statement waits for the end of the answer.
    Released(#[expect(dead_code, reason = "dropped when the answer has come; the drop is the message")] Held),
}

impl Connection {
    pub(crate) fn new(
        client: TcpStream,
        server: TcpStream,
        plan: SharedPlan,
        network: watch::Receiver<Network>,
        cuts: u64,
    ) -> Self {
        // As both ends do. Otherwise the second part of a message waits 40 ms for an acknowledgement.
        for socket in [&client, &server] {
            drop(socket.set_nodelay(true));
        }
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        let traffic = Traffic {
            plan,
            session: Session::default(),
            client_frames: Frames::of_client(),
            server_frames: Frames::of_server(),
            to_client: BytesMut::new(),
            to_server: BytesMut::new(),
            owed: VecDeque::new(),
            held: None,
            client: Client::Connected,
            closing: false,
        };
        Self { from_client, to_client, from_server, to_server, traffic, network, cuts }
    }

    pub(crate) async fn run(mut self) {
        let traffic = &mut self.traffic;
        while !traffic.is_over() {
            let Network { frozen, cuts, .. } = *self.network.borrow_and_update();
            if cuts != self.cuts {
                return;
            }
            if traffic.client == Client::Gone {
                drop(self.to_client.shutdown().await);
            }
            let connected = traffic.client == Client::Connected;
            let released = released(traffic.held.as_ref());
            tokio::select! {
                changed = self.network.changed() => if changed.is_err() { return },
                () = released, if !frozen => traffic.release(),
                read = self.from_client.read_buf(traffic.client_frames.buffer()), if connected && !frozen => {
                    if is_end(&read) { traffic.client = Client::Gone; }
                    traffic.hear_client();
                }
                read = self.from_server.read_buf(traffic.server_frames.buffer()), if !traffic.closing && !frozen => {
                    if is_end(&read) { traffic.closing = true; }
                    traffic.hear_server();
                }
                written = self.to_client.write_buf(&mut traffic.to_client),
                    if connected && !traffic.to_client.is_empty() && !frozen => {
                    if is_end(&written) { traffic.client = Client::Gone; }
                }
                written = self.to_server.write_buf(&mut traffic.to_server),
                    if !traffic.to_server.is_empty() && !frozen => {
                    if is_end(&written) { traffic.closing = true; }
                }
            }
        }
    }
}

/// A closed side and a broken side are treated alike: no more bytes come from there.
fn is_end(moved: &io::Result<usize>) -> bool {
    matches!(moved, Ok(0) | Err(_))
}

/// Completes when the held statement is released. Never completes if no statement is held.
fn released(held: Option<&(Request, Planned, Held)>) -> impl Future<Output = ()> + use<> {
    let progress = held.map(|(_, strike, _)| strike.progress.subscribe());
    async {
        match progress {
            // The connection holds a sender, so the channel cannot close.
            Some(mut progress) => drop(progress.wait_for(|progress| progress.released).await),
            None => std::future::pending().await,
        }
    }
}

impl Traffic {
    fn is_over(&self) -> bool {
        match self.client {
            Client::Connected => self.closing && self.to_client.is_empty(),
            // The server still gets what the client sent, and planned faults still happen.
            Client::Gone => {
                self.closing || (self.to_server.is_empty() && self.held.is_none() && !self.is_watched())
            }
        }
    }

    fn is_watched(&self) -> bool {
        self.owed.iter().any(|owed| match owed.fate {
            Fate::Deliver => false,
            Fate::Lose(_) | Fate::Keep(_) | Fate::Released(_) => true,
        })
    }

    /// Forwards the client's messages, up to a statement that is held.
    fn hear_client(&mut self) {
        while self.held.is_none() && !self.closing {
            let Some(frame) = self.client_frames.next() else { return };
            if frame.opening() == Some(Opening::Encryption) {
                // The proxy cannot read encrypted messages. It answers "no", and the client continues without encryption.
                self.to_client.extend_from_slice(b"N");
            } else if let Some(request) = self.session.take(&frame) {
                match self.plan.judge(&request.statements) {
                    None => self.pass(&request, Fate::Deliver),
                    Some((fault, strike)) => self.strike(request, fault, strike),
                }
            }
        }
    }

    fn strike(&mut self, request: Request, fault: Fault, strike: Planned) {
        match fault {
            Fault::LoseRequest => {
                strike.strike();
                self.closing = true;
            }
            Fault::LoseReply => self.pass(&request, Fate::Lose(strike)),
            Fault::KeepReply => self.pass(&request, Fate::Keep(strike)),
            Fault::Hold | Fault::Late => {
                let held = strike.hold();
                self.held = Some((request, strike, held));
                if fault == Fault::Late {
                    self.client = Client::Gone;
                    self.to_client.clear();
                }
            }
        }
    }

    fn pass(&mut self, request: &Request, fate: Fate) {
        self.to_server.extend_from_slice(&request.bytes);
        let owed = Owed { answer: request.answer, fate };
        match (&owed.answer, &owed.fate) {
            // A flushed statement is recorded only if a fault waits for its end.
            (Answer::None, _) | (Answer::Statement, Fate::Deliver) => {}
            (Answer::Ready | Answer::Statement, _) => self.owed.push_back(owed),
        }
    }

    /// Forwards the held statement, and then the client's later messages.
    fn release(&mut self) {
        if let Some((request, _, held)) = self.held.take() {
            self.pass(&request, Fate::Released(held));
        }
        self.hear_client();
    }

    /// Forwards the server's messages, except answers that must be lost.
    fn hear_server(&mut self) {
        while let Some(frame) = self.server_frames.next() {
            self.answer(&frame);
        }
    }

    fn answer(&mut self, frame: &Frame) {
        let lost = matches!(self.owed.front(), Some(Owed { fate: Fate::Lose(_) | Fate::Keep(_), .. }));
        if self.client == Client::Connected && !lost {
            self.to_client.extend_from_slice(&frame.bytes);
        }
        if !self.owed.front().is_some_and(|owed| owed.answer.ends_with(frame.tag)) {
            return;
        }
        match self.owed.pop_front().map(|owed| owed.fate) {
            Some(Fate::Lose(strike)) => {
                strike.strike();
                self.closing = true;
            }
            Some(Fate::Keep(strike)) => strike.strike(),
            Some(Fate::Deliver | Fate::Released(_)) | None => {}
        }
    }
}

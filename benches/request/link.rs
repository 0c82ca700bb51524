//! A link to the server that delays and counts round trips. It uses threads, since tokio's timer is too coarse.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
        mpsc::{self, Receiver},
    },
    thread,
    time::Duration,
};

use tokio::time::Instant;

pub(crate) struct Link {
    pub(crate) port: u16,
    trips: Arc<AtomicU32>,
}

impl Link {
    pub(crate) fn to(server: String, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let link = Self { port: listener.local_addr().expect("an address").port(), trips: Arc::default() };
        let trips = Arc::clone(&link.trips);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (server, trips) = (TcpStream::connect(&server).expect("the server"), Arc::clone(&trips));
                thread::spawn(move || connect(&client, &server, delay, &trips));
            }
        });
        link
    }

    pub(crate) fn trips(&self) -> u32 {
        self.trips.load(Relaxed)
    }
}

/// Delivers each chunk of the client one delay after it was read, however many are under way. A round trip
/// begins when the client speaks after the server.
fn connect(client: &TcpStream, server: &TcpStream, delay: Duration, trips: &AtomicU32) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let is_answered = &AtomicBool::new(true);
    let (line, under_way) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| reply(server, client, is_answered));
        scope.spawn(|| deliver(under_way, server));
        read_chunks(client, move |chunk| {
            if is_answered.swap(false, Relaxed) {
                trips.fetch_add(1, Relaxed);
            }
            line.send((Instant::now() + delay, chunk.to_vec())).map_err(io::Error::other)
        })
    })
}

/// Writes each chunk when it is due.
fn deliver(under_way: Receiver<(Instant, Vec<u8>)>, mut server: &TcpStream) -> io::Result<()> {
    for (due, chunk) in under_way {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        server.write_all(&chunk)?;
    }
    server.shutdown(Shutdown::Both)
}

/// Forwards the chunks of the server at once.
fn reply(server: &TcpStream, mut client: &TcpStream, is_answered: &AtomicBool) -> io::Result<()> {
    read_chunks(server, |chunk| {
        is_answered.store(true, Relaxed);
        client.write_all(chunk)
    })?;
    client.shutdown(Shutdown::Both)
}

fn read_chunks(mut from: &TcpStream, mut handle: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        handle(buffer.split_at(read).0)?;
    }
    Ok(())
}

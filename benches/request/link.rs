//! A link to the server that delays and counts round trips. It uses threads, since tokio's timer is too coarse.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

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

/// A round trip begins when the client speaks after the server.
fn connect(client: &TcpStream, server: &TcpStream, delay: Duration, trips: &AtomicU32) -> io::Result<()> {
    let is_answered = AtomicBool::new(true);
    thread::scope(|scope| {
        scope.spawn(|| forward(server, client, || is_answered.store(true, Relaxed)));
        forward(client, server, || {
            if is_answered.swap(false, Relaxed) {
                trips.fetch_add(1, Relaxed);
                thread::sleep(delay);
            }
        })
    })
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, before: impl Fn()) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        before();
        to.write_all(buffer.split_at(read).0)?;
    }
    to.shutdown(Shutdown::Both)
}

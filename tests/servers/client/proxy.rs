//! An HTTP/1.1 proxy that loses, repeats, changes and answers requests.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use fastrand::Rng;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    LoseRequest,
    LoseAnswer,
    CutAnswer,
    /// Forwards the request, and answers 504.
    TimeOut,
    Repeat,
    CutBody,
    GrowBody,
    DropKey,
    AddQuery,
    /// Answers by itself, with this status and content type.
    Refuse(u16, &'static str),
    Pass,
}

/// The faults that each order has met.
pub(crate) type Faults = Arc<Mutex<HashMap<u64, Vec<Fault>>>>;

fn draw(faults: &Faults, order: u64) -> Fault {
    let mut faults = faults.lock().expect("no panic");
    let met = faults.entry(order).or_default();
    let mut rng = Rng::with_seed((order << 8) + met.len() as u64).fork();
    let kind = rng.choice(["text/plain", "text/html", "application/json"]).expect("one");
    let fault = match rng.u8(..20) {
        0 => Fault::LoseRequest,
        1..=3 => Fault::LoseAnswer,
        4 => Fault::CutAnswer,
        5 => Fault::TimeOut,
        6 => Fault::Repeat,
        7 => Fault::CutBody,
        8 => Fault::GrowBody,
        9 => Fault::DropKey,
        10 => Fault::AddQuery,
        11..=13 => Fault::Refuse(rng.u16(400..432), kind),
        14 => Fault::Refuse(rng.choice([200, 302, 503]).expect("one"), "text/html"),
        _ => Fault::Pass,
    };
    met.push(fault);
    fault
}

pub(crate) async fn start(server: SocketAddr) -> (String, Faults) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, faults) = (listener.local_addr().expect("an address"), Faults::default());
    let shared = Arc::clone(&faults);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(client), server, Arc::clone(&shared)));
        }
    });
    (address.to_string(), faults)
}

async fn serve(mut client: BufReader<TcpStream>, server: SocketAddr, faults: Faults) -> io::Result<()> {
    let mut head = String::new();
    while client.read_line(&mut head).await? > 2 {}
    let Some(body) = head.lines().find_map(|line| line.strip_prefix("order: ")) else { return Ok(()) };
    client.read_exact(&mut vec![0; body.len()]).await?;
    let forward = |head, body| exchange(server, head, body, 0);
    let (keyless, moved) = (head.replace("idempotency-key", "other"), head.replace(" HTTP/", "?via=b HTTP/"));
    let grown = body.repeat(101);
    let answer = match draw(&faults, body.parse().expect("a number")) {
        Fault::LoseRequest => String::new(),
        Fault::LoseAnswer => forward(&head, body).await.map(|_| String::new())?,
        Fault::CutAnswer => {
            let mut answer = forward(&head, body).await?;
            answer.truncate(answer.len().saturating_sub(3));
            answer
        }
        Fault::TimeOut => forward(&head, body).await.map(|_| own(504, "text/plain"))?,
        Fault::Repeat => forward(&head, body).await.and(forward(&head, body).await)?,
        Fault::CutBody => exchange(server, &head, body, 1).await?,
        Fault::GrowBody => forward(&head, &grown).await?,
        Fault::DropKey => forward(&keyless, body).await?,
        Fault::AddQuery => forward(&moved, body).await?,
        Fault::Refuse(status, kind) => own(status, kind),
        Fault::Pass => forward(&head, body).await?,
    };
    client.write_all(answer.as_bytes()).await
}

fn own(status: u16, kind: &str) -> String {
    format!(
        "HTTP/1.1 {status} Proxy\r\nconnection: close\r\ncontent-type: {kind}\r\ncontent-length: 2\r\n\r\n{{}}"
    )
}

/// Announces `missing` bytes more than it sends.
async fn exchange(server: SocketAddr, head: &str, body: &str, missing: usize) -> io::Result<String> {
    let lines: Vec<_> = head.trim_end().lines().filter(|line| !line.starts_with("content-length")).collect();
    let (head, length) = (lines.join("\r\n"), body.len() + missing);
    let mut server = TcpStream::connect(server).await?;
    server
        .write_all(
            format!("{head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}").as_bytes(),
        )
        .await?;
    if missing > 0 {
        server.shutdown().await?;
    }
    let mut answer = String::new();
    server.read_to_string(&mut answer).await?;
    Ok(answer)
}

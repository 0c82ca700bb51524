//! Single commands for setting up a server. They block.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    time::Duration,
};

use bytes::BytesMut;

use crate::{process::poll, redis::resp::Message};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Sentinels and cluster nodes exchange messages several times a second, and need two seconds at the start.
const COME_TRUE_WITHIN: Duration = Duration::from_secs(30);

/// The answer, with a space between its words.
pub(crate) fn ask(addr: &str, command: &[&str]) -> io::Result<String> {
    let mut server = TcpStream::connect(addr)?;
    server.set_read_timeout(Some(ANSWER_WITHIN))?;
    server.write_all(&Message::command(command).bytes)?;
    let mut buffer = BytesMut::new();
    let mut part = [0; 4096];
    loop {
        if let Some(answer) = Message::take(&mut buffer) {
            let text = String::from_utf8_lossy(&answer.words().join(&b' ')).into_owned();
            return if answer.is_error() { Err(io::Error::other(text)) } else { Ok(text) };
        }
        match server.read(&mut part)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => buffer.extend_from_slice(part.get(..length).unwrap_or_default()),
        }
    }
}

/// Sends a command to a server.
pub(crate) fn tell(addr: &str, command: &[&str]) -> io::Result<()> {
    let refused = |error: io::Error| failed(addr, command, &error.to_string());
    ask(addr, command).map(drop).map_err(refused)
}

/// Repeats the command until the answer contains all of `parts`.
pub(crate) fn until(addr: &str, command: &[&str], parts: &[&str]) -> io::Result<()> {
    let mut last = String::new();
    let came_true = poll(COME_TRUE_WITHIN, || {
        last = ask(addr, command).unwrap_or_else(|error| error.to_string());
        parts.iter().all(|part| last.contains(part)).then_some(())
    });
    came_true
        .ok_or_else(|| failed(addr, command, &format!("waited for {parts:?}; the last answer was {last}")))
}

fn failed(addr: &str, command: &[&str], why: &str) -> io::Error {
    // The command may contain thousands of slots.
    let command = command.iter().take(4).copied().collect::<Vec<_>>().join(" ");
    io::Error::other(format!("{command} at {addr}: {why}"))
}

//! A server starts on demand and ends after its use.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use idem_test_support::Redis;

/// The answer of the server behind `url` to one command. `None` if there is no server.
fn ask(url: &str, command: &str) -> Option<String> {
    let mut server = TcpStream::connect(url.trim_start_matches("redis://")).ok()?;
    server.write_all(format!("{command}\r\nQUIT\r\n").as_bytes()).ok()?;
    let mut answer = String::new();
    server.read_to_string(&mut answer).ok()?;
    Some(answer.strip_suffix("+OK\r\n")?.to_owned())
}

#[tokio::test]
async fn a_server_keeps_its_address_and_forgets_its_keys() {
    let server = Redis::own().await;
    let url = server.url();
    for crash in [true, false] {
        assert_eq!(ask(&url, "SET kept 1").unwrap(), "+OK\r\n");
        if crash {
            server.kill().await;
        } else {
            server.stop().await;
        }
        assert_eq!(ask(&url, "PING"), None, "it is really down");
        server.start().await;
        assert_eq!(server.url(), url);
        assert_eq!(ask(&url, "EXISTS kept").unwrap(), ":0\r\n");
    }
    assert_eq!(server.log().matches("Ready to accept connections").count(), 3);
    drop(server);
    assert_eq!(ask(&url, "PING"), None, "a dropped server is gone");
}

#[tokio::test]
async fn a_server_of_ones_own_has_the_settings_given() {
    let server = Redis::with(&[("maxmemory", "3mb"), ("maxmemory-policy", "allkeys-lru")]).await;
    assert!(ask(&server.url(), "CONFIG GET maxmemory").unwrap().contains("3145728"));
    assert!(ask(&server.url(), "CONFIG GET maxmemory-policy").unwrap().contains("allkeys-lru"));
}

#[tokio::test]
async fn a_paused_server_answers_when_it_goes_on() {
    let server = Redis::own().await;
    server.pause().await;
    let mut client = TcpStream::connect(server.url().trim_start_matches("redis://")).unwrap();
    client.write_all(b"PING\r\n").unwrap();
    client.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    client.read_exact(&mut [0; 1]).expect_err("nothing comes");
    server.resume().await;
    client.set_read_timeout(None).unwrap();
    let mut answer = [0; 7];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"+PONG\r\n");
    server.pause().await;
    server.stop().await;
    assert_eq!(ask(&server.url(), "PING"), None, "a paused one can be stopped too");
}

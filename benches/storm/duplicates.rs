//! Each key is sent to every server at once, over HTTP, and again until it has its answer.

use std::time::Duration;

use reqwest::Client;
use tokio::{task::JoinSet, time::Instant};
use uuid::Uuid;

use crate::server::Server;
use figures::{Spread, take_turns};

#[derive(Clone, Copy)]
pub(crate) struct Storm {
    pub(crate) servers: usize,
    pub(crate) keys: usize,
    /// The time of the handler.
    pub(crate) work: Duration,
    pub(crate) rounds: usize,
}

struct Round {
    requests: f64,
    claims: f64,
    seconds: f64,
}

impl Storm {
    pub(crate) async fn compare(self, postgres: &str, redis: &str) {
        let fleets = ["", redis]
            .map(|redis| (0..self.servers).map(|_| Server::start(postgres, redis)).collect::<Vec<_>>());
        let client = Client::builder().no_proxy().build().expect("a client");
        println!(
            "\n{} keys, each sent to {} processes, and a handler of {:?}",
            self.keys, self.servers, self.work
        );
        println!("  duplicates  store           requests  claims in Postgres  seconds to the last answer");
        for route in ["waiting", "retrying"] {
            let all =
                take_turns(self.rounds, &fleets, async |fleet| self.round(&client, fleet, route).await).await;
            for (store, rounds) in ["Postgres", "Redis in front"].into_iter().zip(all) {
                let median =
                    |figure: fn(&Round) -> f64| Spread::of(rounds.iter().map(figure).collect()).median;
                let (requests, claims, seconds) =
                    (median(|it| it.requests), median(|it| it.claims), median(|it| it.seconds));
                println!("  {route:<11} {store:<14} {requests:>9.0} {claims:>19.0} {seconds:>27.2}");
            }
        }
    }

    async fn round(self, client: &Client, fleet: &[Server], route: &str) -> Round {
        let (before, begun, mut clients) = (claims(client, fleet).await, Instant::now(), JoinSet::new());
        for key in (0..self.keys).map(|_| Uuid::new_v4().to_string()) {
            for server in fleet {
                let request = client.post(format!("{}/{route}", server.url)).header("idempotency-key", &key);
                let request = request.body(self.work.as_millis().to_string());
                clients.spawn(async move {
                    let mut sent = 0.0;
                    loop {
                        sent += 1.0;
                        let answer = request.try_clone().expect("a copy").send().await.expect("an answer");
                        let status = answer.status();
                        answer.bytes().await.expect("a body");
                        if status != 409 {
                            assert_eq!(status, 201);
                            return sent;
                        }
                    }
                });
            }
        }
        let requests = clients.join_all().await.into_iter().sum();
        Round {
            requests,
            seconds: begun.elapsed().as_secs_f64(),
            claims: claims(client, fleet).await - before,
        }
    }
}

async fn claims(client: &Client, fleet: &[Server]) -> f64 {
    let mut sum = 0.0;
    for server in fleet {
        let answer = client.get(format!("{}/claims", server.url)).send().await.expect("an answer");
        sum += answer.text().await.expect("a body").parse::<f64>().expect("a number");
    }
    sum
}

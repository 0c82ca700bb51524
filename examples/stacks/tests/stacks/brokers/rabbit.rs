//! A RabbitMQ server that a test can kill.

use std::{
    fs,
    net::TcpListener,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use lapin::Connection;
use tokio::time::{Instant, sleep, timeout};

use super::HANGS_AFTER;

/// A server with its data in a new folder, on free ports of the loopback interface.
pub(super) struct Rabbit {
    processes: Option<Child>,
    folder: PathBuf,
    ports: [u16; 3],
}

impl Rabbit {
    pub(super) async fn start() -> Self {
        let ports = [(); 3]
            .map(|()| TcpListener::bind("127.0.0.1:0").unwrap())
            .map(|it| it.local_addr().unwrap().port());
        let folder = std::env::temp_dir().join(format!("idem-rabbitmq-{}", ports[0]));
        fs::create_dir(&folder).unwrap();
        let mut rabbit = Self { processes: None, folder, ports };
        rabbit.restart().await;
        rabbit
    }

    pub(super) fn url(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.ports[0])
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut processes) = self.processes.take() {
            Command::new("sh").args(["-c", &format!("kill -KILL -{}", processes.id())]).status().unwrap();
            processes.wait().unwrap();
        }
    }

    pub(super) async fn restart(&mut self) {
        self.kill();
        let [amqp, distribution, epmd] = self.ports.map(|port| port.to_string());
        let mut server = Command::new("sh");
        // Its own epmd, in the same group of processes, so that none is left.
        server.args(["-c", "epmd & exec rabbitmq-server"]).process_group(0);
        let root = std::env::var("IDEM_TEST_RABBITMQ").expect("run `tests/verification/run stacks`");
        server.env("PATH", format!("{root}/lib/rabbitmq/sbin:{root}/bin:/usr/bin:/bin"));
        server.env("HOME", &self.folder).envs([
            ("RABBITMQ_MNESIA_BASE", self.folder.join("data")),
            ("RABBITMQ_LOG_BASE", self.folder.join("log")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", self.folder.join("plugins")),
        ]);
        server.envs([
            ("RABBITMQ_NODENAME", "idem@localhost"),
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", &amqp),
            ("RABBITMQ_DIST_PORT", &distribution),
            (
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false",
            ),
            // One minute in place of 30, so that a test can exceed it.
            ("RABBITMQ_SERVER_START_ARGS", "-rabbit consumer_timeout 60000 channel_tick_interval 1000"),
            ("ERL_EPMD_ADDRESS", "127.0.0.1"),
            ("ERL_EPMD_PORT", &epmd),
        ]);
        let processes = self.processes.insert(server.stdout(Stdio::null()).spawn().unwrap());
        let url = format!("amqp://guest:guest@127.0.0.1:{amqp}/%2f");
        let connect = || timeout(Duration::from_secs(10), Connection::connect(&url, Default::default()));
        let began = Instant::now();
        while !matches!(connect().await, Ok(Ok(_))) {
            assert!(began.elapsed() < HANGS_AFTER, "RabbitMQ does not answer");
            assert_eq!(processes.try_wait().unwrap(), None, "RabbitMQ has ended");
            sleep(Duration::from_millis(200)).await;
        }
    }
}

impl Drop for Rabbit {
    fn drop(&mut self) {
        self.kill();
        drop(fs::remove_dir_all(&self.folder));
    }
}

//! Ensembles of real Java and Quorate ZooKeeper processes, on loopback or on the hosts `z1`, `z2`,
//! … of [`network::run`].
//!
//! A server is defined by its data directory and zoo.cfg. Its implementation can change between
//! restarts.

pub mod admin;
pub mod client;
pub mod connection;
mod load;
mod server;

use super::{free_ports, network, peer, wait};
use std::path::PathBuf;
use std::process::{Command, Output};

pub use load::Workload;
pub use server::{Kind, Server, java};

/// `tickTime`. The leader pings every half tick, and the minimum session timeout is two ticks.
pub const TICK_MS: u64 = 200;

pub struct Ensemble {
    pub servers: Vec<Server>,
    _root: tempfile::TempDir,
}

/// Ensemble options.
#[derive(Default)]
pub struct Setup<'a> {
    /// Number of observers. They take the highest ids.
    pub observers: usize,
    /// Additional zoo.cfg lines.
    pub settings: &'a [&'a str],
    /// Environment variables for the server processes.
    pub environment: &'a [(&'a str, &'a str)],
}

/// Whether upstream ZooKeeper, a JVM and kazoo are available. If not, reports the test as skipped.
pub fn peers() -> bool {
    let needed = [
        "zookeeper-3.9.3/classpath",
        "zookeeper-3.8.0/classpath",
        "java/bin/java",
        "kazoo/kazoo/client.py",
    ];
    needed.iter().all(|name| peer(name).is_some())
}

impl Ensemble {
    /// Starts one server per entry of `kinds` and waits until all are serving.
    pub fn start(kinds: &[Kind]) -> Ensemble {
        Ensemble::start_with(kinds, &Setup::default())
    }

    pub fn start_with(kinds: &[Kind], setup: &Setup<'_>) -> Ensemble {
        let mut ensemble = Ensemble::prepare(kinds, setup);
        for server in &mut ensemble.servers {
            server.spawn();
        }
        ensemble.wait_serving();
        ensemble
    }

    /// Creates the directories and configuration files without starting any server. A single server
    /// runs standalone.
    pub fn prepare(kinds: &[Kind], setup: &Setup<'_>) -> Ensemble {
        let root = tempfile::tempdir().expect("create temp dir");
        let ports = if network::is_isolated() {
            [2181, 2888, 3888, 8080].repeat(kinds.len())
        } else {
            free_ports(kinds.len() * 4)
        };
        let voters = kinds.len() - setup.observers;
        let mut lines = vec![
            format!("tickTime={TICK_MS}"),
            "initLimit=50".to_owned(),
            "syncLimit=15".to_owned(),
            "maxClientCnxns=0".to_owned(),
            "maxSessionTimeout=60000".to_owned(),
            "4lw.commands.whitelist=*".to_owned(),
            "preAllocSize=256".to_owned(),
            "extendedTypesEnabled=true".to_owned(),
            "enforceQuota=true".to_owned(),
            "admin.serverAddress=127.0.0.1".to_owned(),
            // user "super", password "super"
            "DigestAuthenticationProvider.superDigest=super:gG7s8t3oDEtIqF6DM9LlI/R+9Ss="
                .to_owned(),
        ];
        if kinds.len() > 1 {
            lines.extend((0..kinds.len()).map(|i| {
                let role = if i < voters { "participant" } else { "observer" };
                let name = format!("z{}", i + 1);
                let client = if network::is_isolated() { ";2181" } else { "" };
                format!(
                    "server.{}={}:{}:{}:{role}{client}",
                    i + 1,
                    network::host(&name),
                    ports[4 * i + 1],
                    ports[4 * i + 2]
                )
            }));
        }
        if !setup.settings.iter().any(|line| line.starts_with("threads=")) {
            lines.push(format!("threads={}", super::THREADS));
        }
        lines.extend(setup.settings.iter().map(|line| line.to_string()));
        let mut servers = Vec::new();
        for (i, &kind) in kinds.iter().enumerate() {
            let id = u8::try_from(i + 1).expect("server id fits in u8");
            let [client, _, _, admin] = ports[4 * i..4 * i + 4] else {
                unreachable!("four ports per server")
            };
            let mut lines = lines.clone();
            if i >= voters {
                lines.push("peerType=observer".to_owned());
            }
            let server =
                Server::prepare(kind, id, client, admin, root.path(), &lines, setup.environment);
            servers.push(server);
        }
        Ensemble { servers, _root: root }
    }

    /// Like `prepare`, with `observerMasterPort` set. All servers use the same port, so each gets
    /// its own loopback address.
    pub fn prepare_masters(kinds: &[Kind], setup: &Setup<'_>, port: u16) -> Ensemble {
        let mut ensemble = Ensemble::prepare(kinds, setup);
        for (index, server) in ensemble.servers.iter_mut().enumerate() {
            server.line = format!(
                "{};{}",
                server.line.replace("127.0.0.1", &format!("127.0.0.{}", index + 1)),
                server.address()
            );
        }
        let mut lines: Vec<String> =
            ensemble.servers.iter().map(|server| server.line.clone()).collect();
        lines.push(format!("observerMasterPort={port}"));
        for server in &mut ensemble.servers {
            server.set_membership(&lines);
        }
        ensemble
    }

    /// Returns the client connection string.
    pub fn hosts(&self) -> String {
        self.servers.iter().map(Server::address).collect::<Vec<_>>().join(",")
    }

    /// Waits until all running servers are serving and in sync with a leader.
    pub fn wait_serving(&self) {
        for server in self.servers.iter().filter(|server| server.is_running()) {
            server.wait_serving();
        }
        if self.servers.len() > 1 {
            let leader = self.leader();
            let others = self.servers.iter().filter(|server| server.is_running()).count() - 1;
            wait(&format!("all servers to sync with {}", self.servers[leader].name), || {
                let number = |key: &str| {
                    self.servers[leader]
                        .metric(key)
                        .and_then(|n| n.parse::<f64>().ok())
                        .unwrap_or(0.0)
                };
                number("zk_synced_followers") + number("zk_synced_observers") >= others as f64
            });
        }
    }

    /// Waits for a leader and returns its index.
    pub fn leader(&self) -> usize {
        let mut found = None;
        wait("a leader to be elected", || {
            let is_leader =
                |server: &Server| server.is_running() && server.mode().as_deref() == Some("leader");
            found = self.servers.iter().position(is_leader);
            found.is_some()
        });
        found.expect("leader was found")
    }

    /// Kills all servers at once, approximating a power failure.
    pub fn kill_all(&mut self) {
        self.servers.iter().for_each(|server| server.process.signal(rustix::process::Signal::KILL));
        self.servers.iter_mut().for_each(Server::kill);
    }

    pub fn respawn_all(&mut self) {
        for server in self.servers.iter_mut().filter(|server| !server.is_running()) {
            server.spawn();
        }
        self.wait_serving();
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        self.kill_all();
        if std::thread::panicking() {
            for server in &self.servers {
                eprintln!(
                    "--- log tail of {} ({:?})\n{}",
                    server.name,
                    server.kind,
                    server.log_tail(6_000)
                );
            }
        }
    }
}

/// The lines of zoo.cfg that serve `/metrics` on `port`.
pub fn prometheus_settings(port: u16) -> String {
    format!(
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
         metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}\n"
    )
}

/// Builds a command for a script in `tests/zookeeper/kazoo`, with kazoo on `PYTHONPATH`.
pub fn python(program: &str, arguments: &[&str]) -> Command {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/zookeeper/kazoo");
    let mut command = Command::new("python3");
    command
        .arg("-B")
        .arg(dir.join(program))
        .args(arguments)
        .env("PYTHONPATH", peer("kazoo").expect("kazoo is available"))
        .env("PYTHONUNBUFFERED", "1");
    command
}

/// Runs a kazoo script, asserts that it succeeds, and returns its stdout.
pub fn run_python(program: &str, arguments: &[&str]) -> String {
    let output = python(program, arguments).output().expect("run python3");
    succeeded(program, &output)
}

/// Asserts that all running servers have the same tree and report no digest mismatch. Restarted
/// Java servers are exempt from the digest check: after loading a fuzzy snapshot they occasionally
/// report a mismatch, even in an all-Java ensemble.
///
/// A Java server that has logged the corruption of its own tree is left out. If it has led since,
/// nothing is compared: the correct servers report mismatches, and its snapshots have spread the
/// damage.
pub fn assert_equal_trees(ensemble: &Ensemble) {
    assert_equal_trees_except(ensemble, None);
}

/// Like [`assert_equal_trees`], but leaves the `excluded` server out of the tree comparison.
pub fn assert_equal_trees_except(ensemble: &Ensemble, excluded: Option<usize>) {
    if let Some(server) = ensemble.servers.iter().find(|server| server.has_led_with_corrupt_tree())
    {
        return println!("{} led after ZOOKEEPER-3598, so the trees are not compared", server.name);
    }

    let is_intact = |server: &Server| server.is_running() && !server.hit_zookeeper_3598();
    let has_reliable_digest =
        |server: &&Server| is_intact(server) && !(server.kind.is_java() && server.starts > 1);
    for server in ensemble.servers.iter().filter(has_reliable_digest) {
        let mismatches = server.metric("zk_digest_mismatches_count");
        assert!(
            mismatches.as_deref() == Some("0"),
            "{} ({:?}) reports {mismatches:?} digest mismatches",
            server.name,
            server.kind
        );
    }
    let compared = ensemble
        .servers
        .iter()
        .enumerate()
        .filter(|(index, server)| is_intact(server) && excluded != Some(*index));
    let addresses: Vec<String> = compared.map(|(_, server)| server.address()).collect();
    println!(
        "{}",
        run_python("tree.py", &addresses.iter().map(String::as_str).collect::<Vec<_>>()).trim_end()
    );
}

/// Asserts that a program succeeded and returns its stdout.
pub fn succeeded(program: &str, output: &Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} failed ({}):\n{stdout}\n{stderr}", output.status);
    stdout.into_owned()
}

//! A ZooKeeper ensemble with quorum TLS and the timeouts of `zoo_sample.cfg`, and its kazoo and Curator clients.
//!
//! Each library runs in one program for all rounds. The program takes the servers as arguments, reads commands, and prints `ok`
//! after each. Servers are numbered from 0, and times are microseconds of the system's monotonic clock.
//!
//! ```text
//!   start ROUND LOAD FOCUS    see `Product::start_clients`
//!   pipeline
//!   finish                    prints   write CLIENT KEY START END ZXID
//!                                      hold LOCK START END
//!                                      stored KEY…
//!                                      misordered EVIDENCE…
//!                                      harm OUTCOME SERVER|any CLIENT…
//! ```

use super::history::{History, Hold, Operation};
use super::inject::Certificates;
use crate::harness::process::Program;
use super::report::Outcome;
use super::round::{Product, Side};
use super::schedule::Load;
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup, java, python};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/scenarios/faults/zookeeper");
/// Time for all servers to join a quorum. On a busy machine, three JVMs with TLS can need more than a minute.
const START_TIMEOUT: Duration = Duration::from_secs(180);

pub struct ZooKeeper {
    programs: Vec<Program>,
    ensemble: Ensemble,
}

impl Product for ZooKeeper {
    const NAME: &str = "ZooKeeper";
    const HOSTS: [&str; 3] = ["z1", "z2", "z3"];
    const CLIENT_PORT: u16 = 2181;
    const PEER_PORT: u16 = 2888;
    const TLS_PORT: u16 = 3888;

    fn prepare(side: Side, certificates: &Certificates) -> ZooKeeper {
        let key_store = format!("ssl.quorum.keyStore.location={}", certificates.identity());
        let trust_store = format!("ssl.quorum.trustStore.location={}", certificates.authority());
        let timeouts = ["tickTime=2000", "initLimit=10", "syncLimit=5"];
        let settings =
            [timeouts.as_slice(), &["sslQuorum=true", "sslQuorumReloadCertFiles=true", &key_store, &trust_store]].concat();
        let kinds = side.originals().map(|is_original| if is_original { Kind::Java393 } else { Kind::Quorate });
        ZooKeeper {
            programs: Vec::new(),
            ensemble: Ensemble::prepare(&kinds, &Setup { settings: &settings, ..Setup::default() }),
        }
    }

    fn data_dir(&self, member: usize) -> PathBuf {
        self.ensemble.servers[member].dir.clone()
    }

    fn bootstrap(&mut self) {
        for member in 0..3 {
            fs::write(self.data_dir(member).join("myid"), (member + 1).to_string()).expect("write myid");
            self.spawn(member);
        }
        self.wait_for_leader();
        let addresses: Vec<String> = self.ensemble.servers.iter().map(Server::address).collect();
        for mut command in
            [python(&format!("{PROGRAMS}/clients.py"), &[]), java("curator-5.7.1", &[], &format!("{PROGRAMS}/Clients.java"))]
        {
            self.programs.push(Program::spawn(command.args(&addresses)));
        }
    }

    fn spawn(&mut self, member: usize) {
        self.ensemble.servers[member].spawn();
    }

    fn has_exited(&mut self, member: usize) -> bool {
        self.ensemble.servers[member].has_exited()
    }

    fn pid(&self, member: usize) -> u32 {
        self.ensemble.servers[member].pid()
    }

    fn log(&self, member: usize) -> String {
        self.ensemble.servers[member].log()
    }

    fn wait_for_leader(&self) -> usize {
        let start = Instant::now();
        while !self.ensemble.servers.iter().all(|server| server.mode().is_some()) {
            assert!(start.elapsed() < START_TIMEOUT, "not all servers are serving after {START_TIMEOUT:?}");
            thread::sleep(Duration::from_millis(500));
        }
        self.ensemble.leader()
    }

    fn start_clients(&mut self, round: usize, load: Load, focus: usize) {
        self.command(&format!("start {round} {load:?} {focus}"));
    }

    fn start_pipelines(&mut self) {
        self.command("pipeline");
    }

    fn finish_clients(&mut self) -> History {
        let mut history = History::default();
        self.command("finish").lines().for_each(|line| record(&mut history, line));
        assert_eq!(history.stored.len(), 3, "the keys of every server");
        history
    }
}

impl ZooKeeper {
    /// Runs a command in both programs, and returns their output.
    fn command(&mut self, line: &str) -> String {
        Program::command_all(&mut self.programs, line)
    }
}

fn record(history: &mut History, line: &str) {
    let number = |word: &str| word.parse::<u64>().unwrap_or_else(|_| panic!("invalid number in {line:?}"));
    match line.split_whitespace().collect::<Vec<_>>().as_slice() {
        ["write", client, key, start, end, zxid] => history.operations.push(Operation {
            client: number(client) as usize,
            key: Some(key.to_string()),
            start: number(start),
            end: number(end),
            version: number(zxid),
        }),
        ["hold", lock, start, end] => history.holds.push(Hold { lock: lock.to_string(), start: number(start), end: number(end) }),
        ["stored", keys @ ..] => history.stored.push(keys.iter().map(|key| key.to_string()).collect()),
        ["misordered", evidence @ ..] => history.misordered.push(evidence.join(" ")),
        ["harm", outcome, server, client @ ..] => history.harm(Outcome::parse(outcome), &client.join(" "), server.parse().ok()),
        _ => panic!("unexpected output of the clients: {line:?}"),
    }
}

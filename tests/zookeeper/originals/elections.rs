//! Curator's `LeaderLatch` and kazoo through leader changes. The default hold is a real-time limit,
//! so only `cargo xtask prove` runs those tests.

use crate::support::count;
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup, java, peers, python};
use crate::zookeeper::elections::{LONG_HOLD, assert_clients_survive_leader_kill};
use crate::zookeeper::reconnects::assert_election_revives_no_abandoned_write;
use crate::zookeeper::unleased::assert_lock_outlasts_sync_limit;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

const LEADER_CHANGES: u32 = 20;

/// A program with one client at each server.
struct ClientProgram(Child);

impl ClientProgram {
    fn start(mut command: Command, workload: &str, ensemble: &Ensemble) -> ClientProgram {
        command.arg(workload).args(ensemble.servers.iter().map(Server::address));
        let mut program = ClientProgram(
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn clients"),
        );
        program.suspended();
        program
    }

    /// The servers whose client was suspended since the last call.
    fn suspended(&mut self) -> Vec<usize> {
        writeln!(self.0.stdin.as_mut().expect("stdin is piped")).expect("request a report");
        let line = BufReader::new(self.0.stdout.as_mut().expect("stdout is piped")).lines().next();
        let line = line.expect("the clients are running").expect("read the report");
        line.split(' ')
            .enumerate()
            .filter(|&(_, count)| count != "0")
            .map(|(server, _)| server)
            .collect()
    }
}

impl Drop for ClientProgram {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn assert_only_the_leaders_clients_are_suspended(workload: &str, stop: fn(&mut Server)) {
    if !peers() {
        return;
    }
    for threads in ["threads=1", "threads=4"] {
        let setup =
            Setup { observers: 1, settings: &[threads, "tickTime=2000"], ..Setup::default() };
        let mut ensemble = Ensemble::start_with(&[Kind::Quorate; 4], &setup);
        let source = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/zookeeper/curator/ElectionCheck.java"
        );
        let mut programs = [
            ("Curator", java("curator-5.7.1", &[], source)),
            ("kazoo", python("elections.py", &[])),
        ]
        .map(|(name, command)| (name, ClientProgram::start(command, workload, &ensemble)));
        for round in 1..=count("QUORATE_LEADER_FAILURES", LEADER_CHANGES).min(LEADER_CHANGES) {
            let leader = ensemble.leader();
            stop(&mut ensemble.servers[leader]);
            ensemble.wait_serving();
            ensemble.respawn_all();
            for (name, program) in &mut programs {
                assert_eq!(program.suspended(), [leader], "{name}, {threads}, round {round}");
            }
        }
    }
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn killing_the_leader_suspends_no_idle_client_of_another_server() {
    assert_only_the_leaders_clients_are_suspended("idle", Server::kill);
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn stopping_the_leader_suspends_no_busy_client_of_another_server() {
    assert_only_the_leaders_clients_are_suspended("busy", Server::terminate);
}

#[test]
fn new_leader_waits_for_a_java_observer() {
    if peers() {
        assert_lock_outlasts_sync_limit(Kind::Java393);
    }
}

#[test]
fn clients_stay_connected_from_one_java_leader_to_the_next() {
    if !peers() {
        return;
    }
    let setup = Setup { settings: &[LONG_HOLD], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[Kind::Quorate, Kind::Java393, Kind::Java393], &setup);
    assert_clients_survive_leader_kill(&mut ensemble);
}

#[test]
fn election_revives_no_write_of_a_session_that_moved_to_java() {
    if !peers() {
        return;
    }
    let setup = Setup { settings: &[LONG_HOLD], ..Setup::default() };
    for leader in [Kind::Quorate, Kind::Java393] {
        let mut ensemble = Ensemble::prepare(&[Kind::Quorate, Kind::Java393, leader], &setup);
        // Of the first two servers started, the higher id wins.
        [0, 2].into_iter().for_each(|server| ensemble.servers[server].spawn());
        ensemble.wait_serving();
        ensemble.respawn_all();
        assert_election_revives_no_abandoned_write(&mut ensemble);
    }
}

//! Leaders fail under 100 writers with real client libraries and no retries. No client of a surviving member may notice.
//!
//! Each program takes the number of writers and the members as arguments, and reads commands:
//!
//! ```text
//!   excuse MEMBER    the clients of this member may fail until the next check
//!   check            waits until every writer has completed a new write, and prints the errors, suspensions and duplicates
//! ```

use crate::harness::process::Program;
use crate::support::zookeeper::{self, Ensemble, Server, Setup, java, python};
use crate::support::{Addresses, Cluster, Kind, count, network, peer, signal, wait};
use rustix::process::Signal;
use std::process::Command;
use std::thread;
use std::time::Duration;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/scenarios/elections");

#[derive(Clone, Copy, PartialEq, Debug)]
enum Failure {
    Kill,
    DeadHost,
    Pause,
    Partition,
}

trait Members {
    /// Waits until all members serve, and returns the index and the process id of the leader.
    fn wait_for_leader(&self) -> (usize, u32);
    fn kill(&mut self, member: usize);
    fn spawn(&mut self, member: usize);
    fn logs(&self) -> Vec<String>;
}

#[test]
#[ignore = "run by `cargo xtask prove elections`"]
fn etcd_clients_notice_no_election() {
    let Some(library) = peer("python-etcd3") else { return };
    network::run(&["m1", "m2", "m3"], || {
        let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &["m1", "m2", "m3"].map(Addresses::of_host), &[], &[]);
        cluster.respawn_all();
        let mut command = Command::new("python3");
        command.args(["-B", &format!("{PROGRAMS}/writers.py"), "etcd3", "100"]).env("PYTHONPATH", &library);
        let programs = vec![Program::spawn(command.args(cluster.endpoints()))];
        fail_leaders(&mut cluster, programs);
    });
}

#[test]
#[ignore = "run by `cargo xtask prove elections`"]
fn zookeeper_clients_notice_no_election() {
    if !zookeeper::peers() || peer("curator-5.7.1").is_none() {
        return;
    }
    network::run(&["z1", "z2", "z3", "z4"], || {
        let setup = Setup { observers: 1, settings: &["tickTime=2000", "initLimit=10", "syncLimit=5"], ..Setup::default() };
        let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 4], &setup);
        let commands = [
            python(&format!("{PROGRAMS}/writers.py"), &["kazoo"]),
            java("curator-5.7.1", &[], &format!("{PROGRAMS}/Writers.java")),
        ];
        let spawn = |mut command: Command| Program::spawn(command.arg("50").args(ensemble.servers.iter().map(Server::address)));
        let programs = commands.map(spawn).into();
        fail_leaders(&mut ensemble, programs);
    });
}

fn fail_leaders(members: &mut impl Members, mut programs: Vec<Program>) {
    assert_eq!(Program::command_all(&mut programs, "check"), "");
    let failures = [Failure::Kill, Failure::DeadHost, Failure::Pause, Failure::Partition].into_iter().cycle();
    for (round, failure) in failures.take(count("QUORATE_LEADER_FAILURES", 100) as usize).enumerate() {
        let (leader, pid) = members.wait_for_leader();
        let is_fatal = matches!(failure, Failure::Kill | Failure::DeadHost);
        if is_fatal {
            Program::command_all(&mut programs, &format!("excuse {leader}"));
        }
        network::set_attached(leader, matches!(failure, Failure::Kill | Failure::Pause));
        if is_fatal {
            members.kill(leader);
        } else if failure == Failure::Pause {
            signal(pid, Signal::STOP);
        }
        thread::sleep(Duration::from_secs(if failure == Failure::Pause { 3 } else { 1 }));
        network::set_attached(leader, true);
        if is_fatal {
            members.spawn(leader);
        } else {
            signal(pid, Signal::CONT);
        }
        members.wait_for_leader();
        let problems = Program::command_all(&mut programs, "check");
        assert!(problems.is_empty(), "round {round}, {failure:?} of member {leader}:\n{problems}{}", log_tails(members));
    }
}

fn log_tails(members: &impl Members) -> String {
    let tail = |(member, log): (usize, &String)| {
        let lines: Vec<&str> = log.lines().filter(|line| !line.contains("slow request")).collect();
        format!("\nmember {member}:\n{}\n", lines[lines.len().saturating_sub(80)..].join("\n"))
    };
    members.logs().iter().enumerate().map(tail).collect()
}

impl Members for Cluster {
    fn wait_for_leader(&self) -> (usize, u32) {
        self.wait_healthy();
        let leader = self.leader();
        (leader, self.members[leader].pid())
    }

    fn kill(&mut self, member: usize) {
        self.members[member].kill();
    }

    fn spawn(&mut self, member: usize) {
        self.members[member].spawn();
    }

    fn logs(&self) -> Vec<String> {
        self.members.iter().map(|member| member.log_text()).collect()
    }
}

impl Members for Ensemble {
    fn wait_for_leader(&self) -> (usize, u32) {
        // Under load, the servers' zxids are rarely equal.
        wait("all servers to serve", || self.servers.iter().all(|server| server.mode().is_some()));
        let leader = self.leader();
        (leader, self.servers[leader].pid())
    }

    fn kill(&mut self, member: usize) {
        self.servers[member].kill();
    }

    fn spawn(&mut self, member: usize) {
        self.servers[member].spawn();
    }

    fn logs(&self) -> Vec<String> {
        self.servers.iter().map(Server::log).collect()
    }
}

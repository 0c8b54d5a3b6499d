//! Synchronization of a rejoining server by DIFF, TRUNC and SNAP, between Java and Quorate in both directions.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup, assert_equal_trees, peers, python, run_python};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

/// Retains so little history that a server quickly falls too far behind for a DIFF.
const SMALL: [&str; 5] =
    ["snapCount=60", "commitLogCount=20", "snapshotSizeFactor=-1", "autopurge.snapRetainCount=3", "autopurge.purgeInterval=1"];

/// Two servers of one implementation, and a learner of the other that leaves and rejoins.
struct Away {
    ensemble: Ensemble,
    /// Length of each server's log before the learner rejoined.
    logged: Vec<usize>,
}

const LEARNER: usize = 2;

impl Away {
    fn start(leaders: [Kind; 2], learner: Kind) -> Away {
        let ensemble = Ensemble::start_with(&[leaders[0], leaders[1], learner], &Setup { settings: &SMALL, ..Setup::default() });
        Away { ensemble, logged: Vec::new() }
    }

    /// Starts with the future learner as leader.
    fn start_under_learner(leaders: [Kind; 2], learner: Kind) -> Away {
        let mut ensemble = Ensemble::prepare(&[leaders[0], leaders[1], learner], &Setup { settings: &SMALL, ..Setup::default() });
        // The first two servers need each other for a quorum and have equal zxids, so the higher id leads.
        for servers in [&[0, LEARNER][..], &[1]] {
            for &server in servers {
                ensemble.servers[server].spawn();
            }
            ensemble.wait_serving();
        }
        assert_eq!(ensemble.leader(), LEARNER);
        Away { ensemble, logged: Vec::new() }
    }

    fn write(&self, to: usize, name: &str, count: u32) {
        run_python("write.py", &[&self.ensemble.servers[to].address(), name, &count.to_string()]);
    }

    fn leaves(&mut self) {
        self.ensemble.servers[LEARNER].kill();
        self.ensemble.wait_serving();
    }

    /// Restarts the learner, and returns all log output since the restart.
    fn comes_back(&mut self) -> String {
        self.logged = self.ensemble.servers.iter().map(|server| server.log().len()).collect();
        self.ensemble.servers[LEARNER].spawn();
        self.ensemble.wait_serving();
        assert_ne!(self.ensemble.leader(), LEARNER);
        assert_equal_trees(&self.ensemble);
        let said: Vec<String> =
            self.ensemble.servers.iter().zip(&self.logged).map(|(server, &from)| server.log()[from..].to_owned()).collect();
        said.concat()
    }
}

/// Asserts that both the leader and the learner logged a synchronization of type `kind`.
fn assert_said(log: &str, leader: Kind, learner: Kind, kind: &str) {
    let (leads, learns) = match kind {
        "DIFF" => ("Sending DIFF", "Getting a diff from the leader"),
        "TRUNC" => ("Sending TRUNC", "Truncating log to get in sync with the leader"),
        _ => ("Sending snapshot", "Getting a snapshot from leader"),
    };
    let of = |java: &str, ours: &str, who: Kind| {
        let found =
            log.lines().any(|line| if who.is_java() { line.contains(java) } else { line.contains(ours) && line.contains(kind) });
        assert!(found, "{who:?} did not log {kind}:\n{log}");
    };
    of(leads, "brings 3 up to date", leader);
    of(learns, "is brought up to date by", learner);
}

/// Runs `scenario` with a Java leader and a Quorate learner, then with the roles reversed.
fn in_both_directions(scenario: fn([Kind; 2], Kind), learner: Kind) {
    if peers() {
        scenario([Kind::Java393, Kind::Java380], Kind::Quorate);
        scenario([Kind::Quorate; 2], learner);
    }
}

fn diff(leaders: [Kind; 2], learner: Kind) {
    let mut away = Away::start(leaders, learner);
    away.write(0, "/before", 5);
    away.leaves();
    away.write(0, "/meanwhile", 5);
    assert_said(&away.comes_back(), leaders[0], learner, "DIFF");
}

fn snapshot(leaders: [Kind; 2], learner: Kind) {
    let mut away = Away::start(leaders, learner);
    away.write(0, "/before", 5);
    away.leaves();
    for round in 0..5 {
        away.write(0, &format!("/meanwhile-{round}"), 100);
    }
    // The first restart purges old files, and the second drops the transactions cached from them.
    for _ in 0..2 {
        for other in 0..LEARNER {
            away.ensemble.servers[other].kill();
            away.ensemble.servers[other].spawn();
        }
        away.ensemble.wait_serving();
        wait("old files to be purged", || !away.ensemble.servers[..LEARNER].iter().any(Server::has_first_log));
    }
    assert_said(&away.comes_back(), leaders[0], learner, "SNAP");
    // The received snapshot must be durable.
    away.ensemble.kill_all();
    away.ensemble.respawn_all();
    assert_equal_trees(&away.ensemble);
}

/// The learner is a former leader with proposals that no other server logged.
fn truncation(leaders: [Kind; 2], learner: Kind) {
    let mut away = Away::start_under_learner(leaders, learner);
    away.write(0, "/before", 5);
    let mut stray = python("stray.py", &[&away.ensemble.servers[LEARNER].address(), "/stray", "5"]);
    let mut stray = stray.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3");
    let mut lines = BufReader::new(stray.stdout.take().expect("piped"));
    let mut said = String::new();
    lines.read_line(&mut said).expect("read client output");
    assert_eq!(said, "ready\n");
    // Pause the followers, so that the leader keeps its quorum for a while. Proposals in their socket buffers are lost when they
    // are killed.
    for follower in 0..2 {
        away.ensemble.servers[follower].pause();
    }
    writeln!(stray.stdin.as_mut().expect("piped"), "now").expect("write to stdin");
    wait("the leader to log the unreplicated proposals", || away.ensemble.servers[LEARNER].has_logged("/stray-4"));
    for server in &mut away.ensemble.servers {
        server.kill();
    }
    let _ = stray.kill();
    let _ = stray.wait();
    for follower in 0..2 {
        away.ensemble.servers[follower].spawn();
    }
    // Do not write in the new epoch yet: across an epoch boundary, Java sends a snapshot instead.
    away.ensemble.wait_serving();
    assert_said(&away.comes_back(), leaders[0], learner, "TRUNC");
    away.write(LEARNER, "/after", 5);
    assert_equal_trees(&away.ensemble);
}

#[test]
fn diff_in_both_directions() {
    in_both_directions(diff, Kind::Java380);
}

#[test]
fn truncation_in_both_directions() {
    in_both_directions(truncation, Kind::Java380);
}

#[test]
fn snapshot_in_both_directions() {
    in_both_directions(snapshot, Kind::Java393);
}

/// Confirms that each scenario triggers the intended synchronization.
#[test]
#[ignore = "validates the scenarios, not Quorate: run after changing them"]
fn java_alone() {
    if peers() {
        diff([Kind::Java380; 2], Kind::Java393);
        truncation([Kind::Java393; 2], Kind::Java380);
        snapshot([Kind::Java393; 2], Kind::Java380);
    }
}

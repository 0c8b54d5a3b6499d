//! Synchronization of a rejoining server by DIFF, TRUNC and SNAP, between Java and Quorate in both
//! directions.

use crate::support::wait;
use crate::support::zookeeper::client::{Client, get};
use crate::support::zookeeper::{
    Ensemble, Kind, Server, Setup, assert_equal_trees, peers, python, run_python,
};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

/// Retains so little history that a server quickly falls too far behind for a DIFF.
const SHORT_HISTORY: [&str; 5] = [
    "snapCount=60",
    "commitLogCount=20",
    "snapshotSizeFactor=-1",
    "autopurge.snapRetainCount=3",
    "autopurge.purgeInterval=1",
];

/// Two servers of one implementation, and a learner of the other that leaves and rejoins.
struct Fixture {
    ensemble: Ensemble,
    /// Length of each server's log before the learner rejoined.
    log_offsets: Vec<usize>,
}

const LEARNER: usize = 2;

impl Fixture {
    fn start(leaders: [Kind; 2], learner: Kind) -> Fixture {
        let ensemble = Ensemble::start_with(
            &[leaders[0], leaders[1], learner],
            &Setup { settings: &SHORT_HISTORY, ..Setup::default() },
        );
        Fixture { ensemble, log_offsets: Vec::new() }
    }

    /// Starts with the future learner as leader.
    fn start_with_learner_leading(leaders: [Kind; 2], learner: Kind) -> Fixture {
        let mut ensemble = Ensemble::prepare(
            &[leaders[0], leaders[1], learner],
            &Setup { settings: &SHORT_HISTORY, ..Setup::default() },
        );
        // The first two servers need each other for a quorum and have equal zxids, so the higher id
        // leads.
        for servers in [&[0, LEARNER][..], &[1]] {
            for &server in servers {
                ensemble.servers[server].spawn();
            }
            ensemble.wait_serving();
        }
        assert_eq!(ensemble.leader(), LEARNER);
        Fixture { ensemble, log_offsets: Vec::new() }
    }

    fn write(&self, to: usize, name: &str, count: u32) {
        run_python("write.py", &[&self.ensemble.servers[to].address(), name, &count.to_string()]);
    }

    fn stop_learner(&mut self) {
        self.ensemble.servers[LEARNER].kill();
        self.ensemble.wait_serving();
    }

    /// Restarts the learner, and returns all log output since the restart.
    fn rejoin_learner(&mut self) -> String {
        self.log_offsets = self.ensemble.servers.iter().map(|server| server.log().len()).collect();
        self.ensemble.servers[LEARNER].spawn();
        self.ensemble.wait_serving();
        assert_ne!(self.ensemble.leader(), LEARNER);
        assert_equal_trees(&self.ensemble);
        let output: Vec<String> = self
            .ensemble
            .servers
            .iter()
            .zip(&self.log_offsets)
            .map(|(server, &from)| server.log()[from..].to_owned())
            .collect();
        output.concat()
    }
}

/// Asserts that both the leader and the learner logged a synchronization of type `kind`.
fn assert_sync_logged(log: &str, leader: Kind, learner: Kind, kind: &str) {
    let (leader_message, learner_message) = match kind {
        "DIFF" => ("Sending DIFF", "Getting a diff from the leader"),
        "TRUNC" => ("Sending TRUNC", "Truncating log to get in sync with the leader"),
        _ => ("Sending snapshot", "Getting a snapshot from leader"),
    };
    let assert_logged = |java: &str, ours: &str, server: Kind| {
        let found = log.lines().any(|line| {
            if server.is_java() {
                line.contains(java)
            } else {
                line.contains(ours) && line.contains(kind)
            }
        });
        assert!(found, "{server:?} did not log {kind}:\n{log}");
    };
    assert_logged(leader_message, "syncing learner 3", leader);
    assert_logged(learner_message, "syncing with leader", learner);
}

/// Runs `scenario` with a Java leader and a Quorate learner, then with the roles reversed.
fn in_both_directions(scenario: fn([Kind; 2], Kind), learner: Kind) {
    if peers() {
        scenario([Kind::Java393, Kind::Java380], Kind::Quorate);
        scenario([Kind::Quorate; 2], learner);
    }
}

fn diff(leaders: [Kind; 2], learner: Kind) {
    let mut fixture = Fixture::start(leaders, learner);
    fixture.write(0, "/before", 5);
    fixture.stop_learner();
    fixture.write(0, "/meanwhile", 5);
    assert_sync_logged(&fixture.rejoin_learner(), leaders[0], learner, "DIFF");
}

fn snapshot(leaders: [Kind; 2], learner: Kind) {
    let mut fixture = Fixture::start(leaders, learner);
    fixture.write(0, "/before", 5);
    fixture.stop_learner();
    for round in 0..5 {
        fixture.write(0, &format!("/meanwhile-{round}"), 100);
    }
    // The first restart purges old files, and the second drops the transactions cached from them.
    for _ in 0..2 {
        for other in 0..LEARNER {
            fixture.ensemble.servers[other].kill();
            fixture.ensemble.servers[other].spawn();
        }
        fixture.ensemble.wait_serving();
        wait("old files to be purged", || {
            !fixture.ensemble.servers[..LEARNER].iter().any(Server::has_first_log)
        });
    }
    assert_sync_logged(&fixture.rejoin_learner(), leaders[0], learner, "SNAP");
    // The received snapshot must be durable.
    fixture.ensemble.kill_all();
    fixture.ensemble.respawn_all();
    assert_equal_trees(&fixture.ensemble);
}

/// The learner is a stopped former leader with proposals that no other server logged.
fn start_with_stray_proposals(leaders: [Kind; 2], learner: Kind) -> Fixture {
    let mut fixture = Fixture::start_with_learner_leading(leaders, learner);
    fixture.write(0, "/before", 5);
    let mut stray =
        python("stray.py", &[&fixture.ensemble.servers[LEARNER].address(), "/stray", "5"]);
    let mut stray =
        stray.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3");
    let mut lines = BufReader::new(stray.stdout.take().expect("piped"));
    let mut output = String::new();
    lines.read_line(&mut output).expect("read client output");
    assert_eq!(output, "ready\n");
    // Pause the followers, so that the leader keeps its quorum for a while. Proposals in their
    // socket buffers are lost when they are killed.
    for follower in 0..2 {
        fixture.ensemble.servers[follower].pause();
    }
    writeln!(stray.stdin.as_mut().expect("piped"), "now").expect("write to stdin");
    wait("the leader to log the unreplicated proposals", || {
        fixture.ensemble.servers[LEARNER].has_logged("/stray-4")
    });
    for server in &mut fixture.ensemble.servers {
        server.kill();
    }
    let _ = stray.kill();
    let _ = stray.wait();
    for follower in 0..2 {
        fixture.ensemble.servers[follower].spawn();
    }
    fixture.ensemble.wait_serving();
    fixture
}

fn truncation(leaders: [Kind; 2], learner: Kind) {
    let mut fixture = start_with_stray_proposals(leaders, learner);
    if !leaders[0].is_java() {
        // Quorate sends TRUNC to Java only while it establishes its epoch.
        fixture.ensemble.kill_all();
        fixture.ensemble.servers[0].spawn();
    }
    assert_sync_logged(&fixture.rejoin_learner(), leaders[0], learner, "TRUNC");
    fixture.write(LEARNER, "/after", 5);
    assert_equal_trees(&fixture.ensemble);
}

/// Makes a stopped Java server save a snapshot of its whole log. A standalone start runs the same
/// code as a won election.
fn snapshot_whole_log(server: &mut Server) {
    server.set_membership(&[
        "standaloneEnabled=true".to_owned(),
        format!("clientPort={}", server.client),
    ]);
    server.spawn();
    server.wait_serving();
    server.kill();
    server.regenerate_config();
}

#[test]
fn java_snapshot_of_stray_proposals_is_replaced_in_an_empty_epoch() {
    if !peers() {
        return;
    }
    for learner in [Kind::Java393, Kind::Java380] {
        let mut fixture = start_with_stray_proposals([Kind::Quorate; 2], learner);
        snapshot_whole_log(&mut fixture.ensemble.servers[LEARNER]);
        assert_sync_logged(&fixture.rejoin_learner(), Kind::Quorate, learner, "SNAP");

        // The stray proposals must not return from the learner's snapshot.
        fixture.stop_learner();
        fixture.rejoin_learner();
    }
}

#[test]
#[ignore = "shows a fault of Java, not of Quorate"]
fn java_keeps_its_snapshot_of_stray_proposals_under_a_java_leader() {
    if !peers() {
        return;
    }
    let mut fixture = start_with_stray_proposals([Kind::Java393; 2], Kind::Java393);
    snapshot_whole_log(&mut fixture.ensemble.servers[LEARNER]);
    fixture.ensemble.servers[LEARNER].spawn();
    fixture.ensemble.wait_serving();

    let has_stray = |server: usize| {
        Client::new(&fixture.ensemble.servers[server]).request(get(1, "/stray-0")).unwrap().is_ok()
    };
    assert_eq!([0, LEARNER].map(has_stray), [false, true]);
}

/// A Java learner can have a snapshot of the stray proposals, which TRUNC would not remove.
fn snapshot_after_later_epoch(leaders: [Kind; 2], learner: Kind) {
    let mut fixture = start_with_stray_proposals(leaders, learner);
    fixture.write(0, "/meanwhile", 1);
    assert_sync_logged(&fixture.rejoin_learner(), leaders[0], learner, "SNAP");

    // The stray proposals must not return from the learner's log.
    fixture.stop_learner();
    fixture.rejoin_learner();
}

/// A snapshot would disconnect the learner's clients.
#[test]
fn quorate_learner_gets_trunc_after_a_later_epoch() {
    if !peers() {
        return;
    }
    let mut fixture = start_with_stray_proposals([Kind::Quorate; 2], Kind::Quorate);
    fixture.write(0, "/meanwhile", 1);
    assert_sync_logged(&fixture.rejoin_learner(), Kind::Quorate, Kind::Quorate, "TRUNC");
}

#[test]
fn snapshot_after_later_epoch_in_both_directions() {
    in_both_directions(snapshot_after_later_epoch, Kind::Java393);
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
fn java_baseline() {
    if peers() {
        diff([Kind::Java380; 2], Kind::Java393);
        truncation([Kind::Java393; 2], Kind::Java380);
        snapshot([Kind::Java393; 2], Kind::Java380);
    }
}

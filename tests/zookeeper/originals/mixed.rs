//! Mixed ensembles of Java and Quorate servers, under a workload that verifies acknowledged writes.

use crate::support::zookeeper::client::{Client, PERSISTENT, acl, set};
use crate::support::zookeeper::{
    Ensemble, Kind, Server, Setup, Workload, assert_equal_trees, assert_equal_trees_except, peers,
    python,
};
use std::path::Path;
use std::process::Command;
use znodes::{MultiOpResult, OpResponse, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Selects the INFO lines in which Java reports its role, its synchronization and its log replays.
const JAVA_SYNC_EVENTS: [&str; 7] = [
    "Peer state changed",
    ".Learner - ",
    ".LearnerHandler - ",
    ".FileTxnSnapLog - ",
    "Snapshot loaded",
    "CommitProcessor - Shutting down",
    "CommitProcessor exited loop",
];

/// If the test fails, prints the history of each server and keeps the ensemble's files. A log tail
/// does not reach back to the restart or election at which the trees diverged.
struct TraceOnFailure(Ensemble);

impl Drop for TraceOnFailure {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        self.0.kill_all();

        for server in &self.0.servers {
            eprintln!("--- history of {} ({})", server.name, server.address());
            for line in server.log().lines().filter(|line| is_history(line)) {
                eprintln!("{line}");
            }
        }

        let Some(root) = self.0.servers[0].dir.parent() else { return };
        let copy = Path::new(env!("CARGO_TARGET_TMPDIR"))
            .join(format!("mixed-ensemble-{}", std::process::id()));
        match Command::new("cp").arg("-R").arg(root).arg(&copy).status() {
            Ok(status) if status.success() => {
                eprintln!("--- logs and data directories are in {}", copy.display())
            }
            result => eprintln!(
                "--- cannot copy the logs and data directories to {}: {result:?}",
                copy.display()
            ),
        }
    }
}

/// Accepts all log lines except Java's stack frames and routine messages.
fn is_history(line: &str) -> bool {
    if line.contains(" INFO org.apache.") {
        return JAVA_SYNC_EVENTS.iter().any(|event| line.contains(event));
    }
    !line.starts_with('\t')
        && !line.contains("NIOServerCnxn")
        && !line.starts_with("EndOfStreamException")
}

/// Restarts each server as `kinds[index]` under `load`, with the leader last.
fn rolling_restart(ensemble: &mut Ensemble, load: &mut Workload, kinds: [Kind; 3]) {
    let leader = ensemble.leader();
    for index in (0..ensemble.servers.len()).filter(|&index| index != leader).chain([leader]) {
        ensemble.servers[index].restart_as(kinds[index]);
        ensemble.wait_serving();
        load.wait_progress();
    }
}

/// Validates the harness and sets the baseline for a rolling migration.
#[test]
#[ignore = "validates the harness, not Quorate: run after changing it"]
fn java_rolling_upgrade_loses_nothing() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Java380; 3]);
    let mut load = Workload::start(&ensemble);
    rolling_restart(&mut ensemble, &mut load, [Kind::Java393; 3]);
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Migrates three Java servers of both versions to Quorate on the same data directories, then rolls
/// back.
#[test]
fn rolling_migration_and_rollback_lose_nothing() {
    if !peers() {
        return;
    }
    let java_kinds = [Kind::Java380, Kind::Java393, Kind::Java380];
    let mut traced = TraceOnFailure(Ensemble::start(&java_kinds));
    let ensemble = &mut traced.0;
    let mut load = Workload::start(ensemble);
    rolling_restart(ensemble, &mut load, [Kind::Quorate; 3]);
    rolling_restart(ensemble, &mut load, java_kinds);
    load.finish();
    assert_equal_trees(ensemble);
}

/// Each implementation leads the other, synchronizes it by DIFF and by SNAP, and takes over after
/// it crashes.
#[test]
#[ignore = "needs the jars of a ZooKeeper release in ZOOKEEPER_CLASSPATH"]
fn given_release_migrates_and_rolls_back() {
    if !peers() {
        return;
    }
    // A 3.4 server may have no snapshot yet.
    let setup = Setup {
        settings: &["snapCount=500", "syncLimit=50", "snapshot.trust.empty=true"],
        ..Setup::default()
    };
    let mut ensemble = Ensemble::start_with(&[Kind::JavaFromClasspath; 3], &setup);
    let mut load = Workload::start(&ensemble);
    let mut restart = |ensemble: &mut Ensemble, index: usize, kind: Kind| {
        ensemble.servers[index].restart_as(kind);
        ensemble.wait_serving();
        (0..100).for_each(|_| load.wait_progress());
    };
    for (old, new) in
        [(Kind::JavaFromClasspath, Kind::Quorate), (Kind::Quorate, Kind::JavaFromClasspath)]
    {
        let leader = ensemble.leader();
        let [first, second] = [1, 2].map(|offset| (leader + offset) % 3);
        restart(&mut ensemble, first, new);
        // A server without data needs a snapshot.
        ensemble.servers[first].kill();
        std::fs::remove_dir_all(ensemble.servers[first].dir.join("version-2"))
            .expect("remove data");
        let quorate = if new == Kind::Quorate { first } else { leader };
        let log_offset = ensemble.servers[quorate].log().len();
        restart(&mut ensemble, first, new);
        assert!(
            ensemble.servers[quorate].log()[log_offset..].contains("SNAP"),
            "{old:?} sent no snapshot"
        );
        restart(&mut ensemble, second, new);
        ensemble.servers[leader].kill();
        ensemble.wait_serving();
        restart(&mut ensemble, leader, old);
        restart(&mut ensemble, leader, new);
    }
    let follower = (ensemble.leader() + 1) % 3;
    restart(&mut ensemble, follower, Kind::Quorate);
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Java 3.8.0 fails if a proposal comes before NEWLEADER and its COMMIT after it (ZOOKEEPER-4394).
#[test]
fn java_3_8_joins_loaded_quorate_leader_on_first_attempt() {
    if !peers() {
        return;
    }
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate, Kind::Quorate, Kind::Java380], &Setup::default());
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    ensemble.wait_serving();
    let mut load = Workload::start(&ensemble);
    for _ in 0..3 {
        ensemble.servers[2].spawn();
        ensemble.wait_serving();
        load.wait_progress();
        ensemble.servers[2].kill();
    }
    load.finish();
    assert!(!ensemble.servers[2].hit_zookeeper_4394());
    assert_equal_trees(&ensemble);
}

/// With the Java follower down, the Java leader needs Quorate's acknowledgement for a quorum.
#[test]
fn quorate_follower_counts_toward_java_quorum() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java380]);
    let mut load = Workload::start(&ensemble);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "with equal zxids, the highest id must lead");
    let other = 3 - leader;
    ensemble.servers[other].kill();
    load.wait_progress();
    load.wait_progress();
    ensemble.servers[other].spawn();
    ensemble.wait_serving();
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Two Java servers elect Quorate, and clients connected only to the Java servers are served.
#[test]
fn java_servers_elect_quorate_and_serve_through_it() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Java393, Kind::Java380, Kind::Quorate]);
    assert_eq!(ensemble.leader(), 2);
    let hosts = format!("{},{}", ensemble.servers[0].address(), ensemble.servers[1].address());
    let mut load = Workload::start_on(&hosts);
    load.wait_progress();
    // Kill the leader. A Java server takes over, and Quorate rejoins as a follower.
    ensemble.servers[2].kill();
    load.wait_progress();
    ensemble.servers[2].spawn();
    ensemble.wait_serving();
    assert_ne!(ensemble.leader(), 2);
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Each implementation can observe an ensemble of the other.
#[test]
fn observers_work_across_implementations() {
    if !peers() {
        return;
    }
    let q = Kind::Quorate;
    let new = Kind::Java393;
    let old = Kind::Java380;
    for kinds in [&[new, new, old, q][..], &[q, q, q, new, old]] {
        let setup = Setup { observers: kinds.len() - 3, ..Setup::default() };
        let mut ensemble = Ensemble::start_with(kinds, &setup);
        let observers = &ensemble.servers[3..];
        assert!(observers.iter().all(|server| server.mode().as_deref() == Some("observer")));
        let mut load = Workload::start_on(
            &observers.iter().map(Server::address).collect::<Vec<_>>().join(","),
        );
        load.wait_progress();
        let leader = ensemble.leader();
        ensemble.servers[leader].kill();
        load.wait_progress();
        ensemble.servers[leader].spawn();
        ensemble.wait_serving();
        load.wait_progress();
        load.finish();
        // Java 3.8.0 sometimes loses transactions if its connection to a Java leader drops during
        // sync. It logs them as duplicates.
        assert_equal_trees_except(&ensemble, (kinds[leader] == old).then_some(leader));
    }
}

/// A request that a Java leader cannot deserialize blocks all further commits.
#[test]
fn writes_with_null_names_do_not_stall_java_leader() {
    if !peers() {
        return;
    }
    let ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java393]);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "with equal zxids, the highest id must lead");
    let [ours, theirs] = [0, 3 - leader].map(|follower| {
        let output = python(
            "nameless.py",
            &[&ensemble.servers[follower].address(), &format!("/n{follower}")],
        )
        .output();
        let output = output.expect("run python3");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    });
    assert!(ours.ends_with("to end with: 0\n"), "{ours}");
    assert_eq!(ours, theirs, "results must match those through a Java follower");
}

/// Java before 3.8.2 skips a logged `create2` in a multi, and the operations after it
/// (ZOOKEEPER-4026).
#[test]
fn java_380_applies_multi_with_create2() {
    if !peers() {
        return;
    }
    let ensemble = Ensemble::start(&[Kind::Java380, Kind::Quorate, Kind::Quorate]);
    assert_ne!(ensemble.leader(), 0, "with equal zxids, the lowest id cannot lead");

    for server in &ensemble.servers {
        let mut client = Client::new(server);
        let path = format!("/{}", server.name);
        let acl = acl("world", "anyone");
        let create2 = WriteOp::Create {
            path: path.clone(),
            data: None,
            acl,
            mode: PERSISTENT,
            op: opcode::CREATE2,
        };
        let reply =
            client.request(RequestWithHeader::write(1, WriteOp::Multi(vec![create2, set(&path)])));
        let Some(Ok(ReplyBody::Response(OpResponse::Multi(results)))) = reply else {
            panic!("{}: {reply:?}", server.name)
        };

        let expected = if server.kind.is_java() { opcode::CREATE } else { opcode::CREATE2 };
        let is_complete = matches!(results[..], [MultiOpResult::Done { kind, .. }, MultiOpResult::Done { .. }] if kind == expected);
        assert!(is_complete, "{}: {results:?}", server.name);
    }
    assert_equal_trees(&ensemble);
}

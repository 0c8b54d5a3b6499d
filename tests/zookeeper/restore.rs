//! The `restore` admin command. Despite concurrent failures, all servers must converge on one tree,
//! and a successful response means that it is the snapshot's. The test disks discard unsynced
//! writes.

use crate::support::zookeeper::admin::{Reply, SUPER, request, upload};
use crate::support::zookeeper::client::acl;
use crate::support::zookeeper::connection::{Connection, new_session};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{free_ports, quorate_binary, signal, stderr_text, wait};
use bytes::Bytes;
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use znodes::{CreateMode, Settings, Tree, WriteOp};
use zookeeper_wire::client::{ConnectRequest, RequestWithHeader};

const LOSSY: [(&str, &str); 1] = [("QUORATE_TEST_DISK", "lossy")];
const NO_RATE_LIMIT: &str = "admin.rateLimiterIntervalInMS=0";
const PERSISTENT: CreateMode = CreateMode::Persistent { sequential: false };
const EPHEMERAL: CreateMode = CreateMode::Ephemeral { sequential: false };

fn prepare(servers: usize, settings: &[&str]) -> Ensemble {
    let settings = [&[NO_RATE_LIMIT], settings].concat();
    Ensemble::prepare(
        &vec![Kind::Quorate; servers],
        &Setup { settings: &settings, environment: &LOSSY, ..Setup::default() },
    )
}

fn start(servers: usize, settings: &[&str]) -> Ensemble {
    let mut ensemble = prepare(servers, settings);
    ensemble.respawn_all();
    ensemble
}

/// A client with a 2 s session that it never closes.
struct Client(Connection);

impl Client {
    fn connect(port: u16) -> Option<Client> {
        let address = ([127, 0, 0, 1], port).into();
        let mut connection = Connection::connect(address, Duration::from_secs(20)).ok()?;
        let request = ConnectRequest { read_only: None, ..new_session(Duration::from_secs(2)) };
        connection.handshake(&request)?;
        Some(Client(connection))
    }

    /// Creates a node and returns its zxid, or `None` on failure.
    fn create(&mut self, path: &str, mode: CreateMode) -> Option<i64> {
        let acl = acl("world", "anyone");
        let request = RequestWithHeader::write(
            1,
            WriteOp::Create { path: path.to_owned(), data: None, acl, mode, op: 1 },
        );
        self.0.send(&[request]).ok()?;
        let reply = self.0.frame()?;
        (reply[12..16] == [0; 4])
            .then(|| i64::from_be_bytes(reply[4..12].try_into().expect("slice has 8 bytes")))
    }
}

#[track_caller]
fn create(server: &Server, path: &str, mode: CreateMode) -> i64 {
    server.wait_serving();
    Client::connect(server.client)
        .and_then(|mut client| client.create(path, mode))
        .expect("create node")
}

/// Loads a server's tree from its snapshot, skipping the header and the trailing seals.
fn tree(server: &Server) -> Tree {
    server.wait_serving();
    let file = Bytes::from(server.snapshot());
    let mut chunks = [Bytes::from_static(&[0; 8]), file.slice(16..file.len() - 67)].into_iter();
    Tree::restore_with(Settings::default(), &mut chunks).expect("valid snapshot")
}

fn top_nodes(tree: &Tree) -> Vec<String> {
    let mut paths = tree.paths("/");
    paths.retain(|path| path != "/" && !path.starts_with("/zookeeper") && !path[1..].contains('/'));
    paths.sort();
    paths
}

/// Waits for all sessions to expire, then asserts that the running servers have the same tree, with
/// `nodes` as the root's children.
#[track_caller]
fn assert_converged(ensemble: &Ensemble, nodes: &[&str]) {
    ensemble.wait_serving();
    assert_running_converged(ensemble, nodes);
}

/// Like `assert_converged`, without first waiting for the servers to serve.
#[track_caller]
fn assert_running_converged(ensemble: &Ensemble, nodes: &[&str]) {
    let running: Vec<&Server> =
        ensemble.servers.iter().filter(|server| server.is_running()).collect();
    let has_no_sessions =
        |server: &&Server| server.metric("zk_global_sessions").as_deref() == Some("0");
    wait("all sessions to expire", || running.iter().all(has_no_sessions));
    let first = tree(running[0]);
    for server in running {
        let tree = tree(server);
        assert_eq!(top_nodes(&tree), nodes, "on {}", server.name);
        assert_eq!(
            (tree.digest(), tree.ephemerals_count()),
            (first.digest(), 0),
            "on {}",
            server.name
        );
        assert_eq!(
            server.metric("zk_digest_mismatches_count").as_deref(),
            Some("0"),
            "on {}",
            server.name
        );
    }
}

fn set_aside_dirs(server: &Server) -> Vec<PathBuf> {
    let all = fs::read_dir(&server.dir).expect("list data directory").flatten();
    all.filter(|entry| entry.file_name().to_string_lossy().starts_with("quorate.set-aside"))
        .map(|entry| entry.path())
        .collect()
}

fn has_set_aside(server: &Server, text: &str) -> bool {
    let files = set_aside_dirs(server)
        .into_iter()
        .flat_map(|dir| fs::read_dir(dir.join("version-2")))
        .flatten()
        .flatten();
    files
        .flat_map(|file| fs::read(file.path()))
        .any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
}

/// Mirrors ZooKeeper's `RestoreQuorumTest`.
#[test]
fn snapshot_is_restored_on_each_server_in_turn() {
    let mut ensemble = start(3, &[]);
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    create(&ensemble.servers[0], "/kept/of-a-session-that-comes-back", EPHEMERAL);
    let snapshot = ensemble.servers[0].snapshot();
    create(&ensemble.servers[1], "/replaced", PERSISTENT);
    let mut zxid = create(&ensemble.servers[2], "/of-a-session-that-goes", EPHEMERAL);
    ensemble.kill_all();
    ensemble.respawn_all();
    for server in &ensemble.servers {
        let before = std::mem::replace(&mut zxid, server.restore(&snapshot));
        assert!(zxid > before, "{zxid:x} after {before:x}");
    }
    assert!(create(&ensemble.servers[0], "/later", PERSISTENT) > zxid);
    assert_converged(&ensemble, &["/kept", "/later"]);
    assert!(ensemble.servers.iter().all(|server| has_set_aside(server, "/replaced")));
}

#[test]
fn acknowledged_restore_is_durable_and_reaches_offline_server() {
    let mut ensemble = start(3, &[]);
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[0].snapshot();
    create(&ensemble.servers[2], "/replaced", PERSISTENT);
    // This server has the highest id and all data from before the restore.
    ensemble.servers[2].kill();
    ensemble.wait_serving();
    ensemble.servers[0].restore(&snapshot);
    ensemble.kill_all();

    ensemble.servers[1].spawn();
    ensemble.servers[2].spawn();
    create(&ensemble.servers[2], "/later", PERSISTENT);
    ensemble.respawn_all();
    assert_converged(&ensemble, &["/kept", "/later"]);
}

/// Restores a snapshot that reaches only the leader, which is then killed or paused while the
/// others continue. Returns the response to the restore.
fn restore_without_quorum(kill_leader: bool) -> Reply {
    let mut ensemble = start(3, &["syncLimit=150"]);
    let leader = ensemble.leader();
    let others: Vec<usize> = (0..3).filter(|&other| other != leader).collect();
    let snapshot = ensemble.servers[leader].snapshot();
    create(&ensemble.servers[leader], "/before", PERSISTENT);
    others.iter().for_each(|&other| ensemble.servers[other].pause());
    let port = ensemble.servers[leader].admin;
    let restoring = std::thread::spawn(move || upload(port, &snapshot));
    wait("the leader to install the snapshot", || {
        ensemble.servers[leader].log().contains("restored an uploaded snapshot")
    });
    if kill_leader {
        ensemble.servers[leader].kill();
    } else {
        ensemble.servers[leader].pause();
    }
    others.iter().for_each(|&other| ensemble.servers[other].kill());

    others.iter().for_each(|&other| ensemble.servers[other].spawn());
    create(&ensemble.servers[others[0]], "/meanwhile", PERSISTENT);
    if !kill_leader {
        signal(ensemble.servers[leader].pid(), Signal::CONT);
    }
    ensemble.respawn_all();
    assert_converged(&ensemble, &["/before", "/meanwhile"]);
    restoring.join().expect("join upload thread")
}

#[test]
fn restore_without_quorum_is_discarded() {
    assert_eq!(restore_without_quorum(true).status, 0, "a killed leader must not have responded");
}

#[test]
fn discarded_restore_returns_error() {
    restore_without_quorum(false)
        .assert_rejected(500, "may have kept the old data: retry the restore");
}

#[test]
fn concurrent_writers_see_increasing_zxids_and_keep_later_writes() {
    let ensemble = start(3, &[]);
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[0].snapshot();
    let stop = AtomicBool::new(false);
    let write = |port: u16| {
        let mut client = None;
        let mut written = Vec::new();
        for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let path = format!("/kept/{port}-{number}");
            match client.as_mut().and_then(|client: &mut Client| client.create(&path, PERSISTENT)) {
                Some(zxid) => written.push((zxid, path)),
                None => client = Client::connect(port),
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        written
    };
    let (restored, written) = std::thread::scope(|scope| {
        let writers: Vec<_> = ensemble
            .servers
            .iter()
            .map(|server| server.client)
            .map(|port| scope.spawn(move || write(port)))
            .collect();
        let restoring = scope.spawn(|| {
            let restored = [ensemble.leader(), 0].map(|server| {
                wait("writes", || {
                    ensemble.servers[server]
                        .metric("zk_znode_count")
                        .is_some_and(|count| count.len() > 1)
                });

                // On a starved machine, the followers can give up on the leader while it installs
                // the snapshot.
                let reply = upload(ensemble.servers[server].admin, &snapshot).json();
                match reply["error"].as_str() {
                    None => reply["last_zxid"].as_i64().expect("last_zxid is an integer"),
                    Some(error) => {
                        assert!(error.starts_with("another server became the leader"), "{error}");
                        ensemble.servers[server].restore(&snapshot)
                    }
                }
            });
            wait("writes after the restore", || tree(&ensemble.servers[0]).node_count() > 30);
            restored[1]
        });
        let restored = restoring.join();
        stop.store(true, Ordering::Relaxed);
        (
            restored.expect("join restore thread"),
            writers
                .into_iter()
                .map(|writer| writer.join().expect("join writer thread"))
                .collect::<Vec<_>>(),
        )
    });
    assert_converged(&ensemble, &["/kept"]);
    assert!(written.iter().all(|written| written.is_sorted_by(|one, next| one.0 < next.0)));
    let tree = tree(&ensemble.servers[1]);
    for (zxid, path) in written.concat() {
        assert_eq!(
            tree.stat(&path).map(|stat| stat.czxid),
            (zxid > restored).then_some(zxid),
            "{path}"
        );
    }
}

#[test]
fn zxids_advance_past_foreign_snapshot() {
    let mut source = prepare(1, &[]);
    let dir = source.servers[0].dir.join("version-2");
    fs::create_dir(&dir).expect("create directory");
    ["acceptedEpoch", "currentEpoch"]
        .into_iter()
        .for_each(|name| fs::write(dir.join(name), "40").expect("write epoch file"));
    source.respawn_all();
    let source_zxid = create(&source.servers[0], "/theirs", PERSISTENT);
    assert_eq!(source_zxid >> 32, 41);
    let snapshot = source.servers[0].snapshot();
    let mut targets = [1, 3].map(|servers| start(servers, &[]));
    for target in &mut targets {
        target.servers[0].restore(&snapshot);
        target.kill_all();
        target.respawn_all();
        assert!(create(&target.servers[0], "/ours", PERSISTENT) > source_zxid);
    }
    targets.iter().for_each(|target| assert_converged(target, &["/ours", "/theirs"]));
}

/// ZooKeeper's manual recommends this step. Uses the real disk, because the lossy disk would not
/// notice the move.
#[test]
fn restore_works_after_data_files_are_moved() {
    let mut ensemble = Ensemble::start_with(
        &[Kind::Quorate; 3],
        &Setup { settings: &[NO_RATE_LIMIT], ..Setup::default() },
    );
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[0].snapshot();
    create(&ensemble.servers[0], "/replaced", PERSISTENT);
    for server in &ensemble.servers {
        let dir = server.dir.join("version-2");
        let moved = server.dir.join("moved");
        fs::rename(&dir, moved).and_then(|()| fs::create_dir(&dir)).expect("move data files");
        server.restore(&snapshot);
    }
    ensemble.kill_all();
    ensemble.respawn_all();
    assert_converged(&ensemble, &["/kept"]);
}

#[test]
fn restore_works_after_version_2_dir_is_moved() {
    let mut standalone = Ensemble::start_with(
        &[Kind::Quorate],
        &Setup { settings: &[NO_RATE_LIMIT], ..Setup::default() },
    );
    let snapshot = standalone.servers[0].snapshot();
    create(&standalone.servers[0], "/replaced", PERSISTENT);
    fs::rename(
        standalone.servers[0].dir.join("version-2"),
        standalone.servers[0].dir.join("moved"),
    )
    .expect("move data directory");
    standalone.servers[0].restore(&snapshot);
    standalone.kill_all();
    standalone.respawn_all();
    assert_converged(&standalone, &[]);
}

#[test]
fn restore_keeps_reconfigured_membership() {
    let mut ensemble = start(4, &["reconfigEnabled=true"]);
    let zk = |server: &Server, arguments: &[&str]| {
        let mut command = Command::new(quorate_binary());
        command.args([
            "zk",
            "--timeout=20",
            "--digest=super:super",
            "--servers",
            &server.address(),
        ]);
        let output = command.args(arguments).output().expect("run quorate");
        assert!(output.status.success(), "{}", stderr_text(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    create(&ensemble.servers[1], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[1].snapshot();
    let removed = if ensemble.leader() == 0 { 2 } else { 0 };
    zk(&ensemble.servers[1], &["reconfig", "--remove", &(removed + 1).to_string()]);
    ensemble.servers.remove(removed).kill();
    let config = zk(&ensemble.servers[0], &["config"]);
    // Regression test: a server mistook the first snapshot after a reconfig for another one, and
    // waited forever for it to finish.
    assert_eq!([(); 2].map(|()| top_nodes(&tree(&ensemble.servers[0]))), [["/kept"]; 2]);

    ensemble.servers[0].restore(&snapshot);
    // Two servers are a quorum only in the new configuration.
    ensemble.servers[2].kill();
    assert_converged(&ensemble, &["/kept"]);
    assert!(ensemble.servers[..2].iter().all(|server| zk(server, &["config"]) == config));
}

#[test]
fn restore_is_rejected_on_observer_or_with_unseen_server() {
    let setup = Setup { observers: 1, ..Setup::default() };
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &setup);
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[0].snapshot();
    upload(ensemble.servers[ensemble.leader()].admin, &snapshot)
        .assert_rejected(503, "server 3 has not been seen");
    ensemble.respawn_all();
    create(&ensemble.servers[2], "/replaced", PERSISTENT);
    upload(ensemble.servers[2].admin, &snapshot).assert_rejected(503, "run the restore on a voter");

    // Rejected requests do not count toward the rate limit.
    let leader = &ensemble.servers[ensemble.leader()];
    leader.restore(&snapshot);
    upload(leader.admin, &snapshot).assert_rejected(429, "admin.rateLimiterIntervalInMS");
    assert_eq!(top_nodes(&tree(&ensemble.servers[2])), ["/kept"]);
}

#[test]
fn restore_reaches_indirect_observers_without_waiting() {
    // `syncLimit` exceeds the request timeout, so the test fails if the leader waits for these
    // observers, which never connect to it.
    let setup =
        Setup { observers: 2, settings: &[NO_RATE_LIMIT, "syncLimit=1000"], environment: &LOSSY };
    let mut ensemble = Ensemble::prepare_masters(&[Kind::Quorate; 5], &setup, free_ports(1)[0]);
    let wait_for_master = |server: &Server| {
        let master = || server.metric("zk_observer_master_id").and_then(|id| id.parse::<u8>().ok());
        wait("a follower to serve the observer", || master().is_some());
    };
    ensemble.servers.iter_mut().for_each(Server::spawn);
    ensemble.servers[3..].iter().for_each(wait_for_master);
    create(&ensemble.servers[3], "/kept", PERSISTENT);
    let snapshot = ensemble.servers[3].snapshot();
    create(&ensemble.servers[3], "/replaced", PERSISTENT);
    create(&ensemble.servers[4], "/replaced/too", PERSISTENT);
    ensemble.servers[4].kill();

    let leader = ensemble.leader();
    ensemble.servers[leader].restore(&snapshot);
    create(&ensemble.servers[leader], "/later", PERSISTENT);
    ensemble.servers[4].spawn();
    for observer in &ensemble.servers[3..] {
        wait("the observer to set its data aside", || has_set_aside(observer, "/replaced"));
        wait_for_master(observer);
        create(observer, &format!("/kept/{}", observer.client), PERSISTENT);
    }
    assert_running_converged(&ensemble, &["/kept", "/later"]);
}

/// Java serializes sessions before nodes, so a snapshot can contain nodes of newer sessions.
#[test]
fn orphaned_ephemeral_node_is_deleted() {
    let ensemble = start(3, &[]);
    create(&ensemble.servers[0], "/kept", PERSISTENT);
    create(&ensemble.servers[0], "/lock", EPHEMERAL);
    let original = ensemble.servers[0].snapshot();
    let sessions =
        u32::from_be_bytes(original[16..20].try_into().expect("slice has 4 bytes")) as usize;
    let mut snapshot =
        [&original[..16], &[0; 4], &original[20 + 12 * sessions..original.len() - 67]].concat();
    // The seal is an Adler-32 checksum followed by "/".
    let add = |(low, high): (u64, u64), &byte: &u8| {
        ((low + u64::from(byte)) % 65_521, (high + low + u64::from(byte)) % 65_521)
    };
    let (low, high) = snapshot.iter().fold((1, 0), add);
    snapshot.extend([&(high << 16 | low).to_be_bytes()[..], b"\0\0\0\x01/"].concat());

    ensemble.servers[0].restore(&snapshot);
    let has_no_ephemerals =
        |server: &Server| server.metric("zk_ephemerals_count").as_deref() == Some("0");
    wait("the ephemeral node to be deleted", || ensemble.servers.iter().all(has_no_ephemerals));
    assert_converged(&ensemble, &["/kept"]);
}

#[test]
fn truncated_corrupt_or_oversized_upload_changes_nothing() {
    let standalone = start(1, &["quorate.admin.restore.maxBytes=4096", "minSessionTimeout=60000"]);
    let server = &standalone.servers[0];
    let snapshot = server.snapshot();
    let mut client = Client::connect(server.client).expect("establish session");
    let before = client.create("/kept", PERSISTENT).expect("create node");
    for offset in (0..snapshot.len()).step_by(13) {
        let mut corrupt = snapshot.clone();
        corrupt[offset] ^= 0x40;
        upload(server.admin, &corrupt).assert_rejected(500, "the snapshot is corrupt at byte");
    }
    for length in [0, 10, 100, snapshot.len() - 68, snapshot.len() - 1] {
        upload(server.admin, &snapshot[..length])
            .assert_rejected(500, "the snapshot is corrupt at byte");
    }
    upload(server.admin, &[0; 5_000]).assert_rejected(413, "quorate.admin.restore.maxBytes");
    // The snapshot is complete, but shorter than the declared Content-Length.
    let errors = server.metric("zk_restore_error_count");
    request(server.admin, "POST /commands/restore", SUPER, snapshot.len() + 1, &snapshot);
    wait("the upload to fail", || server.metric("zk_restore_error_count") != errors);

    assert_eq!(client.create("/later", PERSISTENT), Some(before + 1));
    assert_eq!(top_nodes(&tree(server)), ["/kept", "/later"]);
    let names = fs::read_dir(server.dir.join("version-2"))
        .expect("list data directory")
        .flatten()
        .map(|file| file.file_name());
    assert!(
        set_aside_dirs(server).is_empty()
            && !names.into_iter().any(|name| name.to_string_lossy().ends_with(".tmp"))
    );
}

//! Snapshot and restore through the admin server, between Java and Quorate in both directions.

use crate::support::wait;
use crate::support::zookeeper::admin::{SUPER, request, upload};
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers, run_python};
use crate::zookeeper::after_restore::{Holder, restore_offline, save};
use std::net::TcpStream;

const SETTINGS: [&str; 2] = ["admin.enableServer=true", "admin.rateLimiterIntervalInMS=0"];

#[test]
fn snapshots_restore_between_java_and_quorate() {
    if !peers() {
        return;
    }
    let setup = Setup { settings: &SETTINGS, ..Setup::default() };
    let mut ours = Ensemble::start_with(&[Kind::Quorate; 3], &setup);
    let java_ensemble = Ensemble::start_with(&[Kind::Java393], &setup);
    let java = &java_ensemble.servers[0];
    wait("Java's admin server", || TcpStream::connect(("127.0.0.1", java.admin)).is_ok());
    run_python("write.py", &[&java.address(), "/javas", "100"]);

    for (line, auth_header, body) in [
        ("GET /commands/snapshot", "", ""),
        ("GET /commands/snap", "Authorization: nonsense a:b\r\n", ""),
        ("GET /commands/snap", "Authorization: digest a b\r\n", ""),
        ("GET /commands/snap?streaming=false", "Authorization: ip\r\n", ""),
        ("GET /commands/snapshot?streaming=no", SUPER, ""),
        ("POST /commands/rest", "", ""),
        ("POST /commands/restore", SUPER, "no snapshot"),
    ] {
        let [expected, actual] = [java, &ours.servers[0]].map(|server| {
            let reply = request(server.admin, line, auth_header, body.len(), body.as_bytes());
            let mut json = reply.json();
            if reply.status == 500 {
                // Java's error message omits the reason.
                json["error"].take();
            }
            (
                reply.status,
                ["last_zxid", "snapshot_size"].map(|name| reply.header(name).is_some()),
                json,
            )
        });
        assert_eq!(actual, expected, "{line} {auth_header}");
    }

    // Skip the config node, which differs between the ensembles.
    let assert_same =
        |ours: &Ensemble| run_python("tree.py", &["--no-config", &java.address(), &ours.hosts()]);
    ours.servers[0].restore(&java.snapshot());
    assert_same(&ours);
    run_python("write.py", &[&ours.servers[1].address(), "/ours", "100"]);
    java.restore(&ours.servers[1].snapshot());
    assert_same(&ours);

    // Java can start from a data directory into which a snapshot was restored. Further restores are
    // rejected while a Java server is a member.
    ours.servers[0].restart_as(Kind::Java393);
    ours.wait_serving();
    let snapshot = ours.servers[1].snapshot();
    for server in &ours.servers[1..] {
        upload(server.admin, &snapshot).assert_rejected(503, "server 1 runs Java ZooKeeper");
    }
    run_python("tree.py", &[&ours.servers[0].address(), &ours.servers[1].address()]);
}

#[test]
fn java_servers_start_on_restored_directories_and_join_later() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 3]);
    let holder = Holder::acquire(&ensemble.servers[0]);
    let file = save(&ensemble.servers[0]);
    ensemble.kill_all();

    // Among equal histories, the highest id leads.
    ensemble.servers[0].kind = Kind::Java393;
    for index in [0, 2] {
        restore_offline(&file, &ensemble.servers[index]);
        ensemble.servers[index].spawn();
    }
    ensemble.wait_serving();
    holder.succeed(&ensemble.servers[0]);

    // An empty Java server accepts the epoch, and Java can lead above it.
    std::fs::remove_dir_all(ensemble.servers[1].dir.join("version-2")).expect("remove the data");
    ensemble.servers[1].kind = Kind::Java393;
    ensemble.respawn_all();
    ensemble.servers[2].kill();
    ensemble.wait_serving();
    run_python("write.py", &[&ensemble.servers[1].address(), "/later", "3"]);
}

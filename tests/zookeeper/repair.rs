//! Servers repair corrupt files from a leader or from memory.

use crate::support::wait;
use crate::support::zookeeper::client::{Client, PERSISTENT, create, set};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use std::fs;
use std::os::unix::fs::FileExt;

#[test]
fn two_corrupt_servers_recover_from_the_third() {
    recover_from(Kind::Quorate);
}

/// Only the first server keeps its data, and it has the lowest id.
pub fn recover_from(intact: Kind) {
    let mut ensemble = Ensemble::start(&[intact, Kind::Quorate, Kind::Quorate]);
    // The sessions stay open, so that all logs end with the same transaction.
    let mut clients: Vec<Client> = ensemble.servers.iter().map(Client::new).collect();
    (0..20).for_each(|_| clients[0].write(set("/")));
    clients[0].write(create("/last-write", 1, PERSISTENT));
    wait("all servers to log the writes", || {
        ensemble.servers.iter().all(|server| server.has_logged("/last-write"))
    });
    ensemble.kill_all();
    for server in &mut ensemble.servers[1..] {
        overwrite(server, "log.", 300, 100);
        server.spawn();
        wait("the repair to begin", || server.log().contains("the local data is corrupt"));
        assert_eq!(server.mode(), None);
    }
    if intact.is_java() {
        let server = &mut ensemble.servers[1];
        // Java would accept this log as an empty one.
        overwrite(server, "log.", 16, 8192);
        server.restart_as(intact);
        wait("Java to refuse the directory", || server.has_exited());
        assert!(server.log().contains("Found repair"), "{}", server.log());
        server.kill();
        server.kind = Kind::Quorate;
    }
    ensemble.respawn_all();
    ensemble.servers[1].restart_as(intact);
    ensemble.wait_serving();
    assert!(ensemble.servers.iter().all(|server| Client::new(server).version("/") == Some(20)));

    // The last records vanish together with their sync mark.
    Client::new(&ensemble.servers[2]).write(set("/"));
    ensemble.servers[2].kill();
    overwrite(&ensemble.servers[2], "log.", 0, 4096);
    ensemble.respawn_all();
    assert_eq!(ensemble.servers[2].log().matches("the local data is corrupt").count(), 2);
    assert_eq!(Client::new(&ensemble.servers[2]).version("/"), Some(21));
}

#[test]
fn leader_with_corrupt_files_synchronizes_a_learner() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    ensemble.servers[1..].iter_mut().for_each(Server::spawn);
    let leader = ensemble.leader();
    let mut client = Client::new(&ensemble.servers[leader]);
    client.write(set("/"));
    // More than the leader keeps in memory.
    (0..6).for_each(|number| client.write(create(&format!("/{number}"), 500_000, PERSISTENT)));
    overwrite(&ensemble.servers[leader], "log.", 20, 100);
    overwrite(&ensemble.servers[leader], "snapshot.", 0, 100);
    ensemble.respawn_all();
    assert_eq!(Client::new(&ensemble.servers[0]).version("/"), Some(1));
    wait("the leader to report the repair", || {
        ensemble.servers[leader].log().contains("repaired its log")
    });
    assert!(!ensemble.servers[leader].log().contains("restarting for a repair"));
}

#[test]
fn new_leader_repairs_its_files_before_it_has_a_quorum() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    ensemble.servers[1..].iter_mut().for_each(Server::spawn);
    let leader = ensemble.leader();
    let mut client = Client::new(&ensemble.servers[leader]);
    client.write(set("/"));
    ensemble.servers[3 - leader].kill();
    wait("the leader to step down", || {
        ensemble.servers[leader].log().contains("stopped leading epoch")
    });
    // The only intact copy is in the former leader's memory.
    for server in &ensemble.servers[1..] {
        fs::remove_file(server.dir.join("version-2/snapshot.0")).expect("remove snapshot");
    }
    ensemble.servers[3 - leader].spawn();
    ensemble.wait_serving();
    assert_eq!(Client::new(&ensemble.servers[3 - leader]).version("/"), Some(1));
}

/// Zeroes a range of the newest file whose name starts with `prefix`.
fn overwrite(server: &Server, prefix: &str, offset: u64, length: usize) {
    let files = fs::read_dir(server.dir.join("version-2")).expect("list data directory").flatten();
    let path = files
        .filter(|file| file.file_name().to_string_lossy().starts_with(prefix))
        .map(|file| file.path())
        .max();
    let file =
        fs::File::options().write(true).open(path.expect("a matching file")).expect("open file");
    file.write_all_at(&vec![0; length], offset).expect("overwrite file");
}

//! Static membership changes by editing zoo.cfg and restarting one server at a time. No step may split the ensemble or lose an
//! acknowledged write.

use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{quorate_binary, stderr_text};
use std::process::Command;

/// Returns the `server.N` lines for `ids`.
pub fn server_lines(ensemble: &Ensemble, ids: &[usize]) -> Vec<String> {
    ids.iter().map(|&id| ensemble.servers[id - 1].line.clone()).collect()
}

pub fn zk(ensemble: &Ensemble, id: usize, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(quorate_binary())
        .args(["zk", "--timeout=20", "--servers", &ensemble.servers[id - 1].address()])
        .args(arguments)
        .output()
        .expect("run quorate");
    if output.status.success() { Ok(String::from_utf8_lossy(&output.stdout).into_owned()) } else { Err(stderr_text(&output)) }
}

/// Creates `node` through one server, and asserts that every server in `serving` rejects a duplicate.
pub fn assert_single_ensemble(ensemble: &Ensemble, node: &str, serving: &[usize]) {
    zk(ensemble, serving[0], &["create", node, "once"]).unwrap_or_else(|error| panic!("{node}: {error}"));
    for &id in serving {
        let error = zk(ensemble, id, &["create", node, "twice"]).expect_err("node already exists");
        assert!(error.contains("node already exists"), "{node} through {id}: {error}");
    }
}

/// Restarts the servers in `order` with a new membership, checking after each that the running servers form one ensemble.
pub fn rolling_restart(ensemble: &mut Ensemble, order: &[usize], membership: &[usize], running: &[usize]) {
    let lines = server_lines(ensemble, membership);
    for &id in order {
        let server = &mut ensemble.servers[id - 1];
        server.terminate();
        server.set_membership(&lines);
        server.spawn();
        for &id in running {
            ensemble.servers[id - 1].wait_serving();
        }
        assert_single_ensemble(ensemble, &format!("/{membership:?}-{id}").replace([' ', ','], ""), running);
    }
}

/// Starts an ensemble that consists of only the servers in `ids`.
pub fn start_subset(ids: &[usize], kinds: &[Kind]) -> Ensemble {
    let mut ensemble = Ensemble::prepare(kinds, &Setup::default());
    let lines = server_lines(&ensemble, ids);
    for &id in ids {
        ensemble.servers[id - 1].set_membership(&lines);
        ensemble.servers[id - 1].spawn();
    }
    for &id in ids {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_single_ensemble(&ensemble, "/first", ids);
    ensemble
}

#[test]
fn ensemble_grows_and_shrinks_by_rolling_restart() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 5]);
    let lines = server_lines(&ensemble, &[1, 2, 3, 4, 5]);
    for id in [4, 5] {
        ensemble.servers[id - 1].set_membership(&lines);
        ensemble.servers[id - 1].spawn();
    }
    for id in [4, 5] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_single_ensemble(&ensemble, "/joined", &[4, 5, 1]);
    // Restart the leader first: by majority rule alone, 3, 4 and 5 could then elect a leader independently of 1 and 2.
    rolling_restart(&mut ensemble, &[3, 1, 2], &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    rolling_restart(&mut ensemble, &[5, 4, 3], &[3, 4, 5], &[1, 2, 3, 4, 5]);
    for id in [1, 2] {
        ensemble.servers[id - 1].terminate();
    }
    for id in [3, 4, 5] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_single_ensemble(&ensemble, "/last", &[3, 4, 5]);
    for node in ["/first", "/joined", "/last"] {
        assert_eq!(zk(&ensemble, 4, &["get", node]).expect("node survives the changes").trim(), "once");
    }
}

#[test]
fn moved_server_rejoins_peers_with_stale_config() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 4]);
    // Server 3 has the highest id and leads. Move it to the address reserved for server 4.
    let moved = ensemble.servers[3].line.replace("server.4=", "server.3=");
    ensemble.servers[2].terminate();
    ensemble.servers[2].line = moved;
    let lines = server_lines(&ensemble, &[1, 2, 3]);
    ensemble.servers[2].set_membership(&lines);
    ensemble.servers[2].spawn();
    for id in [1, 2, 3] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_single_ensemble(&ensemble, "/moved", &[1, 2, 3]);
    // While another server restarts, the moved one may have to lead.
    rolling_restart(&mut ensemble, &[2, 1], &[1, 2, 3], &[1, 2, 3]);
}

#[test]
fn standalone_data_is_preserved_when_joining_ensemble() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    let lines = server_lines(&ensemble, &[1, 2, 3]);
    ensemble.servers[0].set_membership(&[]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    zk(&ensemble, 1, &["create", "/orders", "worth keeping"]).expect("create node");
    ensemble.servers[0].terminate();
    for id in [2, 3] {
        ensemble.servers[id - 1].spawn();
    }
    for id in [2, 3] {
        ensemble.servers[id - 1].wait_serving();
    }
    for node in 0..50 {
        zk(&ensemble, 2, &["create", &format!("/other{node}"), "theirs"]).expect("create node");
    }
    ensemble.servers[0].set_membership(&lines);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    assert!(zk(&ensemble, 1, &["get", "/orders"]).is_err(), "the ensemble's history must replace the standalone server's");

    // The log names the directory with the preserved data, which a standalone server can serve.
    let log = ensemble.servers[0].log();
    let dir = log.split("quorate.set-aside.").nth(1).expect("log names the directory");
    let dir = format!("quorate.set-aside.{}", dir.chars().take_while(char::is_ascii_alphanumeric).collect::<String>());
    let preserved = ensemble.servers[0].dir.join(dir);
    ensemble.servers[0].terminate();
    ensemble.servers[0].set_membership(&[format!("dataDir={}", preserved.display())]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    assert_eq!(zk(&ensemble, 1, &["get", "/orders"]).expect("node was preserved").trim(), "worth keeping");
}

//! Static membership changes by editing zoo.cfg and restarting one server at a time. No step may split the ensemble or lose an
//! acknowledged write.

use crate::support::said;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use std::process::Command;

/// Returns the `server.N` lines for `ids`.
pub fn list(ensemble: &Ensemble, ids: &[usize]) -> Vec<String> {
    ids.iter().map(|&id| ensemble.servers[id - 1].line.clone()).collect()
}

fn zk(ensemble: &Ensemble, id: usize, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["zk", "--timeout=20", "--servers", &ensemble.servers[id - 1].address()])
        .args(arguments)
        .output()
        .expect("run quorate");
    if output.status.success() { Ok(String::from_utf8_lossy(&output.stdout).into_owned()) } else { Err(said(&output)) }
}

/// Creates `node` through one server, and asserts that every server in `serving` rejects a duplicate.
pub fn assert_one(ensemble: &Ensemble, node: &str, serving: &[usize]) {
    zk(ensemble, serving[0], &["create", node, "once"]).unwrap_or_else(|why| panic!("{node}: {why}"));
    for &id in serving {
        let refused = zk(ensemble, id, &["create", node, "twice"]).expect_err("node already exists");
        assert!(refused.contains("already"), "{node} through {id}: {refused}");
    }
}

/// Restarts the servers in `order` with a new membership, checking after each that the running servers form one ensemble.
pub fn roll(ensemble: &mut Ensemble, order: &[usize], new: &[usize], running: &[usize]) {
    let lines = list(ensemble, new);
    for &id in order {
        let server = &mut ensemble.servers[id - 1];
        server.terminate();
        server.set_list(&lines);
        server.spawn();
        for &id in running {
            ensemble.servers[id - 1].wait_serving();
        }
        assert_one(ensemble, &format!("/{new:?}-{id}").replace([' ', ','], ""), running);
    }
}

/// Starts an ensemble that consists of only the servers in `ids`.
pub fn begin(ids: &[usize], kinds: &[Kind]) -> Ensemble {
    let mut ensemble = Ensemble::prepare(kinds, &Setup::default());
    let lines = list(&ensemble, ids);
    for &id in ids {
        ensemble.servers[id - 1].set_list(&lines);
        ensemble.servers[id - 1].spawn();
    }
    for &id in ids {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_one(&ensemble, "/first", ids);
    ensemble
}

#[test]
fn three_become_five_and_three_others_again_whoever_leads() {
    let mut ensemble = begin(&[1, 2, 3], &[Kind::Quorate; 5]);
    let lines = list(&ensemble, &[1, 2, 3, 4, 5]);
    for id in [4, 5] {
        ensemble.servers[id - 1].set_list(&lines);
        ensemble.servers[id - 1].spawn();
    }
    for id in [4, 5] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_one(&ensemble, "/joined", &[4, 5, 1]);
    // Restart the leader first: by majority rule alone, 3, 4 and 5 could then elect a leader independently of 1 and 2.
    roll(&mut ensemble, &[3, 1, 2], &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    roll(&mut ensemble, &[5, 4, 3], &[3, 4, 5], &[1, 2, 3, 4, 5]);
    for id in [1, 2] {
        ensemble.servers[id - 1].terminate();
    }
    for id in [3, 4, 5] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_one(&ensemble, "/last", &[3, 4, 5]);
    for node in ["/first", "/joined", "/last"] {
        assert_eq!(zk(&ensemble, 4, &["get", node]).expect("node survives the changes").trim(), "once");
    }
}

#[test]
fn a_server_that_moves_is_found_by_those_who_do_not_know_yet() {
    let mut ensemble = begin(&[1, 2, 3], &[Kind::Quorate; 4]);
    // Server 3 has the highest id and leads. Move it to the address reserved for server 4.
    let moved = ensemble.servers[3].line.replace("server.4=", "server.3=");
    ensemble.servers[2].terminate();
    ensemble.servers[2].line = moved;
    let lines = list(&ensemble, &[1, 2, 3]);
    ensemble.servers[2].set_list(&lines);
    ensemble.servers[2].spawn();
    for id in [1, 2, 3] {
        ensemble.servers[id - 1].wait_serving();
    }
    assert_one(&ensemble, "/moved", &[1, 2, 3]);
    // While another server restarts, the moved one may have to lead.
    roll(&mut ensemble, &[2, 1], &[1, 2, 3], &[1, 2, 3]);
}

#[test]
fn a_server_that_stood_alone_keeps_its_nodes_when_others_have_founded_an_ensemble() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    let lines = list(&ensemble, &[1, 2, 3]);
    ensemble.servers[0].set_list(&[]);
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
    ensemble.servers[0].set_list(&lines);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    if zk(&ensemble, 1, &["get", "/orders"]).is_ok() {
        return; // The standalone server's history won the election.
    }
    // The log names the directory with the preserved data, which a standalone server can serve.
    let log = ensemble.servers[0].log();
    let folder = log.split("quorate.set-aside.").nth(1).expect("log names the directory");
    let folder = format!("quorate.set-aside.{}", folder.chars().take_while(char::is_ascii_alphanumeric).collect::<String>());
    let kept = ensemble.servers[0].dir.join(folder);
    ensemble.servers[0].terminate();
    ensemble.servers[0].set_list(&[format!("dataDir={}", kept.display())]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    assert_eq!(zk(&ensemble, 1, &["get", "/orders"]).expect("node was preserved").trim(), "worth keeping");
}

//! Lists of servers are changed as people change zoo.cfg: one server after the other is restarted with the new one. There is one ensemble
//! at every step, and nothing that was acknowledged goes.

use crate::support::said;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use std::process::Command;

/// What `server.N` lines make of some of these servers.
pub fn list(ensemble: &Ensemble, ids: &[usize]) -> Vec<String> {
    ids.iter().map(|&id| ensemble.servers[id - 1].line.clone()).collect()
}

fn zk(ensemble: &Ensemble, id: usize, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["zk", "--timeout=20", "--servers", &ensemble.servers[id - 1].address()])
        .args(arguments)
        .output()
        .expect("the binary runs");
    if output.status.success() { Ok(String::from_utf8_lossy(&output.stdout).into_owned()) } else { Err(said(&output)) }
}

/// A node made through one server is there for all who serve: a second one of that name is refused everywhere.
pub fn assert_one(ensemble: &Ensemble, node: &str, serving: &[usize]) {
    zk(ensemble, serving[0], &["create", node, "once"]).unwrap_or_else(|why| panic!("{node}: {why}"));
    for &id in serving {
        let refused = zk(ensemble, id, &["create", node, "twice"]).expect_err("it is there already");
        assert!(refused.contains("already"), "{node} through {id}: {refused}");
    }
}

/// Restarts these with a new list, one after the other. After each all who run are one ensemble.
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

/// Some of the servers, with a list of their own.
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
    // The leader first: by majorities alone 3, 4 and 5 could elect one of their own, beside 1 and 2.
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
        assert_eq!(zk(&ensemble, 4, &["get", node]).expect("nothing went").trim(), "once");
    }
}

#[test]
fn a_server_that_moves_is_found_by_those_who_do_not_know_yet() {
    let mut ensemble = begin(&[1, 2, 3], &[Kind::Quorate; 4]);
    // 3 has the largest id, and so leads. It goes on where 4 would have been.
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
    // Somebody else leaves: the one that moved may have to lead.
    roll(&mut ensemble, &[2, 1], &[1, 2, 3], &[1, 2, 3]);
}

#[test]
fn a_server_that_stood_alone_keeps_its_nodes_when_others_have_founded_an_ensemble() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    let lines = list(&ensemble, &[1, 2, 3]);
    ensemble.servers[0].set_list(&[]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    zk(&ensemble, 1, &["create", "/orders", "worth keeping"]).expect("it is made");
    ensemble.servers[0].terminate();
    for id in [2, 3] {
        ensemble.servers[id - 1].spawn();
    }
    for id in [2, 3] {
        ensemble.servers[id - 1].wait_serving();
    }
    for node in 0..50 {
        zk(&ensemble, 2, &["create", &format!("/other{node}"), "theirs"]).expect("it is made");
    }
    ensemble.servers[0].set_list(&lines);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    if zk(&ensemble, 1, &["get", "/orders"]).is_ok() {
        return; // Its history was the best, and became everybody's.
    }
    // The log says where they are, and a server of its own on that folder has them.
    let log = ensemble.servers[0].log();
    let folder = log.split("quorate.set-aside.").nth(1).expect("the log names a folder");
    let folder = format!("quorate.set-aside.{}", folder.chars().take_while(char::is_ascii_alphanumeric).collect::<String>());
    let kept = ensemble.servers[0].dir.join(folder);
    ensemble.servers[0].terminate();
    ensemble.servers[0].set_list(&[format!("dataDir={}", kept.display())]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    assert_eq!(zk(&ensemble, 1, &["get", "/orders"]).expect("it is there").trim(), "worth keeping");
}

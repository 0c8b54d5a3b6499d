//! Static membership changes by editing zoo.cfg and restarting one server at a time. No step may split the ensemble or lose an
//! acknowledged write.

use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{quorate_binary, stderr_text, wait};
use std::fs;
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
fn ensemble_shrinks_to_half_of_its_servers() {
    let mut ensemble = start_subset(&[1, 2, 3, 4], &[Kind::Quorate; 4]);
    restart_separately(&mut ensemble, &[4], &[3, 4]);
    [1, 2, 3].iter().for_each(|id| ensemble.servers[id - 1].wait_serving());
    assert_single_ensemble(&ensemble, "/during", &[1, 2, 3]);

    restart_separately(&mut ensemble, &[3], &[3, 4]);
    ensemble.servers[..2].iter_mut().for_each(Server::kill);
    ensemble.servers[2..].iter().for_each(Server::wait_serving);
    assert_eq!(zk(&ensemble, 4, &["get", "/during"]).expect("node survives the change").trim(), "once");
}

#[test]
fn shrink_that_stopped_the_removed_servers_too_early_has_a_way_out() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 5]);
    assert_single_ensemble(&ensemble, "/first", &[1, 2, 3, 4, 5]);
    ensemble.servers[2..].iter_mut().for_each(Server::kill);
    restart_separately(&mut ensemble, &[1, 2], &[1, 2, 3]);
    wait("the advice", || ensemble.servers[0].log().contains("If the quorum is lost, start them again"));

    ensemble.servers[3].spawn();
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    start_with_membership(&mut ensemble, &[3], &[1, 2, 3]);
    ensemble.servers[2].wait_serving();
    ensemble.servers[3].terminate();
    wait("the change to complete", || ensemble.servers[0].log().contains("membership change complete"));
    zk(&ensemble, 1, &["get", "/first"]).expect("node survives the change");
}

#[test]
fn minority_that_lists_only_itself_is_a_separate_ensemble() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 5]);
    assert_single_ensemble(&ensemble, "/common", &[1, 2, 3, 4, 5]);
    restart_separately(&mut ensemble, &[4, 5], &[4, 5]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/new", &[4, 5]);

    // Server 1 still lists the others, and finds only their leader.
    ensemble.servers[..3].iter_mut().for_each(Server::kill);
    let logged = ensemble.servers[0].log().len();
    ensemble.servers[0].spawn();
    wait("the votes to be ignored", || ensemble.servers[0].log()[logged..].contains("ignoring the votes of server 5"));
    assert_single_ensemble(&ensemble, "/alone", &[4, 5]);

    ensemble.servers[1..3].iter_mut().for_each(Server::spawn);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/new", &[1, 2, 3]);
    zk(&ensemble, 4, &["get", "/common"]).expect("node survives the split");
}

#[test]
fn replaced_server_does_not_follow_servers_that_have_split_off() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 5]);
    restart_separately(&mut ensemble, &[4, 5], &[4, 5]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/old", &[1, 2, 3]);

    // The empty server finds only the other side at first.
    ensemble.servers[..3].iter_mut().for_each(Server::kill);
    fs::remove_dir_all(ensemble.servers[0].dir.join("version-2")).expect("remove data");
    ensemble.servers[0].spawn();
    for id in [4, 5] {
        wait("the warning", || ensemble.servers[0].log().contains(&format!("not following server {id}")));
    }

    ensemble.servers[1..3].iter_mut().for_each(Server::spawn);
    ensemble.servers.iter().for_each(Server::wait_serving);
    zk(&ensemble, 1, &["get", "/old"]).expect("the server has the data of its own side");
    assert_single_ensemble(&ensemble, "/later", &[1, 2, 3]);
}

#[test]
fn new_majority_follows_the_sole_server() {
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate; 3], &Setup { settings: &["standaloneEnabled=false"], ..Setup::default() });
    start_with_membership(&mut ensemble, &[1], &[1]);
    ensemble.servers[0].wait_serving();
    assert_single_ensemble(&ensemble, "/first", &[1]);

    start_with_membership(&mut ensemble, &[2], &[1, 2, 3]);
    wait("the warning", || ensemble.servers[1].log().contains("not following server 1"));
    start_with_membership(&mut ensemble, &[3], &[1, 2, 3]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/joined", &[1, 2, 3]);

    rolling_restart(&mut ensemble, &[1], &[1, 2, 3], &[1, 2, 3]);
    zk(&ensemble, 3, &["get", "/first"]).expect("node survives the change");
}

#[test]
fn partial_template_does_not_split_an_ensemble_with_reconfig() {
    let mut ensemble =
        Ensemble::start_with(&[Kind::Quorate; 5], &Setup { settings: &["reconfigEnabled=true"], ..Setup::default() });
    assert_single_ensemble(&ensemble, "/before", &[1, 2, 3, 4, 5]);
    for id in [1, 2] {
        restart_separately(&mut ensemble, &[id], &[1, 2]);
        ensemble.servers.iter().for_each(Server::wait_serving);
        assert_single_ensemble(&ensemble, &format!("/after{id}"), &[1, 2, 3, 4, 5]);
        assert!(ensemble.servers[id - 1].log().contains("To start a separate ensemble on this data instead, add version="));
    }
}

#[test]
fn sole_server_with_reconfig_grows_by_template() {
    let settings = &["reconfigEnabled=true", "standaloneEnabled=false"];
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup { settings, ..Setup::default() });
    start_with_membership(&mut ensemble, &[1], &[1]);
    ensemble.servers[0].wait_serving();
    assert_single_ensemble(&ensemble, "/first", &[1]);

    restart_separately(&mut ensemble, &[1], &[1, 2, 3]);
    for id in [2, 3] {
        start_with_membership(&mut ensemble, &[id], &[1, 2, 3]);
        ensemble.servers[..id].iter().for_each(Server::wait_serving);
    }
    assert_single_ensemble(&ensemble, "/grown", &[1, 2, 3]);

    ensemble.servers[0].terminate();
    ensemble.servers[1..].iter().for_each(Server::wait_serving);
    zk(&ensemble, 3, &["get", "/first"]).expect("the new servers are voters, and have the data");
}

#[test]
fn server_warns_of_a_leader_that_its_membership_omits() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    let leader = ensemble.leader() + 1;
    let others: Vec<usize> = (1..=3).filter(|&id| id != leader).collect();
    restart_separately(&mut ensemble, &others[..1], &others);
    let warning = format!("following server {leader}, which this server's membership omits");
    wait("the warning", || ensemble.servers[others[0] - 1].log().contains(&warning));
}

/// Stops the servers in `ids`, and starts them with a new membership.
fn restart_separately(ensemble: &mut Ensemble, ids: &[usize], membership: &[usize]) {
    ids.iter().for_each(|id| ensemble.servers[id - 1].terminate());
    start_with_membership(ensemble, ids, membership);
}

fn start_with_membership(ensemble: &mut Ensemble, ids: &[usize], membership: &[usize]) {
    let lines = server_lines(ensemble, membership);
    for id in ids {
        let server = &mut ensemble.servers[id - 1];
        server.regenerate_config();
        server.set_membership(&lines);
        server.spawn();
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

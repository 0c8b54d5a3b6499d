//! Static membership changes by editing zoo.cfg and restarting one server at a time. No step may
//! split the ensemble or lose an acknowledged write.

use super::diagnosis::{has_problem, wait_for_verdict};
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
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(stderr_text(&output))
    }
}

/// Creates `node` through one server, and asserts that every server in `serving` rejects a
/// duplicate.
pub fn assert_single_ensemble(ensemble: &Ensemble, node: &str, serving: &[usize]) {
    zk(ensemble, serving[0], &["create", node, "once"])
        .unwrap_or_else(|error| panic!("{node}: {error}"));
    for &id in serving {
        let error = zk(ensemble, id, &["create", node, "twice"]).expect_err("node already exists");
        assert!(error.contains("node already exists"), "{node} through {id}: {error}");
    }
}

/// Restarts the servers in `order` with a new membership, checking after each that the running
/// servers form one ensemble.
pub fn rolling_restart(
    ensemble: &mut Ensemble,
    order: &[usize],
    membership: &[usize],
    running: &[usize],
) {
    let lines = server_lines(ensemble, membership);
    for &id in order {
        let server = &mut ensemble.servers[id - 1];
        server.terminate();
        server.set_membership(&lines);
        server.spawn();
        for &id in running {
            ensemble.servers[id - 1].wait_serving();
        }
        assert_single_ensemble(
            ensemble,
            &format!("/{membership:?}-{id}").replace([' ', ','], ""),
            running,
        );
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
    // Restart the leader first: by majority rule alone, 3, 4 and 5 could then elect a leader
    // independently of 1 and 2.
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
        assert_eq!(
            zk(&ensemble, 4, &["get", node]).expect("node survives the changes").trim(),
            "once"
        );
    }
}

#[test]
fn ensemble_shrinks_to_half_of_its_servers_or_fewer() {
    for size in [4, 5] {
        let all: Vec<usize> = (1..=size).collect();
        let mut ensemble = start_subset(&all, &vec![Kind::Quorate; size]);
        rolling_restart(&mut ensemble, &[1, 2], &[1, 2], &all);
        assert_single_ensemble(&ensemble, "/during", &[3, 1, 2]);

        ensemble.servers[2..].iter_mut().for_each(Server::kill);
        wait("the change to complete", || {
            ensemble.servers[0].log().contains("membership change complete")
        });
        assert_eq!(
            zk(&ensemble, 1, &["get", "/during"]).expect("node survives the change").trim(),
            "once"
        );
    }
}

#[test]
fn shrink_that_stopped_the_removed_servers_too_early_has_a_way_out() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 5]);
    assert_single_ensemble(&ensemble, "/first", &[1, 2, 3, 4, 5]);
    ensemble.servers[2..].iter_mut().for_each(Server::kill);
    restart_separately(&mut ensemble, &[1, 2], &[1, 2, 3]);
    wait("the advice", || {
        ensemble.servers[0].log().contains("If the quorum is lost, start them again")
    });

    ensemble.servers[3].spawn();
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    start_with_membership(&mut ensemble, &[3], &[1, 2, 3]);
    ensemble.servers[2].wait_serving();
    ensemble.servers[3].terminate();
    wait("the change to complete", || {
        ensemble.servers[0].log().contains("membership change complete")
    });
    zk(&ensemble, 1, &["get", "/first"]).expect("node survives the change");
}

#[test]
fn sides_of_a_split_reject_each_other_until_one_is_emptied() {
    let mut ensemble = start_subset(&[1, 2, 3, 4, 5], &[Kind::Quorate; 5]);
    rolling_restart(&mut ensemble, &[4, 5], &[4, 5], &[1, 2, 3, 4, 5]);
    rolling_restart(&mut ensemble, &[1, 2, 3], &[1, 2, 3], &[1, 2, 3]);

    wait("the change to complete", || {
        ensemble.servers[3].log().contains("membership change complete")
    });
    for side in [&[4, 5][..], &[1, 2, 3]] {
        side.iter().for_each(|id| ensemble.servers[id - 1].wait_serving());
        assert_single_ensemble(&ensemble, "/new", side);
        zk(&ensemble, side[0], &["get", "/first"]).expect("node survives the split");
        assert_single_ensemble(&ensemble, &format!("/side{}", side[0]), side);
    }

    let all = [1, 2, 3, 4, 5];
    restart_separately(&mut ensemble, &[4, 5], &all);
    wait_for_rejection(&ensemble.servers[3]);
    restart_separately(&mut ensemble, &[1, 2, 3], &all);
    ensemble.servers[..3].iter().for_each(Server::wait_serving);
    wait_for_critical(&ensemble.hosts(), "ensemble_split");
    assert!(
        ensemble.servers[3..]
            .iter()
            .all(|server| server.mode().is_none() && server.has_logged("/side4"))
    );

    empty(&mut ensemble.servers[3..]);
    start_with_membership(&mut ensemble, &[4, 5], &all);
    ensemble.servers.iter().for_each(Server::wait_serving);
    zk(&ensemble, 5, &["get", "/side1"]).expect("the other side keeps its writes");
    wait_for_verdict(&ensemble.hosts(), |_, verdict| !has_problem(verdict, "ensemble_split"));
}

#[test]
fn removed_servers_that_have_not_continued_return_with_their_data() {
    let all = [1, 2, 3, 4];
    let mut ensemble = start_subset(&all, &[Kind::Quorate; 4]);
    rolling_restart(&mut ensemble, &[1, 2], &[1, 2], &all);
    ensemble.servers[2..].iter_mut().for_each(Server::terminate);
    wait("the change to complete", || {
        ensemble.servers[0].log().contains("membership change complete")
    });
    assert_single_ensemble(&ensemble, "/meanwhile", &[1, 2]);

    restart_separately(&mut ensemble, &[1, 2], &all);
    start_with_membership(&mut ensemble, &[3, 4], &all);
    ensemble.servers.iter().for_each(Server::wait_serving);
    zk(&ensemble, 4, &["get", "/meanwhile"]).expect("node survives the growth");
    rolling_restart(&mut ensemble, &[3, 1], &all, &all);
}

#[test]
fn verdict_names_the_server_that_has_run_with_only_its_own_line() {
    // Server 1 returns with the correct lines, or the others delete its line.
    for remaining in [&[1, 2, 3][..], &[2, 3]] {
        let setup = Setup { settings: &["standaloneEnabled=false"], ..Setup::default() };
        let mut ensemble = Ensemble::start_with(&[Kind::Quorate; 3], &setup);
        assert_single_ensemble(&ensemble, "/first", &[1, 2, 3]);
        restart_separately(&mut ensemble, &[1], &[1]);
        wait("the fence", || {
            ensemble.servers[1..]
                .iter()
                .all(|server| server.log().contains("writes now also need a quorum"))
        });
        ensemble.servers[0].terminate();
        restart_separately(&mut ensemble, &[2, 3], &[1, 2, 3]);
        wait_for_critical(&ensemble.servers[1].address(), "membership_blocked");

        if remaining.contains(&1) {
            start_with_membership(&mut ensemble, &[1], remaining);
        } else {
            restart_separately(&mut ensemble, remaining, remaining);
        }
        remaining.iter().for_each(|id| ensemble.servers[id - 1].wait_serving());
        assert_single_ensemble(&ensemble, "/last", remaining);
    }
}

fn wait_for_critical(servers: &str, kind: &str) {
    wait_for_verdict(servers, |code, verdict| code == 2 && verdict["problems"][0]["kind"] == kind);
}

/// Stops the servers, and removes their data.
fn empty(servers: &mut [Server]) {
    for server in servers {
        server.kill();
        fs::remove_dir_all(server.dir.join("version-2")).expect("remove data");
    }
}

#[test]
fn removed_majority_that_returns_serves_only_with_its_own_lines() {
    let settings = &["standaloneEnabled=false", "syncLimit=2"];
    let mut ensemble =
        Ensemble::start_with(&[Kind::Quorate; 3], &Setup { settings, ..Setup::default() });
    assert_single_ensemble(&ensemble, "/common", &[1, 2, 3]);
    ensemble.kill_all();
    start_with_membership(&mut ensemble, &[1], &[1]);
    ensemble.servers[0].wait_serving();
    assert!(ensemble.servers[0].log().contains("may have writes that the remaining servers lack"));
    wait_for_verdict(&ensemble.servers[0].address(), |code, verdict| {
        code == 1 && has_problem(verdict, "removal_unconfirmed")
    });

    for server in &mut ensemble.servers[1..] {
        server.spawn();
        wait("the refusal", || {
            server.log().contains("electing no leader, because server 1 continues this ensemble")
        });
    }
    assert_single_ensemble(&ensemble, "/new", &[1]);
    assert_eq!(ensemble.servers[2].mode(), None);

    restart_separately(&mut ensemble, &[2, 3], &[2, 3]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/new", &[2, 3]);
}

#[test]
fn new_majority_follows_the_sole_server() {
    let mut ensemble = Ensemble::prepare(
        &[Kind::Quorate; 3],
        &Setup { settings: &["standaloneEnabled=false"], ..Setup::default() },
    );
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
    let mut ensemble = Ensemble::start_with(
        &[Kind::Quorate; 5],
        &Setup { settings: &["reconfigEnabled=true"], ..Setup::default() },
    );
    assert_single_ensemble(&ensemble, "/before", &[1, 2, 3, 4, 5]);
    for id in [1, 2] {
        restart_separately(&mut ensemble, &[id], &[1, 2]);
        ensemble.servers.iter().for_each(Server::wait_serving);
        assert_single_ensemble(&ensemble, &format!("/after{id}"), &[1, 2, 3, 4, 5]);
        assert!(
            ensemble.servers[id - 1]
                .log()
                .contains("To start a separate ensemble on this data instead, add version=")
        );
    }
}

#[test]
fn sole_server_with_reconfig_grows_by_template() {
    let settings = &["reconfigEnabled=true", "standaloneEnabled=false"];
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate; 3], &Setup { settings, ..Setup::default() });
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

pub fn start_with_membership(ensemble: &mut Ensemble, ids: &[usize], membership: &[usize]) {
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

/// Starts server 1 without server lines, creates `/orders`, and stops it again.
pub fn write_as_standalone(ensemble: &mut Ensemble) {
    ensemble.servers[0].set_membership(&[]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    zk(ensemble, 1, &["create", "/orders", "worth keeping"]).expect("create node");
    ensemble.servers[0].terminate();
}

fn wait_for_rejection(server: &Server) {
    wait("the other ensemble to be rejected", || {
        server.log().contains("its data belongs to another cluster")
    });
    assert_eq!(server.mode(), None);
}

#[test]
fn standalone_server_keeps_its_tree_if_the_new_servers_have_started_without_it() {
    for has_run_java in [false, true] {
        let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
        write_as_standalone(&mut ensemble);
        for name in ["quorate.servers", "quorate.servers.copy"].iter().filter(|_| has_run_java) {
            fs::remove_file(ensemble.servers[0].dir.join("version-2").join(name))
                .expect("remove the membership");
        }

        start_with_membership(&mut ensemble, &[2, 3], &[1, 2, 3]);
        ensemble.servers[1..].iter().for_each(Server::wait_serving);
        assert_single_ensemble(&ensemble, "/other", &[2, 3]);
        start_with_membership(&mut ensemble, &[1], &[1, 2, 3]);
        wait_for_rejection(&ensemble.servers[0]);
        ensemble
            .servers
            .iter()
            .for_each(|server| wait_for_critical(&server.address(), "ensemble_split"));

        empty(&mut ensemble.servers[1..]);
        for id in [2, 3] {
            ensemble.servers[id - 1].spawn();
            ensemble.servers[id - 1].wait_serving();
            assert_eq!(
                zk(&ensemble, id, &["get", "/orders"]).expect("node was kept").trim(),
                "worth keeping"
            );
        }
    }
}

#[test]
fn verdict_names_a_majority_that_has_started_empty_beside_a_member() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    ensemble.servers.iter_mut().for_each(Server::terminate);
    empty(&mut ensemble.servers[1..]);
    start_with_membership(&mut ensemble, &[2, 3], &[1, 2, 3]);
    ensemble.servers[1..].iter().for_each(Server::wait_serving);

    ensemble.servers[0].spawn();
    wait_for_rejection(&ensemble.servers[0]);
    wait_for_critical(&ensemble.hosts(), "ensemble_split");
}

#[test]
fn member_that_has_run_standalone_does_not_overwrite_its_ensemble() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    ensemble.servers[0].terminate();
    write_as_standalone(&mut ensemble);
    assert_single_ensemble(&ensemble, "/meanwhile", &[2, 3]);

    start_with_membership(&mut ensemble, &[1], &[1, 2, 3]);
    wait_for_rejection(&ensemble.servers[0]);
    zk(&ensemble, 2, &["get", "/meanwhile"]).expect("the ensemble keeps its writes");
}

#[test]
fn member_that_has_run_standalone_does_not_win_an_election_against_later_writes() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    ensemble.servers[0].terminate();
    write_as_standalone(&mut ensemble);
    assert_single_ensemble(&ensemble, "/meanwhile", &[2, 3]);

    ensemble.servers[1..].iter_mut().for_each(Server::terminate);
    start_with_membership(&mut ensemble, &[1, 2], &[1, 2, 3]);
    wait_for_critical(&ensemble.servers[0].address(), "ensemble_split");
    ensemble.servers[2].spawn();
    ensemble.servers[1..].iter().for_each(Server::wait_serving);
    zk(&ensemble, 2, &["get", "/meanwhile"]).expect("the ensemble keeps its writes");
}

#[test]
fn ensemble_that_shrinks_to_a_standalone_server_and_grows_again_keeps_its_writes() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    zk(&ensemble, 1, &["get", "/first"]).expect("server 1 has the last transaction");
    ensemble.servers.iter_mut().rev().for_each(Server::terminate);
    write_as_standalone(&mut ensemble);
    grow_and_read_orders(&mut ensemble);
}

#[test]
fn servers_with_an_older_copy_of_a_standalone_server_get_its_later_writes() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    start_with_membership(&mut ensemble, &[1], &[]);
    ensemble.servers[0].wait_serving();
    assert_single_ensemble(&ensemble, "/first", &[1]);
    ensemble.servers[0].terminate();
    for server in &ensemble.servers[1..] {
        let copied = Command::new("cp")
            .arg("-R")
            .arg(ensemble.servers[0].dir.join("version-2"))
            .arg(&server.dir)
            .status();
        assert!(copied.expect("run cp").success());
    }

    write_as_standalone(&mut ensemble);
    grow_and_read_orders(&mut ensemble);
}

/// Starts the servers as members, one after the other, and reads `/orders` from the two that did
/// not write it.
fn grow_and_read_orders(ensemble: &mut Ensemble) {
    start_with_membership(ensemble, &[1], &[1, 2, 3]);
    for id in [2, 3] {
        start_with_membership(ensemble, &[id], &[1, 2, 3]);
        ensemble.servers[id - 1].wait_serving();
        assert_eq!(
            zk(ensemble, id, &["get", "/orders"]).expect("node was kept").trim(),
            "worth keeping"
        );
    }
}

#[test]
fn member_that_has_run_standalone_without_a_transaction_rejoins() {
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate; 3]);
    zk(&ensemble, 1, &["get", "/first"]).expect("server 1 has the last transaction");
    ensemble.servers[0].kill();
    start_with_membership(&mut ensemble, &[1], &[]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/meanwhile", &[2, 3]);

    // Server 1 takes part in an election, which it must not win.
    ensemble.servers.iter_mut().for_each(Server::kill);
    start_with_membership(&mut ensemble, &[1, 2, 3], &[1, 2, 3]);
    ensemble.servers.iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/back", &[1, 2, 3]);
    zk(&ensemble, 1, &["get", "/meanwhile"]).expect("the ensemble keeps its writes");
}

#[test]
fn server_that_has_run_standalone_without_nodes_joins_an_ensemble() {
    let mut ensemble = start_subset(&[2, 3], &[Kind::Quorate; 3]);
    ensemble.servers[0].set_membership(&[]);
    ensemble.servers[0].spawn();
    ensemble.servers[0].wait_serving();
    zk(&ensemble, 1, &["ls", "/"]).expect("open a session");

    restart_separately(&mut ensemble, &[1], &[1, 2, 3]);
    ensemble.servers[0].wait_serving();
    zk(&ensemble, 1, &["get", "/first"]).expect("the server has the ensemble's data");
}

//! Static membership changes in a mixed ensemble, by rolling restart with the leader last.

use crate::support::zookeeper::{Ensemble, Kind, Server, Setup, peers};
use crate::zookeeper::membership::{
    assert_single_ensemble, rolling_restart, server_lines, start_subset, start_with_membership,
    write_as_standalone, zk,
};

#[test]
fn mixed_ensemble_shrinks_although_the_removed_server_has_the_best_vote() {
    if !peers() {
        return;
    }
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate, Kind::Java393, Kind::Quorate]);
    rolling_restart(&mut ensemble, &[1, 2], &[1, 2], &[1, 2]);
}

#[test]
fn standalone_server_that_has_grown_under_java_returns_as_a_member() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    write_as_standalone(&mut ensemble);
    ensemble.servers[0].kind = Kind::Java393;
    for id in [1, 2, 3] {
        start_with_membership(&mut ensemble, &[id], &[1, 2, 3]);
        ensemble.servers[1..id].iter().for_each(Server::wait_serving);
    }

    // The other two found the ensemble without server 1, whose directory still has a standalone
    // server's empty membership.
    ensemble.servers[0].terminate();
    ensemble.servers[1..].iter().for_each(Server::wait_serving);
    assert_single_ensemble(&ensemble, "/grown", &[2, 3]);

    ensemble.servers[0].restart_as(Kind::Quorate);
    ensemble.servers.iter().for_each(Server::wait_serving);
    for node in ["/orders", "/grown"] {
        zk(&ensemble, 1, &["get", node]).expect("node survives the changes");
    }
}

#[test]
fn mixed_ensemble_grows_by_rolling_restart() {
    if !peers() {
        return;
    }
    for kinds in [
        [Kind::Quorate, Kind::Java393, Kind::Quorate, Kind::Quorate],
        [Kind::Java393, Kind::Quorate, Kind::Java380, Kind::Quorate],
        [Kind::Quorate, Kind::Quorate, Kind::Quorate, Kind::Java393],
    ] {
        let mut ensemble = start_subset(&[1, 2, 3], &kinds);
        let lines = server_lines(&ensemble, &[1, 2, 3, 4]);
        ensemble.servers[3].set_membership(&lines);
        ensemble.servers[3].spawn();
        ensemble.servers[3].wait_serving();
        assert_single_ensemble(&ensemble, "/joined", &[4, 1, 2, 3]);
        let leader = ensemble.leader() + 1;
        let order: Vec<usize> = (1..=3).filter(|&id| id != leader).chain([leader]).collect();
        rolling_restart(&mut ensemble, &order, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    }
}

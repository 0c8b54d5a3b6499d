//! Static membership changes in a mixed ensemble, by rolling restart with the leader last.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::membership::{assert_single_ensemble, rolling_restart, server_lines, start_subset};

#[test]
fn mixed_ensemble_shrinks_although_the_removed_server_has_the_best_vote() {
    if !peers() {
        return;
    }
    let mut ensemble = start_subset(&[1, 2, 3], &[Kind::Quorate, Kind::Java393, Kind::Quorate]);
    rolling_restart(&mut ensemble, &[1, 2], &[1, 2], &[1, 2]);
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

//! Static membership changes in a mixed ensemble, by rolling restart with the leader last.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::membership::{assert_one, begin, list, roll};

#[test]
fn an_ensemble_of_both_kinds_grows_by_restarts() {
    if !peers() {
        return;
    }
    for kinds in [
        [Kind::Quorate, Kind::Java393, Kind::Quorate, Kind::Quorate],
        [Kind::Java393, Kind::Quorate, Kind::Java380, Kind::Quorate],
        [Kind::Quorate, Kind::Quorate, Kind::Quorate, Kind::Java393],
    ] {
        let mut ensemble = begin(&[1, 2, 3], &kinds);
        let lines = list(&ensemble, &[1, 2, 3, 4]);
        ensemble.servers[3].set_list(&lines);
        ensemble.servers[3].spawn();
        ensemble.servers[3].wait_serving();
        assert_one(&ensemble, "/joined", &[4, 1, 2, 3]);
        let leader = ensemble.leader() + 1;
        let order: Vec<usize> = (1..=3).filter(|&id| id != leader).chain([leader]).collect();
        roll(&mut ensemble, &order, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    }
}

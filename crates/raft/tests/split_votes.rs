//! Elections on a network whose latency is close to the spread of the election timers.

use crate::support::{Cluster, id, millis};
use consensus::{Consensus as _, Input};
use std::collections::VecDeque;

#[test]
fn repeated_split_votes_end() {
    // If the timers keep their narrow range, more than 1% of these elections are long.
    let long_elections: Vec<u64> = (0..1_000).map(first_term_with_leader).filter(|&term| term > 7).collect();
    assert!(long_elections.len() < 8, "leaders were elected only in terms {long_elections:?}");
}

/// Runs three of five voters, so that a candidate needs every vote. A round trip takes a third of the election timeout.
fn first_term_with_leader(seed: u64) -> u64 {
    let mut cluster = Cluster::new(5);
    cluster.down.extend([id(4), id(5)]);
    // The start time seeds the timers.
    cluster.now = cluster.now + millis(seed);
    (1..=3).for_each(|number| cluster.restart(number));

    let latency = cluster.raft(1).config().election_timeout / 6;
    let mut in_flight = VecDeque::new();
    for _ in 0..100_000 {
        if let Some(leader) = cluster.leader() {
            return cluster.raft(leader).term();
        }

        in_flight.extend(cluster.wire.drain(..).map(|envelope| (cluster.now + latency, envelope)));
        let (deadline, number) = (1..=3).map(|number| (cluster.raft(number).deadline(), number)).min().unwrap();
        if in_flight.front().is_some_and(|&(arrival, _)| arrival <= deadline) {
            let (arrival, (from, to, message)) = in_flight.pop_front().unwrap();
            cluster.now = arrival;
            cluster.step(to.0, Input::Receive { from, message });
        } else {
            cluster.time_out(number);
        }
    }
    panic!("seed {seed}: no leader was elected");
}

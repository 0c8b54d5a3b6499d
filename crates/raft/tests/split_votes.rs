//! Elections whose messages and syncs are slow enough for campaigns to overlap.

use crate::support::{Cluster, id, millis};
use consensus::{Consensus as _, Input, Instant, LinkKind, LinkLoss, Rng};
use script::InFlight;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Inputs with their arrival times. `None` is a completed sync.
type Link = VecDeque<(Instant, Option<Input<raft::Message>>)>;

#[test]
fn repeated_split_votes_end() {
    // If the timers keep their narrow range, more than 1% of these elections are long.
    let long_elections: Vec<u64> =
        (0..1_000).map(first_term_with_leader).filter(|&term| term > 7).collect();
    assert!(long_elections.len() < 8, "leaders were elected only in terms {long_elections:?}");
}

/// Runs three of five voters, so that a candidate needs every vote. A round trip takes a third of
/// the election timeout.
fn first_term_with_leader(seed: u64) -> u64 {
    let mut cluster = Cluster::of(&format!("5 seed={seed}"), |_| {});
    cluster.command("crash 4 5");

    let latency = cluster.core(1).config().election_timeout / 6;
    let mut in_flight = VecDeque::new();
    for _ in 0..100_000 {
        if let Some(leader) = cluster.leader() {
            return cluster.core(leader).term();
        }

        while let Some(envelope) = cluster.take(|_| true) {
            in_flight.push_back((cluster.now() + latency, envelope));
        }
        let (deadline, number) =
            (1..=3).map(|number| (cluster.core(number).deadline(), number)).min().unwrap();
        if in_flight.front().is_some_and(|&(arrival, _)| arrival <= deadline) {
            let (arrival, envelope) = in_flight.pop_front().unwrap();
            cluster.set_time(arrival);
            cluster.deliver(envelope);
        } else {
            cluster.time_out(number);
        }
    }
    panic!("seed {seed}: no leader was elected");
}

#[test]
fn starved_failover_needs_no_timeout_and_at_most_one_retry() {
    for (members, terms_max) in [(3, 1), (5, 2)] {
        for (delay_max, sync_max) in [(2, 2), (100, 300), (150, 5)] {
            for seed in 0..300 {
                let (terms, timed_out) =
                    fail_over(members, seed, millis(delay_max), millis(sync_max));
                assert!(
                    terms <= terms_max && !timed_out,
                    "{members} members, {delay_max} ms, seed {seed}: {terms} terms"
                );
            }
        }
    }
}

/// Kills the leader, with random delays for each message and sync. Returns the number of terms
/// until the next leader, and whether a candidate's timer expired.
fn fail_over(members: u64, seed: u64, delay_max: Duration, sync_max: Duration) -> (u64, bool) {
    let mut rng = Rng::new(seed);
    let mut cluster = Cluster::new(members);
    let leader = cluster.elect();
    let old_term = cluster.core(leader).term();
    let survivors: Vec<u64> = (1..=members).filter(|&number| number != leader).collect();
    cluster.command(&format!("crash {leader}"));
    survivors.iter().for_each(|number| cluster.command(&format!("disk {number} manual")));

    // A link from a member to itself stands for its disk.
    let mut links: BTreeMap<(u64, u64), Link> = BTreeMap::new();
    for &number in &survivors {
        let refused = Input::Disconnected {
            peer: id(leader),
            link: LinkKind::Peer,
            cause: LinkLoss::Refused,
        };
        links.insert(
            (leader, number),
            [(cluster.now() + rng.between(Duration::ZERO, delay_max), Some(refused))].into(),
        );
    }

    let mut timed_out = false;
    loop {
        if let Some(successor) = cluster.leader() {
            return (cluster.core(successor).term() - old_term, timed_out);
        }

        let now = cluster.now();
        while let Some(InFlight { from, to, message, .. }) = cluster.take(|_| true) {
            let arrival = now + rng.between(Duration::ZERO, delay_max);
            links
                .entry((from.0, to.0))
                .or_default()
                .push_back((arrival, Some(Input::Receive { from, message })));
        }
        for &number in &survivors {
            let disk = links.entry((number, number)).or_default();
            if disk.is_empty() && cluster.pending_writes(number) > 0 {
                disk.push_back((now + rng.between(Duration::ZERO, sync_max), None));
            }
        }

        let (deadline, number) = survivors
            .iter()
            .map(|&number| (cluster.core(number).deadline(), number))
            .min()
            .unwrap();
        let next = links.iter().filter_map(|(&link, queue)| Some((queue.front()?.0, link))).min();
        let Some((arrival, link)) = next.filter(|&(arrival, _)| arrival <= deadline) else {
            timed_out |= cluster.core(number).role() == consensus::Role::Candidate;
            cluster.time_out(number);
            continue;
        };
        cluster.set_time(now.max(arrival));
        match links.get_mut(&link).and_then(VecDeque::pop_front).and_then(|(_, input)| input) {
            Some(input) => cluster.step(link.1, input),
            None => cluster.sync(link.1, usize::MAX),
        }
    }
}

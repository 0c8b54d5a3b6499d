//! Randomized fault injection.

use super::{Simulation, millis};
use consensus::{Consensus as _, Hierarchy, Input, NodeId, ReadId};
use std::collections::BTreeMap;
use zab::Config;

/// Small limits, so that runs reach them.
pub fn small_limits(config: &mut Config) {
    config.tick = millis(200);
    config.history_bytes_max = 6 * 129;
    config.fetch_bytes_max = 3;
    config.apply_bytes_max = 3;
    config.observer_election_delay = millis(20);
}

/// Like `small_limits`, but also provokes zxid rollover and dropped learners, and disables early
/// finalize.
pub fn tiny_limits(config: &mut Config) {
    small_limits(config);
    config.early_finalize = false;
    config.epoch_entries_max = 4;
    config.inflight_bytes_max = 12;
    config.uncommitted_bytes_max = 8;
}

fn random_step(sim: &mut Simulation) {
    let members = sim.members();
    let random_member =
        |sim: &mut Simulation| members[sim.rng.below(members.len() as u64) as usize];
    if sim.rng.one_in(1, 400) {
        sim.slow_disks = members.iter().copied().filter(|_| sim.rng.one_in(1, 3)).collect();
    }
    if sim.rng.one_in(1, 800) {
        // A power failure on some or all servers.
        for node in &members {
            if sim.rng.one_in(2, 3) {
                sim.crash(*node);
            }
        }
    }
    match sim.rng.below(1_000) {
        0..=2 => {
            let node = random_member(sim);
            sim.crash(node);
        }
        3..=12 => {
            let down: Vec<_> =
                members.iter().copied().filter(|node| !sim.nodes.contains_key(node)).collect();
            if let Some(&node) = pick(sim, &down) {
                sim.tail = sim.rng.below(4) as usize;
                sim.start(node);
            }
        }
        13..=15 => {
            let a = random_member(sim);
            let b = random_member(sim);
            if a != b {
                sim.partitions.insert((a.min(b), a.max(b)));
                sim.elections.remove(&(a, b));
                sim.elections.remove(&(b, a));
                sim.break_links(a, b);
            }
        }
        16..=25 => {
            sim.partitions.pop_first();
        }
        26..=29 => {
            let node = random_member(sim);
            let compact = sim.rng.one_in(1, 2);
            sim.snapshot(node, compact);
        }
        30..=69 => {
            let node = random_member(sim);
            sim.propose(node);
        }
        70 if sim.rng.one_in(1, 4) => {
            let node = random_member(sim);
            let to = sim.rng.one_in(1, 2).then(|| random_member(sim));
            sim.step(node, Input::TransferLeadership { to });
        }
        71..=72 => {
            let node = random_member(sim);
            let id = ReadId(sim.rng.next_u64());
            sim.step(node, Input::Read { id });
        }
        73..=82 => sim.next_deadline(),
        83..=279 => {
            // Slow disks complete writes only rarely.
            let slow = sim.slow_disks.clone();
            let include_slow = sim.rng.one_in(1, 30);
            let busy = sim.nodes.iter().filter(|(node, state)| {
                (!state.writes.is_empty() || state.install.is_some())
                    && (include_slow || !slow.contains(node))
            });
            let busy: Vec<_> = busy.map(|(&node, _)| node).collect();
            if let Some(&node) = pick(sim, &busy) {
                sim.sync(node);
            }
        }
        280..=479 => {
            let pending: Vec<_> = sim
                .nodes
                .iter()
                .filter(|(_, state)| !state.pending_inputs.is_empty())
                .map(|(&node, _)| node)
                .collect();
            if let Some(&node) = pick(sim, &pending) {
                sim.deliver_input(node);
            }
        }
        480..=649 => {
            let nonempty: Vec<_> = sim
                .elections
                .iter()
                .filter(|(_, queue)| !queue.is_empty())
                .map(|(&pair, _)| pair)
                .collect();
            if let Some(&(from, to)) = pick(sim, &nonempty) {
                sim.deliver_election(from, to);
            }
        }
        _ => {
            let mut nonempty = Vec::new();
            for (&(learner, leader), conn) in &sim.conns {
                nonempty.extend((!conn.to_leader.is_empty()).then_some((learner, leader, true)));
                nonempty.extend((!conn.to_learner.is_empty()).then_some((learner, leader, false)));
            }
            if let Some(&(learner, leader, to_leader)) = pick(sim, &nonempty) {
                sim.deliver(learner, leader, to_leader);
            }
        }
    }
}

fn pick<'a, T>(sim: &mut Simulation, items: &'a [T]) -> Option<&'a T> {
    (!items.is_empty()).then(|| &items[sim.rng.below(items.len() as u64) as usize])
}

/// Injects random faults, then heals the cluster and checks that all servers converge.
pub fn run(seed: u64, setup: fn(&mut Config)) -> Simulation {
    let (voters, observers) =
        [(3, 0), (5, 0), (3, 1), (1, 0), (2, 0), (4, 1), (3, 0)][(seed % 7) as usize];
    let mut sim = Simulation::new(voters, observers, seed, setup);
    if voters == 5 && seed.is_multiple_of(2) {
        // Server 3 forms a quorum with 1 or 2. Server 5 is never elected.
        let groups = (1..=5).map(|server| (NodeId(server), u64::from(server == 4))).collect();
        let weights = BTreeMap::from([(NodeId(3), 2), (NodeId(5), 0), (NodeId(4), 0)]);
        sim.configuration.hierarchy = Some(Hierarchy { groups, weights });
    }
    // Read-only mode applies uncommitted transactions after a restart. They must be discarded
    // before normal service resumes.
    sim.read_only_after = (seed % 4 == 3).then_some(millis(0));
    sim.has_detector = seed % 5 < 2;
    sim.has_false_alarms = sim.has_detector;
    sim.start_all();
    for _ in 0..3_000 {
        random_step(&mut sim);
    }
    // Heal all faults; the servers must converge.
    sim.partitions.clear();
    sim.has_false_alarms = false;
    for member in sim.members() {
        if !sim.nodes.contains_key(&member) {
            sim.start(member);
        }
    }
    sim.run_until_all_serve(millis(60_000));
    let leader = sim.leader().expect("a leader is serving");
    let before = sim.committed.len();
    assert!(sim.propose(leader), "{}: leader rejected the proposal", sim.label);
    sim.run();
    assert_eq!(sim.committed.len(), before + 1, "{}: proposal was not committed", sim.label);
    sim.run_for(millis(400));
    sim.assert_all_equal();
    assert!(
        sim.nodes.values().all(|node| node.zab.serving()),
        "{}: a server stopped serving",
        sim.label
    );
    sim
}

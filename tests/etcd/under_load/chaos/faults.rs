//! The schedule of crashes, partitions, network delays and pauses.

use super::context::{Rng, TestContext};
use crate::harness::{Cluster, Cut, Fault};
use crate::support::wait;
use std::sync::atomic::Ordering;
use std::time::Duration;

const CUTS: [Cut; 5] = [Cut::Partition, Cut::Isolation, Cut::OutboundLoss, Cut::InboundLoss, Cut::OneLink];

/// Injects the given numbers of kills and partitions, plus some pauses and delays, evenly spaced over the workload.
pub fn inject(cluster: &mut Cluster, originals: &[usize], kills: u32, partitions: u32, context: &TestContext) {
    let mut rng = Rng::new(context.seed, 4 << 32);
    // Each fault has its number of members and its duration in milliseconds.
    let mut plan = Vec::new();
    plan.extend((0..kills as usize).map(|kill| (Fault::Kill, [1, 1, 2, 1, 3][kill % 5], 50 + rng.below(1_500))));
    plan.extend((0..kills.div_ceil(3)).map(|_| (Fault::Pause, 1, 500 + rng.below(4_000))));
    plan.extend((0..partitions).map(|_| (partition(&mut rng), 1, 1_500 + rng.below(4_000))));
    plan.extend((0..partitions.div_ceil(3)).map(|_| (Fault::Delay(1 + rng.below(30)), 3, 1_000 + rng.below(2_000))));
    plan.sort_by_cached_key(|_| rng.below(u64::MAX));

    let interval = context.operations / (plan.len() as u64 + 1);
    let invoked = || context.invoked.load(Ordering::Relaxed);
    for (number, (fault, count, milliseconds)) in (1..).zip(plan) {
        while let Some(before) = Some(invoked()).filter(|&before| before < interval * number) {
            wait("the clients to make progress", || invoked() > before);
        }

        let first = cluster.leader() + usize::from(rng.one_in(3));
        let members: Vec<usize> = (first..first + count).map(|member| member % 3).collect();
        // After a pause, a deposed Go leader can revoke leases that its successor has renewed (etcd#15247).
        let fault = if matches!(fault, Fault::Pause) && originals.contains(&members[0]) { Fault::Kill } else { fault };
        eprintln!("chaos: {fault} of the members {members:?} for {milliseconds} ms, at {} ns", context.now());
        fault.endure(cluster, &members, Duration::from_millis(milliseconds));
        cluster.wait_until_serving();
    }
}

fn partition(rng: &mut Rng) -> Fault {
    let cut = CUTS[rng.below(CUTS.len() as u64) as usize];
    // A closed connection would affect both directions.
    if matches!(cut, Cut::OutboundLoss | Cut::InboundLoss) || rng.one_in(2) { Fault::Hold(cut) } else { Fault::Close(cut) }
}

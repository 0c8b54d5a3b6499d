//! Chooses the paths that a partition blocks.

use consensus::Rng;

/// Blocked paths: (sender, receiver).
pub(crate) type BlockedPaths = Vec<(usize, usize)>;

/// Blocks all paths between two random groups.
pub(crate) fn partition(members: usize, rng: &mut Rng) -> BlockedPaths {
    let side = sides(members, rng);
    all_pairs(members).filter(|&(a, b)| side[a] != side[b]).collect()
}

/// Blocks all paths between two random groups, except those of one member that reaches both.
pub(crate) fn bridge(members: usize, rng: &mut Rng) -> BlockedPaths {
    let side = sides(members, rng);
    let bridge_member = rng.below(members as u64) as usize;
    all_pairs(members)
        .filter(|&(a, b)| side[a] != side[b] && a != bridge_member && b != bridge_member)
        .collect()
}

/// Blocks all paths except those between neighbours.
pub(crate) fn ring(members: usize) -> BlockedPaths {
    let next = |a: usize| (a + 1) % members;
    all_pairs(members).filter(|&(a, b)| next(a) != b && next(b) != a).collect()
}

/// Blocks all paths of one member, or only those to it, or only those from it.
pub(crate) fn isolate(members: usize, member: usize, rng: &mut Rng) -> BlockedPaths {
    let (can_receive, can_send) = match rng.below(4) {
        0 => (true, false),
        1 => (false, true),
        _ => (false, false),
    };
    all_pairs(members)
        .filter(|&(a, b)| a == member && !can_send || b == member && !can_receive)
        .collect()
}

/// Blocks one direction between one member and one or more others.
pub(crate) fn one_way(members: usize, rng: &mut Rng) -> BlockedPaths {
    let from = rng.below(members as u64) as usize;
    let count = 1 + rng.below(members as u64) as usize;
    let mut others: Vec<usize> = (0..members).filter(|&other| other != from).collect();
    shuffle(&mut others, rng);
    let inbound = rng.one_in(1, 2);
    others
        .into_iter()
        .take(count)
        .map(|other| if inbound { (other, from) } else { (from, other) })
        .collect()
}

/// Blocks links between voters so that some can still form a quorum. `voters` starts with the
/// leader.
pub(crate) fn partial(voters: &[usize], rng: &mut Rng) -> BlockedPaths {
    let shape = rng.below(3);
    let majority = 1..=voters.len() / 2 + 1;
    let is_blocked = |&(a, b): &(usize, usize)| {
        let in_majority = majority.contains(&a) && majority.contains(&b);
        match shape {
            // All reach only one follower (Ng, Haridi and Carbone, "Omni-Paxos", 2023: quorum
            // loss).
            0 => a != 1 && b != 1,
            // The followers have a connected majority, but one of them still reaches the leader.
            1 => !in_majority && (a, b) != (0, 1),
            _ => !in_majority && rng.one_in(2, 3),
        }
    };
    let links = all_pairs(voters.len()).filter(|(a, b)| a < b).filter(is_blocked);
    links.flat_map(|(a, b)| [(voters[a], voters[b]), (voters[b], voters[a])]).collect()
}

/// The paths whose sender and receiver satisfy `predicate`.
pub(crate) fn matching(members: usize, predicate: impl Fn(usize, usize) -> bool) -> BlockedPaths {
    all_pairs(members).filter(|&(from, to)| predicate(from, to)).collect()
}

fn sides(members: usize, rng: &mut Rng) -> Vec<bool> {
    (0..members).map(|_| rng.one_in(1, 2)).collect()
}

fn all_pairs(members: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..members).flat_map(move |a| (0..members).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

pub(crate) fn shuffle<T>(items: &mut [T], rng: &mut Rng) {
    for index in (1..items.len()).rev() {
        items.swap(index, rng.below(index as u64 + 1) as usize);
    }
}

/// Draws one of `items`.
pub(crate) fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.below(items.len() as u64) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_leaves_each_member_two_neighbours() {
        let blocked = ring(5);
        for member in 0..5 {
            assert_eq!(blocked.iter().filter(|&&(a, _)| a == member).count(), 2);
        }
        assert!(ring(3).is_empty());
    }

    #[test]
    fn bridge_member_reaches_all_others() {
        for seed in 0..50 {
            let blocked = bridge(5, &mut Rng::new(seed));
            assert!((0..5).any(|bridge_member| {
                blocked.iter().all(|&(a, b)| a != bridge_member && b != bridge_member)
            }));
        }
    }
}

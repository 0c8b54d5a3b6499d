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
    all_pairs(members).filter(|&(a, b)| side[a] != side[b] && a != bridge_member && b != bridge_member).collect()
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
    all_pairs(members).filter(|&(a, b)| a == member && !can_send || b == member && !can_receive).collect()
}

/// Blocks one direction between one member and one or more others.
pub(crate) fn one_way(members: usize, rng: &mut Rng) -> BlockedPaths {
    let from = rng.below(members as u64) as usize;
    let count = 1 + rng.below(members as u64) as usize;
    let mut others: Vec<usize> = (0..members).filter(|&other| other != from).collect();
    shuffle(&mut others, rng);
    let inbound = rng.one_in(1, 2);
    others.into_iter().take(count).map(|other| if inbound { (other, from) } else { (from, other) }).collect()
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
            assert!((0..5).any(|bridge_member| blocked.iter().all(|&(a, b)| a != bridge_member && b != bridge_member)));
        }
    }
}

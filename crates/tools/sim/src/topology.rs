//! Chooses the paths that a partition blocks.

use consensus::Chance;

/// Blocked paths: (sender, receiver).
pub(crate) type BlockedPaths = Vec<(usize, usize)>;

/// Blocks all paths between two random groups.
pub(crate) fn partition(members: usize, chance: &mut Chance) -> BlockedPaths {
    let side = sides(members, chance);
    all_pairs(members).filter(|&(a, b)| side[a] != side[b]).collect()
}

/// Blocks all paths between two random groups, except those of one member that reaches both.
pub(crate) fn bridge(members: usize, chance: &mut Chance) -> BlockedPaths {
    let side = sides(members, chance);
    let joint = chance.below(members as u64) as usize;
    all_pairs(members).filter(|&(a, b)| side[a] != side[b] && a != joint && b != joint).collect()
}

/// Blocks all paths except those between neighbours.
pub(crate) fn ring(members: usize) -> BlockedPaths {
    let next = |a: usize| (a + 1) % members;
    all_pairs(members).filter(|&(a, b)| next(a) != b && next(b) != a).collect()
}

/// Blocks all paths of one member, or only those to it, or only those from it.
pub(crate) fn isolate(members: usize, one: usize, chance: &mut Chance) -> BlockedPaths {
    let (hears, speaks) = match chance.below(4) {
        0 => (true, false),
        1 => (false, true),
        _ => (false, false),
    };
    all_pairs(members).filter(|&(a, b)| a == one && !speaks || b == one && !hears).collect()
}

/// Blocks one direction between one member and one or more others.
pub(crate) fn one_way(members: usize, chance: &mut Chance) -> BlockedPaths {
    let from = chance.below(members as u64) as usize;
    let some = 1 + chance.below(members as u64) as usize;
    let mut others: Vec<usize> = (0..members).filter(|&other| other != from).collect();
    shuffle(&mut others, chance);
    let inwards = chance.one_in(1, 2);
    others.into_iter().take(some).map(|other| if inwards { (other, from) } else { (from, other) }).collect()
}

fn sides(members: usize, chance: &mut Chance) -> Vec<bool> {
    (0..members).map(|_| chance.one_in(1, 2)).collect()
}

fn all_pairs(members: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..members).flat_map(move |a| (0..members).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

pub(crate) fn shuffle<T>(items: &mut [T], chance: &mut Chance) {
    for at in (1..items.len()).rev() {
        items.swap(at, chance.below(at as u64 + 1) as usize);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_ring_of_five_each_member_keeps_two_neighbours() {
        let cuts = ring(5);
        for member in 0..5 {
            assert_eq!(cuts.iter().filter(|&&(a, _)| a == member).count(), 2);
        }
        assert!(ring(3).is_empty());
    }

    #[test]
    fn the_member_in_the_middle_of_a_bridge_reaches_all_others() {
        for seed in 0..50 {
            let cuts = bridge(5, &mut Chance::new(seed));
            assert!((0..5).any(|joint| cuts.iter().all(|&(a, b)| a != joint && b != joint)));
        }
    }
}

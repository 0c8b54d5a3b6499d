//! Fault tolerance of majorities and of ZooKeeper's hierarchical quorums.

use crate::Member;
use std::collections::BTreeMap;

/// The smallest number of available members whose failure leaves no quorum. Zero if there is no
/// quorum.
///
/// A quorum has more than half of the weight in more than half of the groups, and a majority is the
/// case of one group. The worst failures therefore hit the heaviest members of the weakest groups.
pub(super) fn failures_to_lose(
    members: &[Member],
    is_available: impl Fn(&Member) -> bool,
) -> usize {
    let voters = members.iter().filter(|member| member.is_voter);
    let is_hierarchical = voters.clone().any(|voter| voter.group.is_some());
    let mut groups: BTreeMap<Option<u64>, (u128, Vec<u128>)> = BTreeMap::new();
    for voter in voters.filter(|voter| voter.group.is_some() == is_hierarchical) {
        let weight = u128::from(voter.group.and(voter.weight).unwrap_or(1));
        let (total, available) = groups.entry(voter.group).or_default();
        *total += weight;
        available.extend(is_available(voter).then_some(weight));
    }
    let failures_to_lose_group = |(total, mut available): (u128, Vec<u128>)| {
        available.sort_unstable();
        (1..=available.len())
            .filter(|&survivors| available[..survivors].iter().sum::<u128>() > total / 2)
            .count()
    };
    let mut failures: Vec<usize> =
        groups.into_values().filter(|(total, _)| *total > 0).map(failures_to_lose_group).collect();
    failures.sort_unstable();
    failures[..failures.len().div_ceil(2)].iter().sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{Configuration, Hierarchy, NodeId};

    #[test]
    fn agrees_with_the_protocol_for_every_set_of_failures() {
        for (groups, weights) in [
            ([0; 6], [1; 6]),
            ([0; 6], [5, 1, 1, 2, 0, 3]),
            ([0, 0, 0, 1, 1, 1], [1; 6]),
            ([0, 0, 0, 1, 2, 3], [2, 1, 2, 1, 1, 0]),
        ] {
            let by_id = |values: [u64; 6]| (0..).map(NodeId).zip(values).collect();
            let hierarchy = Some(Hierarchy { groups: by_id(groups), weights: by_id(weights) });
            let configuration =
                Configuration { hierarchy, ..Configuration::of((0..6).map(NodeId)) };
            let members: [Member; 6] = std::array::from_fn(|id| Member {
                id: id.to_string(),
                is_voter: true,
                group: Some(groups[id]),
                weight: Some(weights[id]),
                ..Member::default()
            });
            for up in 0..64u64 {
                let fatal = (0..64u64).filter(|failed| {
                    !configuration.is_quorum(|id| (up & !failed) & (1 << id.0) != 0)
                });
                let actual = failures_to_lose(&members, |member| {
                    up & (1 << member.id.parse::<u64>().unwrap()) != 0
                });
                assert_eq!(
                    Some(actual as u32),
                    fatal.map(u64::count_ones).min(),
                    "{groups:?} {weights:?} {up:b}"
                );
            }
        }
    }
}

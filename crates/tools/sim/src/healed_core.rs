//! Chooses the *core*: the members that the calm phase heals. By the liveness rule,
//! [`checker::must_recover`], they must recover without the others.

use crate::system_under_test::SystemUnderTest;
use crate::topology::shuffle;
use crate::world::{World, id};

/// Chooses a minimal set that must recover, and adds random members. If there is no such set,
/// returns all `healthy` members.
pub(crate) fn choose<P: SystemUnderTest>(world: &mut World<P>, healthy: &[usize]) -> Vec<usize> {
    let configurations = P::configurations_in_use(world);
    let is_voter = |member: &usize| {
        configurations.iter().any(|configuration| configuration.voters.contains(&id(*member)))
    };
    let (mut core, observers): (Vec<usize>, Vec<usize>) =
        healthy.iter().copied().partition(is_voter);
    shuffle(&mut core, &mut world.rng);
    // A leader outside the core is the hardest case.
    if let Some(leader) = world.checker.leader()
        && world.rng.one_in(1, 2)
    {
        core.sort_by_key(|&member| member == leader);
    }

    let mut optional = Vec::new();
    for index in (0..core.len()).rev() {
        if must_recover(world, &[&core[..index], &core[index + 1..]].concat()) {
            optional.insert(0, core.remove(index));
        }
    }
    if !must_recover(world, &core) {
        return healthy.to_vec();
    }

    optional.truncate(world.rng.below(optional.len() as u64 + 1) as usize);
    // A Raft member that is recovering lost entries must converge too, but the quorum does not
    // depend on it.
    let is_recovering =
        |&member: &usize| world.members[member].corrupt && world.members[member].process.is_some();
    optional.extend(
        (0..world.members.len())
            .filter(|member| !P::SESSIONS && is_voter(member) && is_recovering(member)),
    );
    optional.extend(observers.into_iter().filter(|_| world.rng.one_in(2, 3)));
    for member in optional {
        if may_join(world, &core, member) {
            core.push(member);
        }
    }
    core.sort_unstable();
    core
}

/// Whether these members must recover, given what they know now.
pub(crate) fn must_recover<P: SystemUnderTest>(world: &World<P>, members: &[usize]) -> bool {
    let standings: Option<Vec<_>> =
        members.iter().map(|&member| P::standing(world, member)).collect();
    standings.is_some_and(|standings| checker::must_recover(&standings.iter().collect::<Vec<_>>()))
}

/// Whether the core must still recover with `member`, and that member can find it. An observer or a
/// removed server asks only the voters that it knows for the leader.
pub(crate) fn may_join<P: SystemUnderTest>(
    world: &World<P>,
    core: &[usize],
    member: usize,
) -> bool {
    let active =
        P::standing(world, member).and_then(|standing| standing.memberships.into_iter().next());
    let knows_core = active
        .is_some_and(|(_, active)| core.iter().any(|&other| active.voters.contains(&id(other))));
    knows_core && must_recover(world, &[core, &[member]].concat())
}

/// Names what makes a recovery of this core unusual.
pub(crate) fn rare_cases<P: SystemUnderTest>(
    world: &World<P>,
    core: &[usize],
    healthy: &[usize],
) -> Vec<&'static str> {
    let standings: Vec<_> = core.iter().filter_map(|&member| P::standing(world, member)).collect();
    let memberships: Vec<_> = standings.iter().flat_map(|standing| &standing.memberships).collect();
    let is_changing = memberships.windows(2).any(|pair| pair[0].1 != pair[1].1);
    let is_repairing = standings.iter().any(|standing| standing.lost_rank.is_some());

    let cases = [
        (is_changing, "partial cores during a reconfig"),
        (is_repairing, "partial cores during a repair"),
    ];
    cases.into_iter().filter(|&(holds, _)| holds && core != healthy).map(|(_, name)| name).collect()
}

//! Static membership changes: the operator edits zoo.cfg and performs a rolling restart.
//!
//! A change switches servers between voter and observer, or removes up to half of the voters.
//! Removed servers keep running with their old membership, and return with the next change or in
//! the calm phase.

use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::members::Members;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::{Stack, Zab};
use crate::topology::shuffle;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use checker::{SharedChecker, ZabRules};
use consensus::{Configuration, NodeId};
use std::time::Duration;
use zab::{KeptVoters, Membership};

/// Minimum number of voters.
pub(super) const VOTERS_MIN: usize = 2;

/// The membership known to each server.
#[derive(Debug)]
pub(crate) struct MembershipRollout {
    /// The membership being rolled out.
    pub(super) target: Configuration,
    pub(super) members: Vec<KnownMemberships>,
    /// Stack of servers that have yet to be restarted.
    remaining: Vec<usize>,
    /// A server that first starts with the first change, and so knows no older membership.
    late_joiner: Option<usize>,
}

/// The memberships stored in a server's data directory.
#[derive(Clone, Debug)]
pub(super) struct KnownMemberships {
    current: Configuration,
    earlier: Vec<Configuration>,
    /// Every membership that the server was ever configured with.
    configured: Vec<Configuration>,
    /// Memberships from dynamic reconfiguration: see `reconfigure`.
    pub(super) memberships: Vec<Membership>,
}

impl MembershipRollout {
    pub(super) fn new(members: usize, membership: Configuration) -> MembershipRollout {
        let known = KnownMemberships {
            current: membership.clone(),
            earlier: Vec::new(),
            configured: vec![membership.clone()],
            memberships: Vec::new(),
        };
        MembershipRollout {
            target: membership,
            members: vec![known; members],
            remaining: Vec::new(),
            late_joiner: None,
        }
    }

    /// The membership with which a server starts, and its earlier ones.
    pub(super) fn memberships_of(&self, member: usize) -> (Configuration, Vec<Configuration>) {
        let KnownMemberships { current, earlier, .. } = self.members[member].clone();
        (current, earlier)
    }

    /// Whether any server lacks the target membership or still retains an earlier one.
    pub(super) fn is_changing(&self) -> bool {
        !self.remaining.is_empty()
            || self
                .members
                .iter()
                .any(|known| known.current != self.target || !known.earlier.is_empty())
    }

    /// The target membership and all those still used by some server.
    pub(super) fn in_use(&self) -> Vec<Configuration> {
        let stored =
            self.members.iter().flat_map(|known| known.earlier.iter().chain([&known.current]));
        std::iter::once(&self.target).chain(stored).cloned().collect()
    }

    fn set_target(&mut self, member: usize) -> bool {
        let known = &mut self.members[member];
        let changed = known.current != self.target && self.target.contains(id(member));
        if changed {
            known.configured.push(self.target.clone());
            let before = std::mem::replace(&mut known.current, self.target.clone());
            if self.late_joiner != Some(member) {
                known.earlier.insert(0, before);
            }
        }
        changed
    }

    /// A server may drop an earlier membership only after a quorum of it was restarted with the
    /// server's current one, or all of its remaining voters if they are no quorum.
    fn check_obsolete(
        &self,
        checker: &SharedChecker<ZabRules>,
        member: usize,
        dropped: &Configuration,
    ) {
        let members = &self.members;
        let is_current =
            |membership: &Configuration| membership.voters == members[member].current.voters;
        let has_switched =
            |voter: NodeId| members[member_index(voter)].configured.iter().any(is_current);
        let current = &members[member].current;
        let has_separated = KeptVoters::of(dropped, current) == KeptVoters::Minority
            && dropped.voters.iter().all(|&voter| !current.contains(voter) || has_switched(voter));
        if !is_current(dropped) && !dropped.is_quorum(has_switched) && !has_separated {
            let detail = format!(
                "member {} ignores the voters {:?}, which can still form a quorum",
                member + 1,
                dropped.voters
            );
            checker.violate(crate::Invariant::ConfigurationsOverlap, detail);
        }
    }
}

/// For some seeds, delays the first start of one voter.
pub(super) fn hold_back_server<S: Stack>(world: &mut World<Zab<S>>) {
    let voters = world.links.rollout.target.voters.len();
    if !world.plan.is_enabled(Fault::ServerListChange)
        || world.plan.config.reconfigures
        || voters <= VOTERS_MIN
        || world.rng.one_in(1, 2)
    {
        return;
    }
    let late_joiner = world.rng.below(voters as u64) as usize;
    let mut membership = world.links.rollout.target.clone();
    membership.voters.remove(&id(late_joiner));
    membership.learners.insert(id(late_joiner));
    world.members[late_joiner].restart_policy = RestartPolicy::StayDown;
    world.checker.borrow_mut().set_initial_configuration(membership.clone());
    world.links.rollout = MembershipRollout {
        late_joiner: Some(late_joiner),
        ..MembershipRollout::new(world.members.len(), membership)
    };
}

/// Switches one or two servers between voter and observer, or removes voters.
pub(super) fn start_rollout<S: Stack>(world: &mut World<Zab<S>>) {
    if !world.links.rollout.remaining.is_empty() {
        return;
    }
    let mut membership = world.links.rollout.target.clone();
    let joiner = world.links.rollout.late_joiner;
    membership.voters.extend(joiner.map(id));
    for _ in joiner.map_or(0, |_| 1)..=world.rng.below(2) {
        let server = id(world.rng.below(world.members.len() as u64) as usize);
        if !membership.voters.remove(&server) {
            membership.voters.insert(server);
        }
    }
    membership.learners =
        (0..world.members.len()).map(id).filter(|id| !membership.voters.contains(id)).collect();
    if membership.voters.len() < VOTERS_MIN || membership == world.links.rollout.target {
        return;
    }
    if joiner.is_none() && !world.links.rollout.is_changing() {
        remove_demoted_voters(&world.links.rollout.target, &mut membership);
    }
    let voters: Vec<String> = membership.voters.iter().map(|voter| format!("m{voter}")).collect();
    let removed = world.members.len() - membership.members().count();
    world.fault(Fault::ServerListChange, || {
        format!("new voters: {}; {removed} removed", voters.join(", "))
    });
    world.checker.borrow_mut().add_configuration(membership.clone());
    world.links.rollout.target = membership;
    world.links.rollout.remaining = (0..world.members.len()).collect();
    shuffle(&mut world.links.rollout.remaining, &mut world.rng);
    if let Some(member) = joiner {
        world.links.rollout.set_target(member);
        world.links.rollout.late_joiner = None;
        world.members[member].restart_policy = RestartPolicy::Restart;
        world.schedule_after(Duration::from_millis(1), SimEvent::Start { member });
    }
    world.schedule_after(
        Duration::from_millis(1),
        SimEvent::Link(LinkOrClientEvent::RestartNextServer),
    );
}

/// Omits the voters that `membership` makes observers, unless they are a quorum. No server can tell
/// a partition from a stopped quorum, so such a change is safe only once that quorum has seen it.
fn remove_demoted_voters(previous: &Configuration, membership: &mut Configuration) {
    if !previous.is_quorum(|id| membership.learners.contains(&id)) {
        membership.learners.retain(|id| !previous.voters.contains(id));
    }
}

/// Restarts the next server with the target membership.
pub(super) fn restart_next_server<S: Stack>(world: &mut World<Zab<S>>) {
    if !world.faults.is_active() {
        return;
    }
    let Some(member) = world.links.rollout.remaining.pop() else { return };
    restart_with_target(world, member);
    let delay = [500, 3_000, 12_000][world.rng.below(3) as usize];
    let delay = world.rng.between(Duration::from_millis(50), Duration::from_millis(delay));
    world.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::RestartNextServer));
}

/// Restarts all remaining servers with the target membership.
pub(super) fn finish_rollout<S: Stack>(world: &mut World<Zab<S>>) {
    world.links.rollout.remaining.clear();
    let target = &mut world.links.rollout.target;
    target.learners =
        (0..world.members.len()).map(id).filter(|id| !target.voters.contains(id)).collect();
    for member in 0..world.members.len() {
        restart_with_target(world, member);
    }
}

fn restart_with_target<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    if world.links.rollout.set_target(member) && world.members[member].process.is_some() {
        world.trace.record(world.time.now(), 22, || {
            TraceLine::Fault(format!("m{} is restarted with the new membership", member + 1))
        });
        world.crash(member, false);
    }
}

/// Delivers the memberships carried by a notification from `peer`.
pub(super) fn deliver_peer_memberships<S: Stack>(
    members: &mut Members<Zab<S>>,
    member: usize,
    peer: usize,
) {
    let Some(sender) = &members[peer].process else { return };
    let memberships = memberships_of(sender.protocol.consensus().core());
    deliver_memberships(members, member, peer, &memberships);
}

pub(super) fn deliver_memberships<S: Stack>(
    members: &mut Members<Zab<S>>,
    member: usize,
    peer: usize,
    memberships: &[Configuration],
) {
    let Some(process) = &mut members[member].process else { return };
    process.protocol.consensus_mut().core_mut().record_peer_configurations(id(peer), memberships);
}

/// Persists the earlier memberships that a server still needs.
pub(super) fn save_earlier_memberships<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    let Some(process) = &world.members[member].process else { return };
    let earlier = process.protocol.consensus().core().previous_configurations();
    let stored = &mut world.links.rollout.members[member].earlier;
    if stored.as_slice() != earlier {
        let mut dropped = std::mem::replace(stored, earlier.to_vec());
        dropped.retain(|dropped| earlier.iter().all(|kept| kept.voters != dropped.voters));
        let memberships = describe(earlier);
        world.trace.record(world.time.now(), 23, || {
            format!("m{} retains earlier memberships: {memberships}", member + 1)
        });
        dropped.iter().for_each(|dropped| {
            world.links.rollout.check_obsolete(&world.checker, member, dropped)
        });
    }
}

/// All memberships of a server, the current one first.
pub(super) fn memberships_of(server: &zab::Zab) -> Vec<Configuration> {
    std::iter::once(server.configuration())
        .chain(server.previous_configurations())
        .cloned()
        .collect()
}

/// Formats the voters of each membership.
fn describe(memberships: &[Configuration]) -> String {
    let voters = |membership: &Configuration| {
        membership.voters.iter().map(|voter| format!("m{voter}")).collect::<Vec<_>>().join(", ")
    };
    let memberships: Vec<String> = memberships.iter().map(voters).collect();
    if memberships.is_empty() { "none".into() } else { memberships.join("; ") }
}

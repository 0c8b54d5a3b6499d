//! Static membership changes: the operator edits zoo.cfg and performs a rolling restart.
//!
//! Every server is in every membership, as a voter or an observer. Only voters count toward quorums.

use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::{Stack, Zab};
use crate::topology::shuffle;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use consensus::Configuration;
use std::time::Duration;
use zab::Membership;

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
        MembershipRollout { target: membership, members: vec![known; members], remaining: Vec::new(), late_joiner: None }
    }

    /// The membership with which a server starts, and its earlier ones.
    pub(super) fn memberships_of(&self, member: usize) -> (Configuration, Vec<Configuration>) {
        let KnownMemberships { current, earlier, .. } = self.members[member].clone();
        (current, earlier)
    }

    /// Whether any server lacks the target membership or still retains an earlier one.
    pub(super) fn is_changing(&self) -> bool {
        !self.remaining.is_empty() || self.members.iter().any(|known| known.current != self.target || !known.earlier.is_empty())
    }

    /// The target membership and all those still used by some server.
    pub(super) fn in_use(&self) -> Vec<Configuration> {
        let stored = self.members.iter().flat_map(|known| known.earlier.iter().chain([&known.current]));
        std::iter::once(&self.target).chain(stored).cloned().collect()
    }

    fn set_target(&mut self, member: usize) -> bool {
        let known = &mut self.members[member];
        let changed = known.current != self.target;
        if changed {
            known.configured.push(self.target.clone());
            let before = std::mem::replace(&mut known.current, self.target.clone());
            if self.late_joiner != Some(member) {
                known.earlier.insert(0, before);
            }
        }
        changed
    }
}

impl<S: Stack> World<Zab<S>> {
    /// For some seeds, delays the first start of one voter.
    pub(super) fn hold_back_server(&mut self) {
        let voters = self.links.rollout.target.voters.len();
        if !self.plan.is_enabled(Fault::ServerListChange)
            || self.plan.config.reconfigures
            || voters <= VOTERS_MIN
            || self.rng.one_in(1, 2)
        {
            return;
        }
        let late_joiner = self.rng.below(voters as u64) as usize;
        let mut membership = self.links.rollout.target.clone();
        membership.voters.remove(&id(late_joiner));
        membership.learners.insert(id(late_joiner));
        self.members[late_joiner].restart_policy = RestartPolicy::StayDown;
        self.checker.borrow_mut().configurations = vec![membership.clone()];
        self.links.rollout =
            MembershipRollout { late_joiner: Some(late_joiner), ..MembershipRollout::new(self.members.len(), membership) };
    }

    /// Switches one or two servers between voter and observer.
    pub(super) fn start_rollout(&mut self) {
        if !self.links.rollout.remaining.is_empty() {
            return;
        }
        let mut membership = self.links.rollout.target.clone();
        let joiner = self.links.rollout.late_joiner;
        membership.voters.extend(joiner.map(id));
        for _ in joiner.map_or(0, |_| 1)..=self.rng.below(2) {
            let server = id(self.rng.below(self.members.len() as u64) as usize);
            if !membership.voters.remove(&server) {
                membership.voters.insert(server);
            }
        }
        membership.learners = (0..self.members.len()).map(id).filter(|id| !membership.voters.contains(id)).collect();
        if membership.voters.len() < VOTERS_MIN || membership == self.links.rollout.target {
            return;
        }
        let voters: Vec<String> = membership.voters.iter().map(|voter| format!("m{voter}")).collect();
        self.fault(Fault::ServerListChange, || format!("new voters: {}", voters.join(", ")));
        self.checker.borrow_mut().configurations.push(membership.clone());
        self.links.rollout.target = membership;
        self.links.rollout.remaining = (0..self.members.len()).collect();
        shuffle(&mut self.links.rollout.remaining, &mut self.rng);
        if let Some(member) = joiner {
            self.links.rollout.set_target(member);
            self.links.rollout.late_joiner = None;
            self.members[member].restart_policy = RestartPolicy::Restart;
            self.schedule_after(Duration::from_millis(1), SimEvent::Start { member });
        }
        self.schedule_after(Duration::from_millis(1), SimEvent::Link(LinkOrClientEvent::RestartNextServer));
    }

    /// Restarts the next server with the target membership.
    pub(super) fn restart_next_server(&mut self) {
        if !self.faults.is_active() {
            return;
        }
        let Some(member) = self.links.rollout.remaining.pop() else { return };
        self.restart_with_target(member);
        let delay = [500, 3_000, 12_000][self.rng.below(3) as usize];
        let delay = self.rng.between(Duration::from_millis(50), Duration::from_millis(delay));
        self.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::RestartNextServer));
    }

    /// Restarts all remaining servers with the target membership.
    pub(super) fn finish_rollout(&mut self) {
        self.links.rollout.remaining.clear();
        for member in 0..self.members.len() {
            self.restart_with_target(member);
        }
    }

    fn restart_with_target(&mut self, member: usize) {
        if self.links.rollout.set_target(member) && self.members[member].process.is_some() {
            self.trace.record(self.time.now(), 22, || {
                TraceLine::Fault(format!("m{} is restarted with the new membership", member + 1))
            });
            self.crash(member, false);
        }
    }

    /// Delivers the memberships carried by a notification from `peer`.
    pub(super) fn deliver_peer_memberships(&mut self, member: usize, peer: usize) {
        let Some(sender) = &self.members[peer].process else { return };
        let memberships = memberships_of(sender.protocol.consensus().core());
        self.deliver_memberships(member, peer, &memberships);
    }

    pub(super) fn deliver_memberships(&mut self, member: usize, peer: usize, memberships: &[Configuration]) {
        let Some(process) = &mut self.members[member].process else { return };
        process.protocol.consensus_mut().core_mut().record_peer_lists(id(peer), memberships);
    }

    /// Persists the earlier memberships that a server still needs.
    pub(super) fn save_earlier_memberships(&mut self, member: usize) {
        let Some(process) = &self.members[member].process else { return };
        let earlier = process.protocol.consensus().core().earlier_lists();
        let stored = &mut self.links.rollout.members[member].earlier;
        if stored.as_slice() != earlier {
            let mut dropped = std::mem::replace(stored, earlier.to_vec());
            dropped.retain(|dropped| earlier.iter().all(|kept| kept.voters != dropped.voters));
            let memberships = describe(earlier);
            self.trace.record(self.time.now(), 23, || format!("m{} retains earlier memberships: {memberships}", member + 1));
            dropped.iter().for_each(|dropped| self.check_obsolete(member, dropped));
        }
    }

    /// A server may drop an earlier membership only after a quorum of it was restarted with the server's current one.
    fn check_obsolete(&mut self, member: usize, dropped: &Configuration) {
        let members = &self.links.rollout.members;
        let is_current = |membership: &Configuration| membership.voters == members[member].current.voters;
        if !is_current(dropped) && !dropped.is_quorum(|voter| members[member_index(voter)].configured.iter().any(is_current)) {
            let detail = format!("member {} ignores the voters {:?}, which can still form a quorum", member + 1, dropped.voters);
            self.violate(crate::Invariant::ConfigurationsOverlap, detail);
        }
    }
}

/// All memberships of a server, the current one first.
pub(super) fn memberships_of(server: &zab::Zab) -> Vec<Configuration> {
    std::iter::once(server.configuration()).chain(server.earlier_lists()).cloned().collect()
}

/// Formats the voters of each membership.
fn describe(memberships: &[Configuration]) -> String {
    let voters =
        |membership: &Configuration| membership.voters.iter().map(|voter| format!("m{voter}")).collect::<Vec<_>>().join(", ");
    let memberships: Vec<String> = memberships.iter().map(voters).collect();
    if memberships.is_empty() { "none".into() } else { memberships.join("; ") }
}

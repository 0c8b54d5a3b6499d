//! Dynamic reconfiguration (`reconfig`), enabled for some seeds. Any server, including the leader, may become a voter, an
//! observer or a non-member.
//!
//! The operator chooses a membership of which a quorum is already following.

use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::rollout::VOTERS_MIN;
use crate::on_zab::{Stack, Zab};
use crate::registers::{Change, Command, RegisterMachine, ServerList};
use crate::world::{SimEvent, World, member_index};
use consensus::{Configuration, Entry, Position};
use replica::Event;
use std::time::Duration;
use zab::{Membership, ReconfigSetup};

/// Number of random memberships tried to find one with a quorum.
const CANDIDATE_COUNT: u32 = 8;

impl<S: Stack> World<Zab<S>> {
    /// The memberships with which a server starts.
    pub(super) fn reconfiguration(&self, member: usize, logged: &[Entry]) -> Option<ReconfigSetup> {
        if !self.plan.config.reconfigures {
            return None;
        }
        let first = || {
            let configuration = self.plan.configuration();
            Membership { version: Position::ZERO, text: S::encode_membership(&configuration), configuration }
        };
        let mut stored = self.links.rollout.members[member].memberships.iter().cloned();
        let present = stored.next().unwrap_or_else(first);
        let mut pending: Vec<Membership> = stored.chain(logged.iter().filter_map(S::read_membership)).collect();
        pending.sort_by_key(|membership| membership.version);
        #[cfg(feature = "mutants")]
        pending.retain(|_| self.plan.mutant != Some(crate::Mutant::ForgetsPendingReconfig));
        Some(ReconfigSetup { read: S::read_membership, present, pending })
    }

    /// Persists the memberships before any effect that depends on them is executed.
    pub(super) fn save_memberships(&mut self, member: usize) {
        let Some(process) = &self.members[member].process else { return };
        let memberships = process.protocol.consensus().core().memberships();
        let stored = &mut self.links.rollout.members[member].memberships;
        if !memberships.clone().eq(stored.iter()) {
            *stored = memberships.cloned().collect();
            self.checker.borrow_mut().on_memberships(member, stored);
        }
    }

    pub(super) fn schedule_reconfiguration(&mut self) {
        if self.plan.config.reconfigures {
            let delay = self.rng.between(Duration::from_millis(50), Duration::from_secs(2));
            self.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::ClientReconfigures));
        }
    }

    pub(super) fn on_reconfiguring_client(&mut self) {
        if self.faults.is_active() {
            self.reconfigure();
            self.schedule_reconfiguration();
        }
    }

    /// Sends a random reconfig request to the leader.
    pub(super) fn reconfigure(&mut self) {
        if let Some(leader) = self.checker.leader() {
            self.reconfigure_at(leader);
        }
    }

    pub(super) fn reconfigure_at(&mut self, leader: usize) {
        let Some(process) = &self.members[leader].process else { return };
        let zab = process.protocol.consensus().core();
        let must_wait = !S::VALIDATES_RECONFIGS && zab.memberships().count() > 1;
        if zab.established().is_none() || must_wait || self.members[leader].paused {
            return;
        }
        let mut synced_voters: Vec<usize> = zab.synced_followers().map(member_index).collect();
        synced_voters.push(leader);
        let has_quorum = |servers: &ServerList| {
            let configuration = servers.configuration();
            configuration.voters.len() >= VOTERS_MIN
                && configuration.is_quorum(|voter| synced_voters.contains(&member_index(voter)))
        };
        let candidates: Vec<ServerList> = (0..CANDIDATE_COUNT).map(|_| self.random_membership()).collect();
        let Some(servers) = candidates.into_iter().find(has_quorum) else { return };
        let configuration = servers.configuration();
        let voters: Vec<String> = configuration.voters.iter().map(|voter| format!("m{voter}")).collect();
        self.fault(Fault::ServerListChange, || format!("reconfig at m{}, new voters: {}", leader + 1, voters.join(", ")));
        let op = self.workload.operator_op_id();
        let token = self.operator_tokens.issue();
        let command = Command { op, key: 0, change: Change::Servers(servers), padding: 0, position: Position::ZERO };
        self.feed(leader, Event::Requests(vec![(token, S::Machine::request(leader, command))]));
    }

    fn random_membership(&mut self) -> ServerList {
        let mut servers = ServerList { voters: 0, observers: 0 };
        for member in 0..self.members.len() {
            match self.rng.below(5) {
                0 => {}
                1 => servers.observers |= 1 << member,
                _ => servers.voters |= 1 << member,
            }
        }
        servers
    }

    /// Checks that, in the calm phase, the whole core has the same active membership and none pending.
    pub(super) fn check_membership_converged(&mut self, core: &[usize]) {
        if !self.plan.config.reconfigures {
            return;
        }
        let known = |&member: &usize| &self.links.rollout.members[member].memberships;
        let Some(expected) = core.first().and_then(|member| known(member).first()).cloned() else { return };
        let differs = |member: &&usize| {
            let machine = self.members[**member].process.as_ref().map(|process| process.replica.machine());
            *known(member) != [expected.clone()] || machine.is_some_and(|machine| !S::has_membership(machine, expected.version))
        };
        if let Some(member) = core.iter().find(differs) {
            let versions: Vec<Position> = known(member).iter().map(|membership| membership.version).collect();
            let detail = format!(
                "membership did not converge: m{} has version {}, but m{} has {versions:?} or an outdated tree",
                core[0] + 1,
                expected.version,
                member + 1
            );
            self.violate(Invariant::Liveness, detail);
        }
    }

    fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.links.rollout.members.iter().flat_map(|known| &known.memberships)
    }

    /// The final membership, as far as it is known.
    pub(super) fn final_membership(&self) -> Configuration {
        let active = self.links.rollout.members.iter().filter_map(|known| known.memberships.first());
        let latest = active.max_by_key(|membership| membership.version).filter(|_| self.plan.config.reconfigures);
        latest.map_or_else(|| self.links.rollout.target.clone(), |membership| membership.configuration.clone())
    }

    /// The final membership and all those used by some server.
    pub(super) fn memberships_in_use(&self) -> Vec<Configuration> {
        if !self.plan.config.reconfigures {
            return self.links.rollout.in_use();
        }
        let stored = self.memberships().map(|membership| membership.configuration.clone());
        std::iter::once(self.final_membership()).chain(stored).collect()
    }

    /// Whether any server has a different or additional membership, or a reconfig may still be queued for its protocol.
    pub(super) fn is_changing_membership(&self) -> bool {
        if !self.plan.config.reconfigures {
            return self.links.rollout.is_changing();
        }
        let last = self.final_membership();
        self.memberships().any(|membership| membership.configuration != last)
            || self.members.iter().filter_map(|member| member.process.as_ref()).any(|process| !process.queues.commands.is_empty())
    }
}

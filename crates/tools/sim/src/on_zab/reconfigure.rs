//! Dynamic reconfiguration (`reconfig`), enabled for some seeds. Any server, including the leader, may become a voter, an
//! observer or a non-member.
//!
//! The operator respects the leader's preconditions: one change at a time, and a quorum of the new membership must already be
//! following.

use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::lists::VOTERS_MIN;
use crate::on_zab::{Stack, Zab};
use crate::registers::{Change, Command, RegisterMachine, ServerList};
use crate::world::{Phase, SimEvent, World, member_index};
use consensus::{Configuration, Position};
use replica::{Event, RequestToken};
use std::time::Duration;
use zab::{Membership, ReconfigSetup};

/// Number of random memberships tried to find one with a quorum.
const DRAWS: u32 = 8;

impl<S: Stack> World<Zab<S>> {
    /// The memberships with which a server starts.
    pub(super) fn reconfiguration(&self, member: usize) -> Option<ReconfigSetup> {
        if !self.plan.config.reconfigures {
            return None;
        }
        let first = || {
            let configuration = self.plan.configuration();
            Membership { version: Position::ZERO, text: S::describe_list(&configuration), configuration }
        };
        let mut kept = self.links.lists.members[member].memberships.iter().cloned();
        Some(ReconfigSetup { read: S::read_membership, present: kept.next().unwrap_or_else(first), pending: kept.collect() })
    }

    /// Persists the memberships before any effect that depends on them is executed.
    pub(super) fn save_memberships(&mut self, member: usize) {
        let Some(process) = &self.members[member].process else { return };
        let memberships = process.protocol.consensus().core().memberships();
        let kept = &mut self.links.lists.members[member].memberships;
        if !memberships.clone().eq(kept.iter()) {
            *kept = memberships.cloned().collect();
            self.checker.borrow_mut().on_memberships(member, kept);
        }
    }

    pub(super) fn schedule_reconfiguration(&mut self) {
        if self.plan.config.reconfigures {
            let after = self.chance.between(Duration::from_millis(50), Duration::from_secs(6));
            self.after(after, SimEvent::Link(LinkOrClientEvent::ClientReconfigures));
        }
    }

    pub(super) fn on_reconfiguring_client(&mut self) {
        if self.phase == Phase::Chaos {
            self.reconfigure();
            self.schedule_reconfiguration();
        }
    }

    /// Sends a random reconfig request to the leader.
    pub(super) fn reconfigure(&mut self) {
        let Some(leader) = self.leader() else { return };
        let Some(process) = &self.members[leader].process else { return };
        let zab = process.protocol.consensus().core();
        if zab.established().is_none() || zab.memberships().count() > 1 || self.members[leader].paused {
            return;
        }
        let mut follows: Vec<usize> =
            zab.learners().filter(|(_, learner)| learner.synced && !learner.observer).map(|(id, _)| member_index(id)).collect();
        follows.push(leader);
        let has_quorum = |list: &ServerList| {
            let configuration = list.configuration();
            configuration.voters.len() >= VOTERS_MIN && configuration.is_quorum(|voter| follows.contains(&member_index(voter)))
        };
        let drawn: Vec<ServerList> = (0..DRAWS).map(|_| self.draw_list()).collect();
        let Some(list) = drawn.into_iter().find(has_quorum) else { return };
        let configuration = list.configuration();
        let voters: Vec<String> = configuration.voters.iter().map(|voter| format!("m{voter}")).collect();
        self.fault(Fault::ServerListChange, || format!("reconfig at m{}, new voters: {}", leader + 1, voters.join(", ")));
        let op = self.workload.number_for_operator();
        let token = RequestToken(self.next_transfer_token);
        self.next_transfer_token -= 1;
        let command = Command { op, key: 0, change: Change::Servers(list), padding: 0, at: Position::ZERO };
        self.feed(leader, Event::Requests(vec![(token, S::Machine::request(leader, command))]));
    }

    fn draw_list(&mut self) -> ServerList {
        let mut list = ServerList { voters: 0, observers: 0 };
        for member in 0..self.members.len() {
            match self.chance.below(5) {
                0 => {}
                1 => list.observers |= 1 << member,
                _ => list.voters |= 1 << member,
            }
        }
        list
    }

    /// Checks that, in the calm phase, the whole core has the same active membership and none pending.
    pub(super) fn check_lists_in_calm(&mut self, core: &[usize]) {
        if !self.plan.config.reconfigures {
            return;
        }
        let known = |&member: &usize| &self.links.lists.members[member].memberships;
        let Some(list) = core.first().and_then(|member| known(member).first()).cloned() else { return };
        let differs = |member: &&usize| {
            let machine = self.members[**member].process.as_ref().map(|process| process.replica.machine());
            *known(member) != [list.clone()] || machine.is_some_and(|machine| !S::knows_list(machine, list.version))
        };
        if let Some(member) = core.iter().find(differs) {
            let goes_by: Vec<Position> = known(member).iter().map(|membership| membership.version).collect();
            let what = format!(
                "membership did not converge: m{} has version {}, but m{} has {goes_by:?} or an outdated tree",
                core[0] + 1,
                list.version,
                member + 1
            );
            self.violate(Invariant::Liveness, what);
        }
    }

    fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.links.lists.members.iter().flat_map(|known| &known.memberships)
    }

    /// The final membership, as far as it is known.
    pub(super) fn final_list(&self) -> Configuration {
        let in_force = self.links.lists.members.iter().filter_map(|known| known.memberships.first());
        let latest = in_force.max_by_key(|membership| membership.version).filter(|_| self.plan.config.reconfigures);
        latest.map_or_else(|| self.links.lists.target.clone(), |membership| membership.configuration.clone())
    }

    /// The final membership and all those used by some server.
    pub(super) fn counted_lists(&self) -> Vec<Configuration> {
        if !self.plan.config.reconfigures {
            return self.links.lists.counted();
        }
        let kept = self.memberships().map(|membership| membership.configuration.clone());
        std::iter::once(self.final_list()).chain(kept).collect()
    }

    /// Whether any server has a different or additional membership.
    pub(super) fn is_changing_list(&self) -> bool {
        if !self.plan.config.reconfigures {
            return self.links.lists.is_changing();
        }
        let last = self.final_list();
        self.memberships().any(|membership| membership.configuration != last)
    }
}

//! Dynamic reconfiguration (`reconfig`), enabled for some seeds. Any server, including the leader,
//! may become a voter, an observer or a non-member.
//!
//! The operator chooses a membership of which a quorum is already following.

use crate::fault::Fault;
use crate::members::Members;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::rollout::{MembershipRollout, VOTERS_MIN};
use crate::on_zab::server_changes::ensemble;
use crate::on_zab::{Stack, Zab};
use crate::plan::Plan;
use crate::registers::{Change, Command, RegisterMachine, ServerList};
use crate::timeline::Timeline;
use crate::world::{SimEvent, World, member_index};
use checker::{Invariant, SharedChecker, ZabRules};
use consensus::{Configuration, Entry, Position, Rng};
use replica::Event;
use std::time::Duration;
use zab::{Membership, ReconfigSetup};
use zookeeper_member::stored_membership::{self, StoredMemberships};
use zookeeper_wire::config::Ensemble;

/// Number of random memberships tried to find one with a quorum.
const CANDIDATE_COUNT: u32 = 8;

pub(super) fn schedule_reconfiguration<S: Stack>(
    plan: &Plan<Zab<S>>,
    rng: &mut Rng,
    time: &mut Timeline<Zab<S>>,
) {
    if plan.config.reconfigures {
        let delay = rng.between(Duration::from_millis(50), Duration::from_secs(2));
        time.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::ClientReconfigures));
    }
}

pub(super) fn on_reconfiguring_client<S: Stack>(world: &mut World<Zab<S>>) {
    if world.faults.is_active() {
        reconfigure(world);
        schedule_reconfiguration(&world.plan, &mut world.rng, &mut world.time);
    }
}

/// Sends a random reconfig request to the leader.
pub(super) fn reconfigure<S: Stack>(world: &mut World<Zab<S>>) {
    if let Some(leader) = world.checker.leader() {
        reconfigure_at(world, leader);
    }
}

pub(super) fn reconfigure_at<S: Stack>(world: &mut World<Zab<S>>, leader: usize) {
    let Some(process) = &world.members[leader].process else { return };
    let zab = process.protocol.consensus().core();
    let must_wait = !S::VALIDATES_RECONFIGS && zab.memberships().count() > 1;
    if zab.established().is_none() || must_wait || world.members[leader].paused {
        return;
    }
    let mut synced_voters: Vec<usize> = zab.synced_followers().map(member_index).collect();
    synced_voters.push(leader);
    let has_quorum = |servers: &ServerList| {
        let configuration = servers.configuration();
        configuration.voters.len() >= VOTERS_MIN
            && configuration.is_quorum(|voter| synced_voters.contains(&member_index(voter)))
    };
    let candidates: Vec<ServerList> =
        (0..CANDIDATE_COUNT).map(|_| random_membership(&world.members, &mut world.rng)).collect();
    let Some(servers) = candidates.into_iter().find(has_quorum) else { return };
    let configuration = servers.configuration();
    let voters: Vec<String> =
        configuration.voters.iter().map(|voter| format!("m{voter}")).collect();
    world.fault(Fault::ServerListChange, || {
        format!("reconfig at m{}, new voters: {}", leader + 1, voters.join(", "))
    });
    let op = world.workload.operator_op_id();
    let token = world.operator_tokens.issue();
    let command = Command {
        op,
        key: 0,
        change: Change::Servers(servers),
        padding: 0,
        position: Position::ZERO,
    };
    world.feed(leader, Event::Requests(vec![(token, S::Machine::request(leader, command))]));
}

fn random_membership<S: Stack>(members: &Members<Zab<S>>, rng: &mut Rng) -> ServerList {
    let mut servers = ServerList { voters: 0, observers: 0 };
    for member in 0..members.len() {
        match rng.below(5) {
            0 => {}
            1 => servers.observers |= 1 << member,
            _ => servers.voters |= 1 << member,
        }
    }
    servers
}

impl MembershipRollout {
    /// The memberships with which a server starts.
    pub(super) fn reconfiguration<S: Stack>(
        &self,
        plan: &Plan<Zab<S>>,
        member: usize,
        logged: &[Entry],
    ) -> Option<ReconfigSetup> {
        if !plan.config.reconfigures {
            return None;
        }
        let first = || {
            let configuration = plan.configuration();
            Membership {
                version: Position::ZERO,
                text: S::encode_membership(&configuration),
                configuration,
            }
        };
        // zoo.cfg is regenerated from a template with the initial membership.
        let stored = &self.members[member].memberships;
        let versioned = |known: &Membership| Ensemble {
            version: known.version.zxid(),
            ..ensemble(&known.configuration)
        };
        let template = ensemble(&plan.configuration());
        let file = StoredMemberships {
            all: stored.iter().map(versioned).collect(),
            has_pending_marks: true,
        };
        let chosen = stored_membership::choose(&template, Vec::new(), &file, &mut Vec::new())
            .expect("the data directory belongs to this ensemble");
        let find = |chosen: Ensemble| {
            stored.iter().find(|known| known.version.zxid() == chosen.version).cloned()
        };
        let present = find(chosen.active).unwrap_or_else(first);
        let stored = chosen.pending.into_iter().filter_map(find);
        let mut pending: Vec<Membership> =
            stored.chain(logged.iter().filter_map(S::read_membership)).collect();
        pending.sort_by_key(|membership| membership.version);
        Some(ReconfigSetup { read: S::read_membership, present, pending })
    }

    /// Persists the memberships before any effect that depends on them is executed.
    pub(super) fn save_memberships<S: Stack>(
        &mut self,
        members: &Members<Zab<S>>,
        checker: &SharedChecker<ZabRules>,
        member: usize,
    ) {
        let Some(process) = &members[member].process else { return };
        let memberships = process.protocol.consensus().core().memberships();
        let stored = &mut self.members[member].memberships;
        if !memberships.clone().eq(stored.iter()) {
            *stored = memberships.cloned().collect();
            checker.borrow_mut().on_memberships(member, stored);
        }
    }

    /// Checks that, in the calm phase, the whole core has the same active membership and none
    /// pending.
    pub(super) fn check_membership_converged<S: Stack>(
        &self,
        members: &Members<Zab<S>>,
        checker: &SharedChecker<ZabRules>,
        plan: &Plan<Zab<S>>,
        core: &[usize],
    ) {
        if !plan.config.reconfigures {
            return;
        }
        let known = |&member: &usize| &self.members[member].memberships;
        let Some(expected) = core.first().and_then(|member| known(member).first()).cloned() else {
            return;
        };
        let differs = |member: &&usize| {
            let machine =
                members[**member].process.as_ref().map(|process| process.replica.machine());
            *known(member) != [expected.clone()]
                || machine.is_some_and(|machine| !S::has_membership(machine, expected.version))
        };
        if let Some(member) = core.iter().find(differs) {
            let versions: Vec<Position> =
                known(member).iter().map(|membership| membership.version).collect();
            let detail = format!(
                "membership did not converge: m{} has version {}, but m{} has {versions:?} or an \
                 outdated tree",
                core[0] + 1,
                expected.version,
                member + 1
            );
            checker.violate(Invariant::Liveness, detail);
        }
    }

    fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.members.iter().flat_map(|known| &known.memberships)
    }

    /// The final membership, as far as it is known.
    pub(super) fn final_membership<S: Stack>(&self, plan: &Plan<Zab<S>>) -> Configuration {
        let active = self.members.iter().filter_map(|known| known.memberships.first());
        let latest =
            active.max_by_key(|membership| membership.version).filter(|_| plan.config.reconfigures);
        latest.map_or_else(|| self.target.clone(), |membership| membership.configuration.clone())
    }

    /// The final membership and all those used by some server.
    pub(super) fn memberships_in_use<S: Stack>(&self, plan: &Plan<Zab<S>>) -> Vec<Configuration> {
        if !plan.config.reconfigures {
            return self.in_use();
        }
        let stored = self.memberships().map(|membership| membership.configuration.clone());
        std::iter::once(self.final_membership(plan)).chain(stored).collect()
    }

    /// A server's active membership and its pending ones, each with its version. `None` during a
    /// rolling restart, whose memberships have no order that a server could know.
    pub(super) fn versioned_memberships(
        &self,
        member: usize,
    ) -> Option<Vec<(Position, Configuration)>> {
        let known = &self.members[member].memberships;
        if known.is_empty() {
            return (!self.is_changing()).then(|| vec![(Position::ZERO, self.target.clone())]);
        }
        Some(
            known
                .iter()
                .map(|membership| (membership.version, membership.configuration.clone()))
                .collect(),
        )
    }
}

//! Static membership changes: the operator edits zoo.cfg and performs a rolling restart.
//!
//! Every server is in every membership, as a voter or an observer. Only voters count toward quorums.

use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::{Stack, Zab};
use crate::topology::shuffle;
use crate::trace::TraceLine;
use crate::world::{Phase, SimEvent, World, id};
use consensus::Configuration;
use std::time::Duration;
use zab::Membership;

/// Minimum number of voters.
pub(super) const VOTERS_MIN: usize = 2;

/// The membership known to each server.
#[derive(Debug)]
pub(crate) struct ServerListRollout {
    /// The membership being rolled out.
    pub(super) target: Configuration,
    pub(super) members: Vec<KnownLists>,
    /// Stack of servers that have yet to be restarted.
    remaining: Vec<usize>,
    /// A server that first starts with the first change, and so knows no older membership.
    absent: Option<usize>,
}

/// The memberships stored in a server's data directory.
#[derive(Clone, Debug)]
pub(super) struct KnownLists {
    current: Configuration,
    earlier: Vec<Configuration>,
    /// Memberships from dynamic reconfiguration: see `reconfigure`.
    pub(super) memberships: Vec<Membership>,
}

impl ServerListRollout {
    pub(super) fn new(members: usize, list: Configuration) -> ServerListRollout {
        let listed = KnownLists { current: list.clone(), earlier: Vec::new(), memberships: Vec::new() };
        ServerListRollout { target: list, members: vec![listed; members], remaining: Vec::new(), absent: None }
    }

    /// The membership with which a server starts, and its earlier ones.
    pub(super) fn of(&self, member: usize) -> (Configuration, Vec<Configuration>) {
        let KnownLists { current, earlier, .. } = self.members[member].clone();
        (current, earlier)
    }

    /// Whether any server lacks the target membership or still retains an earlier one.
    pub(super) fn is_changing(&self) -> bool {
        !self.remaining.is_empty()
            || self.members.iter().any(|listed| listed.current != self.target || !listed.earlier.is_empty())
    }

    /// The target membership and all those still used by some server.
    pub(super) fn counted(&self) -> Vec<Configuration> {
        let kept = self.members.iter().flat_map(|listed| listed.earlier.iter().chain([&listed.current]));
        std::iter::once(&self.target).chain(kept).cloned().collect()
    }

    fn set_target(&mut self, member: usize) -> bool {
        let listed = &mut self.members[member];
        let new = listed.current != self.target;
        if new {
            let before = std::mem::replace(&mut listed.current, self.target.clone());
            if self.absent != Some(member) {
                listed.earlier.insert(0, before);
            }
        }
        new
    }
}

impl<S: Stack> World<Zab<S>> {
    /// For some seeds, delays the first start of one voter.
    pub(super) fn hold_back_server(&mut self) {
        let voters = self.links.lists.target.voters.len();
        if !self.plan.is_enabled(Fault::ServerListChange)
            || self.plan.config.reconfigures
            || voters <= VOTERS_MIN
            || self.chance.one_in(1, 2)
        {
            return;
        }
        let absent = self.chance.below(voters as u64) as usize;
        let mut list = self.links.lists.target.clone();
        list.voters.remove(&id(absent));
        list.learners.insert(id(absent));
        self.members[absent].restart_policy = RestartPolicy::StayDown;
        self.checker.borrow_mut().configurations = vec![list.clone()];
        self.links.lists = ServerListRollout { absent: Some(absent), ..ServerListRollout::new(self.members.len(), list) };
    }

    /// Switches one or two servers between voter and observer.
    pub(super) fn change_lists(&mut self) {
        if !self.links.lists.remaining.is_empty() {
            return;
        }
        let mut list = self.links.lists.target.clone();
        let newcomer = self.links.lists.absent;
        list.voters.extend(newcomer.map(id));
        for _ in newcomer.map_or(0, |_| 1)..=self.chance.below(2) {
            let server = id(self.chance.below(self.members.len() as u64) as usize);
            if !list.voters.remove(&server) {
                list.voters.insert(server);
            }
        }
        list.learners = (0..self.members.len()).map(id).filter(|id| !list.voters.contains(id)).collect();
        if list.voters.len() < VOTERS_MIN || list == self.links.lists.target {
            return;
        }
        let voters: Vec<String> = list.voters.iter().map(|voter| format!("m{voter}")).collect();
        self.fault(Fault::ServerListChange, || format!("new voters: {}", voters.join(", ")));
        self.checker.borrow_mut().configurations.push(list.clone());
        self.links.lists.target = list;
        self.links.lists.remaining = (0..self.members.len()).collect();
        shuffle(&mut self.links.lists.remaining, &mut self.chance);
        if let Some(member) = newcomer {
            self.links.lists.set_target(member);
            self.links.lists.absent = None;
            self.members[member].restart_policy = RestartPolicy::Restart;
            self.after(Duration::from_millis(1), SimEvent::Start { member });
        }
        self.after(Duration::from_millis(1), SimEvent::Link(LinkOrClientEvent::RestartNextServer));
    }

    /// Restarts the next server with the target membership.
    pub(super) fn restart_next_server(&mut self) {
        if self.phase != Phase::Chaos {
            return;
        }
        let Some(member) = self.links.lists.remaining.pop() else { return };
        self.restart_with_target(member);
        let pause = [500, 3_000, 12_000][self.chance.below(3) as usize];
        let pause = self.chance.between(Duration::from_millis(50), Duration::from_millis(pause));
        self.after(pause, SimEvent::Link(LinkOrClientEvent::RestartNextServer));
    }

    /// Restarts all remaining servers with the target membership.
    pub(super) fn finish_lists(&mut self) {
        self.links.lists.remaining.clear();
        for member in 0..self.members.len() {
            self.restart_with_target(member);
        }
    }

    fn restart_with_target(&mut self, member: usize) {
        if self.links.lists.set_target(member) && self.members[member].process.is_some() {
            self.trace.note(self.now, 22, || TraceLine::Fault(format!("m{} is restarted with the new membership", member + 1)));
            self.crash(member, false);
        }
    }

    /// Delivers the memberships carried by a notification from `peer`.
    pub(super) fn hear_list(&mut self, member: usize, peer: usize) {
        let Some(sender) = &self.members[peer].process else { return };
        let lists = of(sender.protocol.consensus().core());
        self.hear_lists(member, peer, &lists);
    }

    pub(super) fn hear_lists(&mut self, member: usize, peer: usize, lists: &[Configuration]) {
        let Some(process) = &mut self.members[member].process else { return };
        process.protocol.consensus_mut().core_mut().hear_lists(id(peer), lists);
    }

    /// Persists the earlier memberships that a server still needs.
    pub(super) fn save_earlier_lists(&mut self, member: usize) {
        let Some(process) = &self.members[member].process else { return };
        let earlier = process.protocol.consensus().core().earlier_lists();
        let kept = &mut self.links.lists.members[member].earlier;
        if kept.as_slice() != earlier {
            *kept = earlier.to_vec();
            let lists = describe(earlier);
            self.trace.note(self.now, 23, || format!("m{} retains earlier memberships: {lists}", member + 1));
        }
    }
}

/// All memberships of a server, the current one first.
pub(super) fn of(server: &zab::Zab) -> Vec<Configuration> {
    std::iter::once(server.configuration()).chain(server.earlier_lists()).cloned().collect()
}

/// Formats the voters of each membership.
fn describe(lists: &[Configuration]) -> String {
    let voters = |list: &Configuration| list.voters.iter().map(|voter| format!("m{voter}")).collect::<Vec<_>>().join(", ");
    let lists: Vec<String> = lists.iter().map(voters).collect();
    if lists.is_empty() { "none".into() } else { lists.join("; ") }
}

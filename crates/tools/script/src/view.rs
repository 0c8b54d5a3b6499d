//! The state of a cluster, for a program that chooses the next command.

use crate::member::Member;
use crate::protocol::Protocol;
use crate::world::World;
use checker::Standing;
use consensus::{Consensus, NodeId, Position, Role};

/// A cluster between two commands.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The members, in the order of their ids.
    pub members: Vec<MemberView>,
    /// The messages in flight, oldest first.
    pub messages: Vec<MessageView>,
    /// The cut links, as (sender, receiver).
    pub cuts: Vec<(NodeId, NodeId)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct MessageView {
    pub from: NodeId,
    pub to: NodeId,
    /// The name by which commands select it.
    pub name: &'static str,
    /// Whether it travels on a connection that neither loses, repeats nor reorders messages.
    pub is_on_connection: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ProcessState {
    Down,
    Paused,
    Running,
}

#[derive(Clone, Debug)]
pub struct MemberView {
    pub id: NodeId,
    pub process: ProcessState,
    /// Whether it imitates Go etcd or Java ZooKeeper.
    pub is_original: bool,
    pub role: Role,
    pub epoch: u64,
    pub committed: Position,
    pub applied: Position,
    /// The position before the first entry of its log.
    pub base: Position,
    pub accepts_proposals: bool,
    /// Whether `suspect` has an effect.
    pub monitors_leader: bool,
    pub is_disk_manual: bool,
    pub has_unsynced_writes: bool,
    pub is_replica_paused: bool,
    pub has_replica_backlog: bool,
    pub pending_writes: usize,
    pub pending_reads: usize,
    pub standing: Standing,
}

impl<P: Protocol> World<P> {
    pub(crate) fn view(&self) -> ClusterView {
        let messages = self.network.in_flight().map(|it| MessageView {
            from: it.from,
            to: it.to,
            name: P::name(&it.message),
            is_on_connection: P::link(&it.message) != P::LINK,
        });
        ClusterView {
            members: self.members.values().map(|member| self.member_view(member)).collect(),
            messages: messages.collect(),
            cuts: self.network.cuts().collect(),
        }
    }

    fn member_view(&self, member: &Member<P>) -> MemberView {
        let core = member.process.as_deref();
        let host = member.host();
        let pending_writes = host.map_or(0, |host| host.calls.pending_writes().count());
        MemberView {
            id: member.id,
            process: match core {
                None => ProcessState::Down,
                Some(_) if member.paused => ProcessState::Paused,
                Some(_) => ProcessState::Running,
            },
            is_original: member.is_original,
            role: member.role,
            epoch: member.epoch,
            committed: member.committed,
            applied: member.machine.applied,
            base: member.disk.written.base,
            accepts_proposals: core.and_then(Consensus::next).is_some(),
            monitors_leader: member.has_detector
                && core.and_then(Consensus::monitored_leader).is_some(),
            is_disk_manual: member.disk.manual,
            has_unsynced_writes: !member.disk.pending.is_empty(),
            is_replica_paused: host.is_some_and(|host| host.is_replica_paused),
            has_replica_backlog: host.is_some_and(|host| !host.events.is_empty()),
            pending_writes,
            pending_reads: host.map_or(0, |host| host.calls.pending().count()) - pending_writes,
            standing: member.standing(&self.configuration),
        }
    }
}

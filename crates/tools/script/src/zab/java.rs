//! Makes a server behave like Java ZooKeeper.

use super::Zab;
use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Imitation};
use crate::world::World;
use consensus::{NodeId, Position, SmallSet};
use zab::{Message, Packet};

#[derive(Clone, Default)]
pub struct Java {
    /// The transaction that this process omits from every DIFF (ZOOKEEPER-4925).
    omitted: Option<Position>,
    /// The learners that are receiving a DIFF.
    diff_receivers: SmallSet<NodeId>,
}

impl Imitation<Message> for Java {
    fn send(&mut self, to: NodeId, message: Message) -> Option<Message> {
        let Message::Packet(packet) = &message else { return Some(message) };
        let position = match packet {
            Packet::Proposal { entry } => Some(entry.position),
            Packet::Commit { position } => Some(*position),
            _ => None,
        };
        match packet {
            Packet::Diff { .. } => _ = self.diff_receivers.insert(to),
            Packet::LeaderInfo { .. } | Packet::NewLeader { .. } => {
                _ = self.diff_receivers.remove(&to)
            }
            _ => {}
        }

        let is_omitted =
            position.is_some() && position == self.omitted && self.diff_receivers.contains(&to);
        (!is_omitted).then_some(message)
    }
}

/// `java 3`: 3 opens its quorum port only while it leads.
pub(super) fn java(world: &mut World<Zab>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.member_mut(id)?.listens_only_as_leader = true;
    for core in world.members.values_mut().filter_map(|member| member.process.as_mut()) {
        core.set_peer_is_java(id, true);
    }
    Ok(())
}

/// `gap 3`: the original 3 omits the transaction before its last committed one from every DIFF,
/// until it restarts.
///
/// Both must be of one epoch. No learner can detect a gap at the end of an epoch.
pub(super) fn gap(world: &mut World<Zab>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let member = world.member_mut(id)?;
    let committed = member.committed;
    let java = member
        .imitation
        .as_mut()
        .ok_or_else(|| BadArgument::boxed(&id.to_string(), "a member of `originals`"))?;
    java.omitted = (committed.index > 1).then(|| committed.before_zxid());
    Ok(())
}

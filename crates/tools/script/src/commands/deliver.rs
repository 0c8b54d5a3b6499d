//! `deliver`, `drop` and `copy [from=1] [to=2] [Name] [count=1]`: deliver, drop or duplicate
//! messages in flight.

use crate::args::Args;
use crate::network::InFlight;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::NodeId;
use std::error::Error;

/// Delivers the selected messages, but not those that they trigger. Messages to a paused member
/// stay queued.
pub(super) fn deliver<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let mut selection = MessageSelection::of(args)?;
    selection.excluded =
        world.members.values().filter(|member| member.paused).map(|member| member.id).collect();
    for envelope in selection.take(world) {
        world.deliver(envelope)?;
    }
    Ok(())
}

/// Drops the selected messages.
pub(super) fn drop<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selection = MessageSelection::of(args)?;
    for envelope in selection.take(world) {
        world.drop_message(envelope)?;
    }
    Ok(())
}

/// Duplicates the selected messages and queues the copies last.
pub(super) fn copy<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selection = MessageSelection::of(args)?;
    let selected = world
        .network
        .in_flight()
        .filter(|envelope| selection.matches::<P>(envelope))
        .take(selection.count);
    for copy in selected.cloned().collect::<Vec<_>>() {
        world.network.send(copy);
    }
    Ok(())
}

/// A selection of the messages in flight.
struct MessageSelection<'a> {
    from: Option<NodeId>,
    to: Option<NodeId>,
    name: Option<&'a str>,
    count: usize,
    /// Recipients whose messages are never selected.
    excluded: Vec<NodeId>,
}

impl<'a> MessageSelection<'a> {
    fn of(args: &mut Args<'a>) -> Result<MessageSelection<'a>, Box<dyn Error>> {
        Ok(MessageSelection {
            from: args.key_node("from")?,
            to: args.key_node("to")?,
            name: args.next_positional(),
            count: args.key_number("count")?.unwrap_or(usize::MAX),
            excluded: Vec::new(),
        })
    }

    fn matches<P: Protocol>(&self, envelope: &InFlight<P>) -> bool {
        self.from.is_none_or(|from| envelope.from == from)
            && self.to.is_none_or(|to| envelope.to == to)
            && self.name.is_none_or(|name| P::name(&envelope.message) == name)
            && !self.excluded.contains(&envelope.to)
    }

    fn take<P: Protocol>(&self, world: &mut World<P>) -> Vec<InFlight<P>> {
        core::iter::from_fn(|| world.network.take(|envelope| self.matches::<P>(envelope)))
            .take(self.count)
            .collect()
    }
}

//! `deliver`, `drop` and `copy [from=1] [to=2] [Name] [count=1]`: deliver, drop or duplicate messages in flight.

use crate::args::Args;
use crate::network::InFlight;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::NodeId;
use std::error::Error;

/// Delivers the selected messages, but not those that they trigger. Messages to a paused member stay queued.
pub(super) fn deliver<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let mut selection = MessageSelection::of(args)?;
    selection.spared = world.members.values().filter(|member| member.paused).map(|member| member.id).collect();
    for flight in selection.take(world) {
        world.deliver(flight)?;
    }
    Ok(())
}

/// Drops the selected messages.
pub(super) fn drop<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selection = MessageSelection::of(args)?;
    for flight in selection.take(world) {
        world.lose(flight)?;
    }
    Ok(())
}

/// Duplicates the selected messages and queues the copies last.
pub(super) fn copy<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selection = MessageSelection::of(args)?;
    let wanted = world.network.flights().filter(|flight| selection.wants::<P>(flight)).take(selection.count);
    for copy in wanted.cloned().collect::<Vec<_>>() {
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
    spared: Vec<NodeId>,
}

impl<'a> MessageSelection<'a> {
    fn of(args: &mut Args<'a>) -> Result<MessageSelection<'a>, Box<dyn Error>> {
        Ok(MessageSelection {
            from: args.key_node("from")?,
            to: args.key_node("to")?,
            name: args.word(),
            count: args.key_number("count")?.unwrap_or(usize::MAX),
            spared: Vec::new(),
        })
    }

    fn wants<P: Protocol>(&self, flight: &InFlight<P>) -> bool {
        self.from.is_none_or(|from| flight.from == from)
            && self.to.is_none_or(|to| flight.to == to)
            && self.name.is_none_or(|name| P::name(&flight.message) == name)
            && !self.spared.contains(&flight.to)
    }

    fn take<P: Protocol>(&self, world: &mut World<P>) -> Vec<InFlight<P>> {
        core::iter::from_fn(|| world.network.take(|flight| self.wants::<P>(flight))).take(self.count).collect()
    }
}

//! `cut`, `heal`, `isolate`, `partition`, `links`: control which links drop all messages. Members
//! are not notified, except that a connection-oriented link is reported as broken when its path
//! heals.

use crate::args::{self, Args};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::NodeId;

/// `cut 1-2` cuts both directions, and `cut from=1 to=2` only one.
pub(super) fn cut<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    if let (Some(from), Some(to)) = (args.key_node("from")?, args.key_node("to")?) {
        cut_one(world, from, to)?;
    }
    while let Some(arg) = args.next_positional() {
        let (a, b) = args::link(arg)?;
        cut_one(world, a, b)?;
        cut_one(world, b, a)?;
    }
    Ok(())
}

/// `heal` restores all links, `heal 1-2` both directions of a link, and `heal from=1 to=2` only
/// one.
pub(super) fn heal<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let mut has_args = false;
    if let (Some(from), Some(to)) = (args.key_node("from")?, args.key_node("to")?) {
        world.heal(from, to)?;
        has_args = true;
    }
    while let Some(arg) = args.next_positional() {
        let (a, b) = args::link(arg)?;
        world.heal(a, b)?;
        world.heal(b, a)?;
        has_args = true;
    }
    if !has_args {
        for (a, b) in pairs(world) {
            world.heal(a, b)?;
        }
    }
    Ok(())
}

/// `isolate 5` partitions a member from all others.
pub(super) fn isolate<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let isolated = args.nodes()?;
    for (a, b) in pairs(world) {
        if isolated.contains(&a) || isolated.contains(&b) {
            cut_one(world, a, b)?;
        }
    }
    Ok(())
}

/// `partition "1 2" "3 4 5"` keeps only the links within each group.
pub(super) fn partition<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let mut sides: Vec<Vec<NodeId>> = Vec::new();
    while let Some(side) = args.next_positional() {
        sides.push(side.split_whitespace().map(args::node).collect::<Result<_, _>>()?);
    }
    for (a, b) in pairs(world) {
        if sides.iter().any(|side| side.contains(&a) && side.contains(&b)) {
            world.heal(a, b)?;
        } else {
            cut_one(world, a, b)?;
        }
    }
    Ok(())
}

/// `links 1-2 2-3` keeps only the listed links.
pub(super) fn links<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let mut allowed = Vec::new();
    while let Some(arg) = args.next_positional() {
        allowed.push(args::link(arg)?);
    }
    for (a, b) in pairs(world) {
        if allowed.contains(&(a, b)) || allowed.contains(&(b, a)) {
            world.heal(a, b)?;
        } else {
            cut_one(world, a, b)?;
        }
    }
    Ok(())
}

fn pairs<P: Protocol>(world: &World<P>) -> Vec<(NodeId, NodeId)> {
    let ids = world.ids();
    ids.iter().flat_map(|&a| ids.iter().map(move |&b| (a, b))).filter(|(a, b)| a != b).collect()
}

pub(super) fn cut_one<P: Protocol>(
    world: &mut World<P>,
    from: NodeId,
    to: NodeId,
) -> CommandResult {
    world.member(from)?;
    world.member(to)?;
    world.network.cut(from, to);
    for envelope in world.network.take_all(|envelope| envelope.from == from && envelope.to == to) {
        world.drop_message(envelope)?;
    }
    Ok(())
}

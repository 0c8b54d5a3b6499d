//! `change 1 "add 4"`, `join 4` and `members [1…]`: membership changes.

use super::cluster::{MEMBERS_MAX, announce, connect, start};
use crate::args::{self, Args, BadArgument};
use crate::member::Member;
use crate::members::ClusterMembership;
use crate::protocol::{CommandResult, Protocol};
use crate::replicated::request;
use crate::world::World;
use bytes::Bytes;
use consensus::Input;

/// Proposes a membership change on a leader.
pub(super) fn change<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let change = args.required("a change such as \"add 4\"")?;
    // Validate the change before proposing it.
    let mut proposed = ClusterMembership::default();
    proposed.change(change)?;
    if proposed
        .new
        .voters
        .iter()
        .chain(&proposed.new.learners)
        .any(|id| !(1..=MEMBERS_MAX).contains(&id.0))
    {
        return Err(BadArgument::boxed(change, "member ids from 1 to 9"));
    }
    world.running(id)?;
    if world.is_replicated() {
        request::member_change(change)
            .ok_or_else(|| BadArgument::boxed(change, "a change of one member"))?;
        return world.call_write(id, change).map(drop);
    }
    world.step(id, Input::Reconfigure { change: Bytes::copy_from_slice(change.as_bytes()) })
}

/// Starts a process that is not yet a member, with an empty disk and the initial membership.
pub(super) fn join<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    if !(1..=MEMBERS_MAX).contains(&id.0) {
        return Err(BadArgument::boxed(&id.to_string(), "a member id from 1 to 9"));
    }
    if world.member(id).is_ok() {
        return Err(BadArgument::boxed(&id.to_string(), "an unused member id"));
    }
    if world.is_replicated() && P::ORDERS_WRITES {
        return Err(BadArgument::boxed("join", "a Zab cluster without replica=on"));
    }
    if world.is_replicated() && id.0 != world.members.len() as u64 + 1 {
        return Err(BadArgument::boxed(&id.to_string(), "the lowest unused member id"));
    }
    world.reports.report(checker::Checker::add_member);
    let timeout = P::election_timeout(&world.settings);
    let timer = args
        .key("timer")
        .map(args::duration)
        .transpose()?
        .unwrap_or(timeout + timeout * id.0 as u32 / 10);
    world.members.insert(id, Member::new(id, world.settings.clone(), world.has_detector, timer));
    start(world, id)?;
    connect(world, id)?;
    announce(world, id)
}

/// Prints each member's view of the membership.
pub(super) fn members<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selected = args.nodes()?;
    let ids = if selected.is_empty() { world.ids() } else { selected };
    for id in ids {
        let member = world.member(id)?;
        let membership = P::describe_membership(&member.extra_state)
            .unwrap_or_else(|| member.machine.members.to_string());
        let line = format!("{id} membership: {membership}");
        world.transcript.emit_untimed(line);
    }
    Ok(())
}

//! `recover 1 2 [others=isolated]`: repairs these members and their links, and checks
//! [liveness](checker::must_recover).

use super::{crash, cut, disk};
use crate::args::{Args, BadArgument};
use crate::display;
use crate::invariant::Violation;
use crate::protocol::{CommandResult, Protocol};
use crate::replicated::CallState;
use crate::world::World;
use checker::Standing;
use consensus::{Consensus, Instant, NodeId};
use replica::RequestToken;
use std::error::Error;

/// Time for the recovery, in election timeouts.
const RECOVERY_TIMEOUTS: u32 = 30;

/// The fault of the members outside the repaired set, in addition to those that they already have.
#[derive(Clone, Copy, PartialEq)]
enum OthersFault {
    Isolated,
    SendOnly,
    ReceiveOnly,
    Paused,
    /// Connected, but their disks complete no write.
    Stalled,
    /// The one with the newest log works, except for its paths that carry the log. The rest are
    /// isolated.
    Blocked,
    /// Each reaches only the first member of the set, unless these two would be a quorum.
    Partial,
}

pub(super) fn recover<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let fault = match args.key("others").unwrap_or("isolated") {
        "isolated" => OthersFault::Isolated,
        "send-only" => OthersFault::SendOnly,
        "receive-only" => OthersFault::ReceiveOnly,
        "paused" => OthersFault::Paused,
        "stalled" => OthersFault::Stalled,
        "blocked" => OthersFault::Blocked,
        "partial" => OthersFault::Partial,
        other => {
            return Err(BadArgument::boxed(
                other,
                "isolated, send-only, receive-only, paused, stalled, blocked or partial",
            ));
        }
    };
    let set = args.nodes()?;
    if !world.is_replicated() {
        return Err(BadArgument::boxed("recover", "a cluster with replica=on"));
    }
    recover_set(world, &set, fault)
}

fn recover_set<P: Protocol>(
    world: &mut World<P>,
    set: &[NodeId],
    fault: OthersFault,
) -> CommandResult {
    break_others(world, set, fault)?;
    repair(world, set)?;
    let partners = quorum_partners(world, set, fault);

    let deadline = world.now + P::election_timeout(&world.settings) * RECOVERY_TIMEOUTS;
    let mut failure = None;
    while world.now < deadline {
        world.stabilize()?;
        if let Some(serving) = serving_members(world, set, fault)? {
            failure = first_failure(world, &serving)?;
            if failure.is_none() {
                world.emit_with(|| format!("{} recovered", display::nodes(serving)));
                return Ok(());
            }
        }
        world.next_step(deadline)?;
    }

    // A membership change that was in flight may have entered a log in the meantime.
    if quorum_partners(world, set, fault) != partners {
        return recover_set(world, set, fault);
    }
    if !checker::must_recover(&standings(world, set)?.iter().collect::<Vec<_>>()) {
        world.emit(format!("{} are not a quorum", display::nodes(set.iter().copied())));
        return Ok(());
    }
    let roles = set.iter().map(|id| format!("{id} {}", world.members[id].describe_role()));
    Err(Violation::NoRecovery { detail: roles.chain(failure).collect::<Vec<_>>().join("; ") }
        .into())
}

fn break_others<P: Protocol>(
    world: &mut World<P>,
    set: &[NodeId],
    fault: OthersFault,
) -> CommandResult {
    let others: Vec<NodeId> = world.ids().into_iter().filter(|id| !set.contains(id)).collect();
    let newest = others.iter().copied().max_by_key(|id| world.members[id].disk.written.last());
    let partners = quorum_partners(world, set, fault);
    let separates_others = matches!(fault, OthersFault::Blocked | OthersFault::Partial);

    for &other in &others {
        for &peer in others.iter().filter(|&&peer| separates_others && peer != other) {
            cut::cut_one(world, other, peer)?;
        }

        let fault = if fault == OthersFault::Blocked && Some(other) != newest {
            OthersFault::Isolated
        } else {
            fault
        };
        if fault == OthersFault::Blocked {
            repair(world, &[other])?;
        }
        let member = world.member_mut(other)?;
        member.paused |= fault == OthersFault::Paused && member.process.is_some();
        member.disk.manual |= fault == OthersFault::Stalled;

        for &id in set {
            let (sends, receives) = match fault {
                OthersFault::Isolated => (false, false),
                OthersFault::SendOnly => (true, false),
                OthersFault::ReceiveOnly => (false, true),
                OthersFault::Paused | OthersFault::Stalled | OthersFault::Blocked => (true, true),
                OthersFault::Partial if set.first() == Some(&id) && !partners.contains(&other) => {
                    (true, true)
                }
                OthersFault::Partial => (false, false),
            };
            set_link(world, other, id, sends)?;
            set_link(world, id, other, receives)?;
            if fault == OthersFault::Blocked {
                world.network.block(other, id);
                world.network.block(id, other);
            }
        }
    }
    Ok(())
}

fn set_link<P: Protocol>(
    world: &mut World<P>,
    from: NodeId,
    to: NodeId,
    is_up: bool,
) -> CommandResult {
    if is_up { world.heal(from, to) } else { cut::cut_one(world, from, to) }
}

/// In a partial partition, the others that are cut off from the set's first member too, because the
/// two could serve alone.
fn quorum_partners<P: Protocol>(
    world: &World<P>,
    set: &[NodeId],
    fault: OthersFault,
) -> Vec<NodeId> {
    let Some(&first) = set.first().filter(|_| fault == OthersFault::Partial) else {
        return Vec::new();
    };
    world
        .ids()
        .into_iter()
        .filter(|other| !set.contains(other) && may_be_quorum(world, [first, *other]))
        .collect()
}

/// Whether two members are a quorum of a membership that any member uses.
fn may_be_quorum<P: Protocol>(world: &World<P>, pair: [NodeId; 2]) -> bool {
    let mut memberships =
        world.members.values().flat_map(|member| member.standing(&world.configuration).memberships);
    memberships.any(|(_, configuration)| configuration.is_quorum(|id| pair.contains(&id)))
}

fn repair<P: Protocol>(world: &mut World<P>, set: &[NodeId]) -> CommandResult {
    for &id in set {
        for &peer in set {
            world.heal(id, peer)?;
        }
    }

    for &id in set {
        let member = world.member_mut(id)?;
        member.paused = false;
        member.disk.manual = false;
        match member.host_mut() {
            Some(host) => host.is_replica_paused = false,
            None => crash::start_again(world, id)?,
        }
        disk::sync_all(world, id, usize::MAX)?;
    }
    world.reconnect()
}

fn standings<P: Protocol>(
    world: &World<P>,
    set: &[NodeId],
) -> Result<Vec<Standing>, Box<dyn Error>> {
    set.iter().map(|&id| Ok(world.member(id)?.standing(&world.configuration))).collect()
}

/// The members of the set that belong to its membership, if they all serve under a leader that they
/// can reach.
fn serving_members<P: Protocol>(
    world: &World<P>,
    set: &[NodeId],
    fault: OthersFault,
) -> Result<Option<Vec<NodeId>>, Box<dyn Error>> {
    let is_serving = |id: &NodeId| {
        let member = &world.members[id];
        let leader = member.role.leader(*id).filter(|leader| {
            set.contains(leader) || matches!(fault, OthersFault::Stalled | OthersFault::Blocked)
        });
        leader.is_some() && member.core().serving()
    };
    if !set.iter().any(is_serving) {
        return Ok(None);
    }

    let standings = standings(world, set)?;
    let current = || standings.iter().filter_map(|standing| standing.memberships.first());
    let Some(newest) = current().map(|(position, _)| *position).max() else { return Ok(None) };

    // The server lists of a rolling restart all have one position. A server that one of them omits
    // need not serve.
    let is_member =
        |id| current().all(|(position, members)| *position < newest || members.contains(id));
    let mut members: Vec<NodeId> = set.iter().copied().filter(|&id| is_member(id)).collect();

    // As in Java, a ZooKeeper server joins a leader only if it sees that leader's quorum, which may
    // now include the others.
    if fault == OthersFault::Partial && P::ORDERS_WRITES {
        members.retain(is_serving);
    }

    // As in Java, a ZooKeeper server finds the leader only through the voters that it knows.
    let knows_a_voter = |standing: &Standing| {
        let mut voters = standing.memberships.iter().flat_map(|(_, membership)| &membership.voters);
        voters.any(|voter| *voter != standing.id && set.contains(voter))
    };
    if P::ORDERS_WRITES {
        members.retain(|id| {
            is_serving(id)
                || standings.iter().any(|standing| standing.id == *id && knows_a_voter(standing))
        });
    }
    Ok((!members.is_empty() && members.iter().all(is_serving)).then_some(members))
}

/// Writes and reads at each member in turn, without retries. Describes the first call that does not
/// succeed in time.
fn first_failure<P: Protocol>(
    world: &mut World<P>,
    members: &[NodeId],
) -> Result<Option<String>, Box<dyn Error>> {
    for &id in members {
        let write = world.call_write(id, "probe")?;
        if !succeeds(world, id, write)? {
            return Ok(Some(format!("writes fail at {id}")));
        }

        let read = world.call_read(id)?;
        if !succeeds(world, id, read)? {
            return Ok(Some(format!("reads fail at {id}")));
        }
    }
    Ok(None)
}

fn succeeds<P: Protocol>(
    world: &mut World<P>,
    id: NodeId,
    call: RequestToken,
) -> Result<bool, Box<dyn Error>> {
    let deadline: Instant = world.now + P::election_timeout(&world.settings);
    while world.host(id)?.calls.state(call) == CallState::Pending && world.next_step(deadline)? {}
    Ok(world.host(id)?.calls.state(call) == CallState::Succeeded)
}

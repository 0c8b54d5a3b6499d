//! Holds the messages of a link whose path is blocked. They arrive with the first retransmission
//! after the repair, unless the link is lost before. Later messages wait behind them.

use crate::network::Network;
use crate::on_raft::links::{Links, RaftWorldEvent, Route};
use crate::on_raft::{Raft, Stack, send};
use crate::plan::Plan;
use crate::timeline::Timeline;
use crate::world::{SimEvent, World};
use consensus::Instant;
use raft::Message;

/// The messages that wait for a retransmission.
#[derive(Clone, Debug)]
pub(super) struct Stall {
    since: Instant,
    /// Each with its sender's incarnation and its route.
    messages: Vec<(u64, Route, Message)>,
}

pub(super) fn hold_message<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    from_incarnation: u64,
    route: Route,
    message: Message,
) {
    let stall = world
        .links
        .end_mut(from, to)
        .stall
        .get_or_insert(Stall { since: world.time.now(), messages: Vec::new() });
    stall.messages.push((from_incarnation, route, message));
    if stall.messages.len() == 1 {
        let now = world.time.now();
        schedule_retransmission(&world.network, &mut world.time, from, to, now);
    }
}

pub(super) fn on_retransmission<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    since: Instant,
) {
    let stall = &mut world.links.end_mut(from, to).stall;
    if stall.as_ref().is_none_or(|stall| stall.since != since)
        || world.members[to].process.is_none()
    {
        return;
    }
    if !world.network.carries_data(from, to) {
        return schedule_retransmission(&world.network, &mut world.time, from, to, since);
    }
    for (from_incarnation, route, message) in
        stall.take().into_iter().flat_map(|stall| stall.messages)
    {
        send::on_deliver(world, from, to, from_incarnation, route, message);
    }
}

fn schedule_retransmission<S: Stack>(
    network: &Network,
    time: &mut Timeline<Raft<S>>,
    from: usize,
    to: usize,
    since: Instant,
) {
    let timeout = network.retransmission_timeout(from, to, time.now().since(since));
    time.schedule_after(
        timeout,
        SimEvent::Link(RaftWorldEvent::Retransmission { from, to, since }),
    );
}

impl Links {
    pub(super) fn is_stalled<S: Stack>(
        &self,
        network: &Network,
        plan: &Plan<Raft<S>>,
        from: usize,
        to: usize,
    ) -> bool {
        let end = self.end(from, to);
        plan.hosts.stalls_connections
            && end.link.is_up()
            && (end.stall.is_some() || !network.carries_data(from, to))
    }
}

//! Connection-oriented links that a protocol opens and closes explicitly, such as ZooKeeper's
//! leader-learner connection.

use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, LinkKind, LinkLoss, NodeId, SmallMap};
use std::collections::VecDeque;

/// The open links, keyed by the member that opened each and its peer.
#[derive(Clone, Default)]
pub(crate) struct Links(SmallMap<(NodeId, NodeId), OpenLink>);

#[derive(Clone)]
struct OpenLink {
    link: LinkKind,
    /// Whether the peer has accepted the connection, which happens on the first message.
    accepted: bool,
}

impl<P: Protocol> World<P> {
    pub(crate) fn is_link_open(&self, from: NodeId, to: NodeId, link: LinkKind) -> bool {
        let is_open = |one, other| {
            self.links.0.get(&(one, other)).is_some_and(|connection| connection.link == link)
        };
        link == P::LINK || is_open(from, to) || is_open(to, from)
    }

    pub(crate) fn has_opened_link(&self, id: NodeId, peer: NodeId) -> bool {
        self.links.0.contains_key(&(id, peer))
    }

    /// Handles a request from member `id` to connect to `peer`.
    pub(crate) fn open_link(
        &mut self,
        id: NodeId,
        peer: NodeId,
        link: LinkKind,
        inputs: &mut VecDeque<Input<P::Message>>,
    ) -> CommandResult {
        if self.member(peer)?.port_failure == Some(LinkLoss::Lost) {
            return Ok(());
        }
        let listening = self.member(peer)?.is_listening();
        let reachable = self.network.can_reach(id, peer)
            && self.network.can_reach(peer, id)
            && !self.network.is_blocked(id, peer);
        if !(listening && reachable) {
            let loss = if reachable { LinkLoss::Refused } else { LinkLoss::Lost };
            self.emit(format!(
                "{id} cannot connect to {peer}: {}",
                if reachable { "connection refused" } else { "unreachable" }
            ));
            inputs.push_back(Input::Disconnected { peer, link, cause: loss });
            return Ok(());
        }
        self.emit_with(|| format!("{id} connects to {peer}"));
        self.links.0.insert((id, peer), OpenLink { link, accepted: false });
        let incarnation = self.member(peer)?.incarnation;
        inputs.push_back(Input::Connected { peer, link, incarnation });
        Ok(())
    }

    /// Notifies the accepting side of a connection when its first message arrives.
    pub(crate) fn accept_link(
        &mut self,
        id: NodeId,
        opener: NodeId,
        link: LinkKind,
    ) -> CommandResult {
        let incarnation = self.member(opener)?.incarnation;
        match self.links.0.get_mut(&(opener, id)) {
            Some(connection) if connection.link == link && !connection.accepted => {
                connection.accepted = true
            }
            _ => return Ok(()),
        }
        self.step(id, Input::Connected { peer: opener, link, incarnation })
    }

    /// Closes a connection, drops its in-flight messages and notifies the peer.
    pub(crate) fn close_link(&mut self, id: NodeId, peer: NodeId, link: LinkKind) -> CommandResult {
        let Some(accepted) = self.remove_link(id, peer)? else { return Ok(()) };
        self.emit(format!("{id} closes its connection to {peer}"));
        // A paused peer without a replica is not notified. It detects the loss through a timeout.
        if accepted
            && self.member(peer)?.accepts_input()
            && self.network.can_reach(id, peer)
            && !self.network.is_blocked(id, peer)
        {
            self.step(peer, Input::Disconnected { peer: id, link, cause: LinkLoss::Lost })?;
        }
        Ok(())
    }

    /// Removes the connection to a dead peer, and returns its kind if member `id` knew of it.
    pub(crate) fn forget_link(&mut self, id: NodeId, dead_peer: NodeId) -> Option<LinkKind> {
        let connection = self.links.0.remove(&(id, dead_peer)).or_else(|| {
            self.links.0.remove(&(dead_peer, id)).filter(|connection| connection.accepted)
        });
        connection.map(|connection| connection.link)
    }

    /// Breaks all connections of a member whose process restarted.
    pub(crate) fn break_links(&mut self, id: NodeId) -> CommandResult {
        for peer in self.ids() {
            self.break_link(id, peer)?;
        }
        Ok(())
    }

    /// Restores delivery from `from` to `to`. A connection that was open during the cut has lost
    /// messages, so it breaks.
    pub(crate) fn heal(&mut self, from: NodeId, to: NodeId) -> CommandResult {
        let was_cut = !self.network.can_reach(from, to) || self.network.is_blocked(from, to);
        self.network.heal(from, to);
        if was_cut { self.break_link(from, to) } else { Ok(()) }
    }

    pub(crate) fn break_link(&mut self, one: NodeId, other: NodeId) -> CommandResult {
        let Some(link) = self.established(one, other) else { return Ok(()) };
        let opened_by_one = self.links.0.contains_key(&(one, other));
        let Some(accepted) = self.remove_link(one, other)? else { return Ok(()) };
        self.emit(format!("connection between {one} and {other} is lost"));
        for (id, peer, opener) in [(one, other, opened_by_one), (other, one, !opened_by_one)] {
            if (accepted || opener) && self.member(id)?.accepts_input() {
                self.step(id, Input::Disconnected { peer, link, cause: LinkLoss::Lost })?;
            }
        }
        Ok(())
    }

    fn established(&self, one: NodeId, other: NodeId) -> Option<LinkKind> {
        self.links
            .0
            .get(&(one, other))
            .or_else(|| self.links.0.get(&(other, one)))
            .map(|established| established.link)
    }

    /// Removes a connection and drops its in-flight messages. Returns `Some(true)` if it had been
    /// accepted.
    fn remove_link(
        &mut self,
        one: NodeId,
        other: NodeId,
    ) -> Result<Option<bool>, Box<dyn std::error::Error>> {
        let connection =
            self.links.0.remove(&(one, other)).or_else(|| self.links.0.remove(&(other, one)));
        let Some(connection) = connection else { return Ok(None) };
        let between = |from, to| (from, to) == (one, other) || (from, to) == (other, one);
        for envelope in self.network.take_all(|envelope| {
            between(envelope.from, envelope.to) && P::link(&envelope.message) == connection.link
        }) {
            self.drop_message(envelope)?;
        }
        Ok(Some(connection.accepted))
    }
}

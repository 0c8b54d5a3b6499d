//! Connection-oriented links that a protocol opens and closes explicitly, such as ZooKeeper's leader-learner connection.

use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, LinkKind, LinkLoss, NodeId, SmallMap};
use std::collections::VecDeque;

/// The open links, keyed by the member that opened each and its peer.
#[derive(Default)]
pub(crate) struct Links(SmallMap<(NodeId, NodeId), OpenLink>);

struct OpenLink {
    link: LinkKind,
    /// Whether the peer has accepted the connection, which happens on the first message.
    met: bool,
}

impl<P: Protocol> World<P> {
    pub(crate) fn link_stands(&self, from: NodeId, to: NodeId, link: LinkKind) -> bool {
        let stands = |one, other| self.links.0.get(&(one, other)).is_some_and(|standing| standing.link == link);
        link == P::LINK || stands(from, to) || stands(to, from)
    }

    /// Handles a request from member `id` to connect to `peer`.
    pub(crate) fn open_link(
        &mut self,
        id: NodeId,
        peer: NodeId,
        link: LinkKind,
        inputs: &mut VecDeque<Input<P::Message>>,
    ) -> CommandResult {
        let alive = self.member(peer)?.core.is_some();
        let reaches = self.network.carries(id, peer) && self.network.carries(peer, id);
        if !(alive && reaches) {
            let how = if reaches { LinkLoss::Refused } else { LinkLoss::Lost };
            self.say(format!("{id} cannot connect to {peer}: {}", if reaches { "connection refused" } else { "unreachable" }));
            inputs.push_back(Input::Disconnected { peer, link, how });
            return Ok(());
        }
        self.say(format!("{id} connects to {peer}"));
        self.links.0.insert((id, peer), OpenLink { link, met: false });
        let incarnation = self.member(peer)?.incarnation;
        inputs.push_back(Input::Connected { peer, link, incarnation });
        Ok(())
    }

    /// Notifies the accepting side of a connection when its first message arrives.
    pub(crate) fn meet(&mut self, id: NodeId, opener: NodeId, link: LinkKind) -> CommandResult {
        let incarnation = self.member(opener)?.incarnation;
        match self.links.0.get_mut(&(opener, id)) {
            Some(standing) if standing.link == link && !standing.met => standing.met = true,
            _ => return Ok(()),
        }
        self.step(id, Input::Connected { peer: opener, link, incarnation })
    }

    /// Closes a connection, drops its in-flight messages and notifies the peer.
    pub(crate) fn close_link(&mut self, id: NodeId, peer: NodeId, link: LinkKind) -> CommandResult {
        let Some(knows) = self.remove_link(id, peer)? else { return Ok(()) };
        self.say(format!("{id} closes its connection to {peer}"));
        // A paused peer is not notified. It detects the loss through a timeout.
        if knows && self.member(peer)?.runs() && self.network.carries(id, peer) {
            self.step(peer, Input::Disconnected { peer: id, link, how: LinkLoss::Lost })?;
        }
        Ok(())
    }

    /// Removes the connection to a dead peer, and returns its kind if member `id` knew of it.
    pub(crate) fn forget_link(&mut self, id: NodeId, gone: NodeId) -> Option<LinkKind> {
        let standing =
            self.links.0.remove(&(id, gone)).or_else(|| self.links.0.remove(&(gone, id)).filter(|standing| standing.met));
        standing.map(|standing| standing.link)
    }

    /// Breaks all connections of a member whose process restarted.
    pub(crate) fn break_links(&mut self, id: NodeId) -> CommandResult {
        for peer in self.ids() {
            self.break_link(id, peer)?;
        }
        Ok(())
    }

    /// Restores delivery from `from` to `to`. A connection that was open during the cut has lost messages, so it breaks.
    pub(crate) fn heal(&mut self, from: NodeId, to: NodeId) -> CommandResult {
        let was_cut = !self.network.carries(from, to);
        self.network.heal(from, to);
        if was_cut { self.break_link(from, to) } else { Ok(()) }
    }

    fn break_link(&mut self, one: NodeId, other: NodeId) -> CommandResult {
        let Some(link) = self.standing(one, other) else { return Ok(()) };
        let opened_by_one = self.links.0.contains_key(&(one, other));
        let Some(met) = self.remove_link(one, other)? else { return Ok(()) };
        self.say(format!("connection between {one} and {other} is lost"));
        for (id, peer, opener) in [(one, other, opened_by_one), (other, one, !opened_by_one)] {
            if (met || opener) && self.member(id)?.runs() {
                self.step(id, Input::Disconnected { peer, link, how: LinkLoss::Lost })?;
            }
        }
        Ok(())
    }

    fn standing(&self, one: NodeId, other: NodeId) -> Option<LinkKind> {
        self.links.0.get(&(one, other)).or_else(|| self.links.0.get(&(other, one))).map(|standing| standing.link)
    }

    /// Removes a connection and drops its in-flight messages. Returns `Some(true)` if it had been accepted.
    fn remove_link(&mut self, one: NodeId, other: NodeId) -> Result<Option<bool>, Box<dyn std::error::Error>> {
        let standing = self.links.0.remove(&(one, other)).or_else(|| self.links.0.remove(&(other, one)));
        let Some(standing) = standing else { return Ok(None) };
        let between = |from, to| (from, to) == (one, other) || (from, to) == (other, one);
        for flight in self.network.take_all(|flight| between(flight.from, flight.to) && P::link(&flight.message) == standing.link)
        {
            self.lose(flight)?;
        }
        Ok(Some(standing.met))
    }
}

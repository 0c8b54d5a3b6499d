//! Simulated FIFO connections.

use super::{Item, Simulation};
use consensus::{Input, LinkKind, LinkLoss, NodeId};
use std::collections::VecDeque;
use zab::{Message, Packet};

impl Simulation {
    /// Closes a connection and notifies `survivor`.
    pub fn close(&mut self, learner: NodeId, leader: NodeId, survivor: NodeId) {
        let Some(mut conn) = self.conns.remove(&(learner, leader)) else { return };
        let queue = if survivor == leader { &mut conn.to_leader } else { &mut conn.to_learner };
        // A random prefix of the in-flight packets is delivered.
        let kept = self.rng.below(queue.len() as u64 + 1) as usize;
        let items: Vec<Item> = queue.drain(..kept).collect();
        if survivor == leader && !conn.accepted && items.is_empty() {
            return;
        }
        let peer = if survivor == leader { learner } else { leader };
        if survivor == leader && !conn.accepted {
            self.step(survivor, Input::Connected { peer, link: LinkKind::Quorum, incarnation: 0 });
        }
        for item in items {
            self.deliver_item(peer, survivor, item);
        }
        let cause = if self.nodes.contains_key(&peer) { LinkLoss::Lost } else { LinkLoss::Refused };
        self.step(survivor, Input::Disconnected { peer, link: LinkKind::Quorum, cause });
    }

    /// The key of the connection between `from` and `to`.
    pub fn conn_of(&self, from: NodeId, to: NodeId) -> Option<(NodeId, NodeId)> {
        [(from, to), (to, from)].into_iter().find(|pair| self.conns.contains_key(pair))
    }

    pub fn enqueue(&mut self, from: NodeId, to: NodeId, item: Item) {
        let Some(pair) = self.conn_of(from, to) else { return };
        let conn = self.conns.get_mut(&pair).expect("connection exists");
        if pair.0 == from {
            conn.to_leader.push_back(item)
        } else {
            conn.to_learner.push_back(item)
        }
    }

    /// Drops a connection and its in-flight packets.
    pub fn drop_conn(&mut self, learner: NodeId, leader: NodeId) {
        if let Some(conn) = self.conns.remove(&(learner, leader)) {
            // Notify each side that has seen the connection.
            for (side, connected) in [(leader, conn.accepted), (learner, true)] {
                let peer = if side == leader { learner } else { leader };
                if connected && let Some(node) = self.nodes.get_mut(&side) {
                    node.pending_inputs.push_back(Input::Disconnected {
                        peer,
                        link: LinkKind::Quorum,
                        cause: LinkLoss::Lost,
                    });
                }
            }
        }
    }

    /// Drops the connections between two servers, in both directions.
    pub fn break_links(&mut self, a: NodeId, b: NodeId) {
        self.drop_conn(a, b);
        self.drop_conn(b, a);
    }

    pub fn deliver_item(&mut self, from: NodeId, to: NodeId, item: Item) {
        match item {
            Item::Packet(packet) => {
                self.step(to, Input::Receive { from, message: Message::Packet(packet) })
            }
            Item::Snapshot(position, state) => {
                self.node(to).received_snapshot = Some((position, state));
                let message = Message::Packet(Packet::Snapshot { position });
                self.step(to, Input::SnapshotArrived { from, message });
            }
        }
    }

    /// Delivers one packet over one link.
    pub fn deliver(&mut self, learner: NodeId, leader: NodeId, to_leader: bool) -> bool {
        // Packets must not overtake pending connect or disconnect events for this link.
        let (from, to) = if to_leader { (learner, leader) } else { (leader, learner) };
        let is_link_event = |input: &Input<Message>| match input {
            Input::Connected { peer, link: LinkKind::Quorum, .. }
            | Input::Disconnected { peer, link: LinkKind::Quorum, .. } => *peer == from,
            _ => false,
        };
        if !self.nodes.contains_key(&to) || self.nodes[&to].pending_inputs.iter().any(is_link_event)
        {
            return false;
        }
        let Some(conn) = self.conns.get_mut(&(learner, leader)) else { return false };
        let queue = if to_leader { &mut conn.to_leader } else { &mut conn.to_learner };
        let Some(item) = queue.pop_front() else { return false };
        if to_leader && !conn.accepted {
            conn.accepted = true;
            self.step(to, Input::Connected { peer: from, link: LinkKind::Quorum, incarnation: 0 });
        }
        self.deliver_item(from, to, item);
        true
    }

    pub fn deliver_election(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(message) = self.elections.get_mut(&(from, to)).and_then(VecDeque::pop_front)
        else {
            return false;
        };
        self.step(to, Input::Receive { from, message });
        true
    }
}

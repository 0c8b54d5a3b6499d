//! Forwards client writes to the leader (thesis §6.2).
//!
//! etcd's MsgProp has no term, so a delayed one can be appended by any later leader. A *bound* proposal carries the sender's
//! term, and only that term's leader accepts it. Once the sender has applied an entry of a later term, it therefore knows the
//! final outcome of the proposal, and can safely submit a lost one again.

use crate::{Body, Message, Raft};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, EntryKind, NodeId, Output, SideMessage};
use core::mem;

impl Raft {
    /// Declares whether a peer understands a [`Body::Propose`] with a term. Writes for such a leader are bound to its term. The
    /// driver of every such peer must discard forwarded writes that it has not proposed when its leadership ends.
    pub fn set_accepts_bound_proposals(&mut self, peer: NodeId, accepts: bool) {
        if accepts {
            self.binding_peers.insert(peer);
        } else {
            self.binding_peers.remove(&peer);
        }
    }

    pub(crate) fn binds_proposals_to(&self, peer: NodeId) -> bool {
        self.leader() == Some(peer) && self.binding_peers.contains(&peer)
    }

    /// Passes forwarded proposals to the replica, which prepares and proposes them. Those without a term may also have been
    /// returned by a former leader.
    pub(crate) fn on_forwarded(&mut self, from: NodeId, term: u64, proposals: Vec<(EntryKind, Bytes)>) {
        if term == 0 || term == self.term && self.role.leading().is_some() {
            self.out.push(Output::Told { from, note: SideMessage::Request(proposals) });
        }
    }

    /// Sends client writes, batched up to the message size limit. They do not depend on persistent state.
    pub(crate) fn on_tell(&mut self, to: NodeId, note: SideMessage) {
        let SideMessage::Request(requests) = note else { return self.drop_request(Dropped::Note, DropReason::Unsupported) };
        if to == self.id() {
            return self.drop_request(Dropped::Note, DropReason::BadTarget);
        }
        let term = if self.binds_proposals_to(to) { self.term } else { 0 };
        let mut proposals = Vec::new();
        let mut bytes = 0;
        for (kind, data) in requests {
            if !proposals.is_empty() && bytes + data.len() > self.config.message_bytes_max {
                self.outbox.push((to, Message { term, body: Body::Propose { proposals: mem::take(&mut proposals) } }));
                bytes = 0;
            }
            bytes += data.len();
            proposals.push((kind, data));
        }
        if !proposals.is_empty() {
            self.outbox.push((to, Message { term, body: Body::Propose { proposals } }));
        }
    }
}

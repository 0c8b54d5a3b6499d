//! Forwards client writes to the leader (thesis §6.2).
//!
//! etcd's MsgProp has no term, so a delayed one can be appended by any later leader. A *bound*
//! proposal carries the sender's term, and only that term's leader accepts it. Once the sender has
//! applied an entry of a later term, it therefore knows the final outcome of the proposal, and can
//! safely submit a lost one again.

use crate::Body;
use crate::context::Context;
use crate::role::Role;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, EntryKind, NodeId, Output, SideMessage, SmallSet};
use core::mem;

/// Sends client writes to peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forwarder {
    /// See [`Raft::set_accepts_bound_proposals`](crate::Raft::set_accepts_bound_proposals).
    binding_peers: SmallSet<NodeId>,
}

impl Forwarder {
    pub(crate) fn set_accepts_bound(&mut self, peer: NodeId, accepts: bool) {
        if accepts {
            self.binding_peers.insert(peer);
        } else {
            self.binding_peers.remove(&peer);
        }
    }

    pub(crate) fn accepts_bound(&self, peer: NodeId) -> bool {
        self.binding_peers.contains(&peer)
    }

    /// Sends client writes, batched up to the message size limit. They do not depend on persistent
    /// state.
    pub(crate) fn forward(&self, ctx: &mut Context, role: &Role, to: NodeId, note: SideMessage) {
        let SideMessage::Request(requests) = note else {
            return ctx.drop_request(Dropped::Note, DropReason::Unsupported);
        };
        if to == ctx.id() {
            return ctx.drop_request(Dropped::Note, DropReason::BadTarget);
        }

        let is_bound = role.leader(ctx) == Some(to) && self.accepts_bound(to);
        let term = if is_bound { ctx.term() } else { 0 };

        let mut proposals = Vec::new();
        let mut bytes = 0;
        for (kind, data) in requests {
            if !proposals.is_empty() && bytes + data.len() > ctx.config().message_bytes_max {
                ctx.send_immediately(
                    term,
                    to,
                    Body::Propose { proposals: mem::take(&mut proposals) },
                );
                bytes = 0;
            }
            bytes += data.len();
            proposals.push((kind, data));
        }
        if !proposals.is_empty() {
            ctx.send_immediately(term, to, Body::Propose { proposals });
        }
    }
}

/// Passes forwarded proposals to the replica, which prepares and proposes them. Those without a
/// term may also have been returned by a former leader.
pub(crate) fn on_forwarded(
    ctx: &mut Context,
    role: &Role,
    from: NodeId,
    term: u64,
    proposals: Vec<(EntryKind, Bytes)>,
) {
    if term == 0 || term == ctx.term() && role.is_leader() {
        ctx.emit(Output::SideMessageReceived { from, note: SideMessage::Request(proposals) });
    }
}

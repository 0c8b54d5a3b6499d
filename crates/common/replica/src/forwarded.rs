//! Admits the writes that other members forward, and returns those that this member will never
//! propose.

use crate::context::Context;
use crate::{Codec, Effect, EncodedRequest, ProtocolCommand, RequestId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{EntryKind, NodeId, Role, SmallSet};

/// Maximum number of requests returned to their forwarders per epoch. Members learn of a new leader
/// long before it is reached.
const RETURNED_REQUESTS_MAX: usize = 100_000;

/// Minimum number of ids that [`RecentIds`] remembers.
const RECENT_IDS_MIN: usize = 1 << 15;

/// The record of the writes that other members have forwarded to this one.
#[derive(Clone, Default)]
pub(crate) struct ForwardedWrites {
    /// Writes that were forwarded to this leader in the current epoch.
    received: RecentIds,
    /// Requests that this member returned in the current epoch. Go members resend them while they
    /// still consider it the leader.
    returned: BTreeSet<RequestId>,
    /// Peers whose forwarded writes are dropped until they reconnect.
    closing_links: SmallSet<NodeId>,
}

impl ForwardedWrites {
    pub(crate) fn on_new_epoch(&mut self) {
        self.received = RecentIds::default();
        self.returned.clear();
    }

    pub(crate) fn on_reconnected(&mut self, peer: NodeId) {
        self.closing_links.remove(&peer);
    }

    /// Whether a write that `peer` has forwarded may join a queue of `queued_bytes`. Otherwise it
    /// is dropped.
    pub(crate) fn admit<T, E>(
        &mut self,
        ctx: &Context,
        peer: NodeId,
        id: RequestId,
        queued_bytes: usize,
        effects: &mut Vec<Effect<T, E>>,
    ) -> bool {
        if queued_bytes > ctx.options.forwarded_bytes_max(ctx.configuration.voters.len()) {
            self.on_dropped(ctx, peer, "the queue of forwarded writes is full", effects);
            return false;
        }
        if self.closing_links.contains(&peer) {
            return false;
        }

        // ZooKeeper's ids can recur, and its connections cannot repeat a request.
        let may_be_duplicate = ctx.role == Role::Leader && !ctx.is_ordered();
        !may_be_duplicate || self.received.insert(id)
    }

    /// Handles a dropped write from `peer`. If order matters, closes the link and drops its later
    /// writes. Otherwise the request times out on the peer.
    pub(crate) fn on_dropped<T, E>(
        &mut self,
        ctx: &Context,
        peer: NodeId,
        reason: &'static str,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        if ctx.is_ordered() && self.closing_links.insert(peer) {
            effects.push(Effect::Command(ProtocolCommand::CloseLink {
                leadership: ctx.leadership,
                peer,
                reason,
            }));
        }
    }

    /// Returns unproposed requests to the members that forwarded them, which can retry with the
    /// next leader.
    pub(crate) fn send_back<T, E>(
        &mut self,
        ctx: &Context,
        codec: &impl Codec,
        requests: Vec<EncodedRequest>,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        let mut by_member: BTreeMap<NodeId, Vec<(EntryKind, Bytes)>> = BTreeMap::new();
        for EncodedRequest { id, from, kind, encoded, .. } in requests {
            // The forwarder must be able to recognize its own request by the id.
            let can_return = codec.is_local_id(id).is_some() && ctx.connected_peers.contains(&from);
            if can_return && self.returned.len() < RETURNED_REQUESTS_MAX && self.returned.insert(id)
            {
                by_member.entry(from).or_default().push((kind, encoded));
            }
        }

        for (to, requests) in by_member {
            effects.push(Effect::Command(ProtocolCommand::ReturnToForwarder { to, requests }));
        }
    }
}

/// The ids of the latest writes that were forwarded to this leader.
#[derive(Clone, Default)]
struct RecentIds {
    newer: BTreeSet<RequestId>,
    older: BTreeSet<RequestId>,
}

impl RecentIds {
    /// Returns whether `id` is new.
    fn insert(&mut self, id: RequestId) -> bool {
        if self.newer.len() >= RECENT_IDS_MIN {
            self.older = core::mem::take(&mut self.newer);
        }
        !self.older.contains(&id) && self.newer.insert(id)
    }
}

//! The quorum links on which peers connect to this server, beyond the lifetime of one role.

use crate::outputs::Outputs;
use crate::sync::SyncTransfers;
use crate::{Config, Decision, DropLearnerReason, Packet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, NodeId, SmallMap};

/// The state of incoming quorum links that survives a role change.
#[derive(Clone, Default, Debug)]
pub(crate) struct LearnerLinks {
    /// Learners that connected before the leader was known.
    early: SmallMap<NodeId, EarlyLearner>,
    /// Counter for connection ids, which keep a stale response from reaching a new connection.
    connections: u64,
    pub(crate) transfers: SyncTransfers,
    /// The request that gives an epoch its first transaction; see `empty_epoch`.
    pub(crate) empty_write: Option<Bytes>,
}

#[derive(Clone, Debug)]
struct EarlyLearner {
    since: Instant,
    /// The learner's first packet.
    info: Option<Packet>,
}

impl LearnerLinks {
    pub(crate) fn next_connection_id(&mut self) -> u64 {
        self.connections += 1;
        self.connections
    }

    pub(crate) fn add_early(&mut self, now: Instant, peer: NodeId) {
        self.early.insert(peer, EarlyLearner { since: now, info: None });
    }

    /// Keeps a learner's first packet until this server leads.
    pub(crate) fn defer_info(&mut self, now: Instant, peer: NodeId, info: Packet) {
        self.early.get_or_insert_with(peer, || EarlyLearner { since: now, info: None }).info =
            Some(info);
    }

    pub(crate) fn deferred_infos(&self) -> Vec<(NodeId, Packet)> {
        self.early.iter().filter_map(|(&peer, early)| Some((peer, early.info.clone()?))).collect()
    }

    pub(crate) fn remove_early(&mut self, peer: NodeId) {
        self.early.remove(&peer);
    }

    pub(crate) fn take_early(&mut self) -> impl Iterator<Item = NodeId> + use<> {
        core::mem::take(&mut self.early).into_keys()
    }

    pub(crate) fn deadline(&self, config: &Config) -> Instant {
        self.early
            .values()
            .map(|early| early.since + config.connect_timeout())
            .min()
            .unwrap_or(Instant::NEVER)
    }

    /// Disconnects early learners that have waited for as long as a Java learner retries its
    /// connection.
    pub(crate) fn expire_early_learners(
        &mut self,
        config: &Config,
        out: &mut Outputs,
        now: Instant,
    ) {
        let waited = config.connect_timeout();
        let expired = self.early.iter().filter(|(_, early)| now.since(early.since) >= waited);
        for peer in expired.map(|(&peer, _)| peer).collect::<Vec<_>>() {
            self.reject_learner(out, peer, DropLearnerReason::NotElected { waited });
        }
    }

    /// Disconnects a peer that treats this server as its leader.
    pub(crate) fn reject_learner(
        &mut self,
        out: &mut Outputs,
        peer: NodeId,
        reason: DropLearnerReason,
    ) {
        self.early.remove(&peer);
        out.explain(Decision::LearnerDropped { learner: peer, because: reason });
        out.disconnect(peer);
    }
}

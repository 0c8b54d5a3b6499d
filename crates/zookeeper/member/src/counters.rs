//! Counters over all connections, under ZooKeeper's names.

use crate::{AvgMinMax, Distribution, PacketSizes};

/// Counters since startup or `srst`.
#[derive(Clone, Debug, Default)]
pub struct MntrCounters {
    /// Bytes that clients sent.
    pub bytes_received_count: u64,
    /// Bytes of replies.
    pub response_bytes: u64,
    /// Bytes of watch events.
    pub watch_bytes: u64,
    /// Clients that asked for a session, new or old.
    pub connection_request_count: u64,
    /// Clients that came with a session of theirs.
    pub connection_revalidate_count: u64,
    /// Connections that were not let in: too many.
    pub connection_rejected: u64,
    /// Connections whose client went away without a word.
    pub connection_drop_count: u64,
    /// Connections that were closed since nothing came over them for too long.
    pub sessionless_connections_expired: u64,
    /// Connections that were closed while this server served nobody.
    pub cnxn_closed_without_zk_server_running: u64,
    /// Requests whose bytes could not be understood, or were too many.
    pub large_requests_rejected: u64,
    /// Watchers that heard that a node was created, for each such node.
    pub node_created_watch_count: Distribution,
    /// Watchers that heard that a node was deleted.
    pub node_deleted_watch_count: Distribution,
    /// Watchers that heard that a node's data changed.
    pub node_changed_watch_count: Distribution,
    /// Watchers that heard that a node's children changed.
    pub node_children_watch_count: Distribution,
    /// Milliseconds from a read's arrival to its answer.
    pub readlatency: Distribution,
    /// Milliseconds from a write's arrival to its answer.
    pub updatelatency: Distribution,
}

/// Totals over all connections, for `srvr`.
#[derive(Clone, Debug, Default)]
pub struct SrvrTrafficStats {
    /// Packets from clients.
    pub received: u64,
    /// Packets to clients.
    pub sent: u64,
    /// Milliseconds from a request's arrival to its answer.
    pub latency: AvgMinMax,
    /// Clients that did not show who they are. Not reset.
    pub auth_failed: u64,
    /// Bytes of replies and events.
    pub response_bytes: PacketSizes,
}

impl SrvrTrafficStats {
    pub(crate) fn reset(&mut self) {
        *self = SrvrTrafficStats { auth_failed: self.auth_failed, ..SrvrTrafficStats::default() };
    }

    /// A packet of so many bytes is on its way.
    pub(crate) fn sends(&mut self, bytes: usize) {
        self.response_bytes.add(bytes);
        self.sent += 1;
    }
}

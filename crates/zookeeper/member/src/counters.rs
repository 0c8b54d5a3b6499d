//! Server-wide counters, named as in ZooKeeper.

use crate::{AvgMinMax, Distribution, NamespaceSizes, PacketSizes, RelayedReads};

/// The server-wide statistics.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) mntr: MntrCounters,
    pub(crate) srvr: SrvrTrafficStats,
}

/// Counters since startup or `srst`.
#[derive(Clone, Debug, Default)]
pub struct MntrCounters {
    /// Bytes received from clients.
    pub bytes_received_count: u64,
    /// Bytes of replies.
    pub response_bytes: u64,
    /// Bytes of watch events.
    pub watch_bytes: u64,
    /// Connect requests, for new or existing sessions.
    pub connection_request_count: u64,
    /// Connect requests that resume a session.
    pub connection_revalidate_count: u64,
    /// Connections rejected because of a connection limit.
    pub connection_rejected: u64,
    /// Connections dropped unexpectedly by the client.
    pub connection_drop_count: u64,
    /// Connections closed by the idle timeout.
    pub sessionless_connections_expired: u64,
    /// Connections closed because the server was not serving.
    pub cnxn_closed_without_zk_server_running: u64,
    /// Requests rejected as malformed or oversized.
    pub large_requests_rejected: u64,
    /// Ensemble names that matched.
    pub ensemble_auth_success: u64,
    /// Connections closed because of a wrong ensemble name.
    pub ensemble_auth_fail: u64,
    /// Ensemble checks in which the client or the server had no name.
    pub ensemble_auth_skip: u64,
    /// Watchers notified per node creation.
    pub node_created_watch_count: Distribution,
    /// Watchers notified per node deletion.
    pub node_deleted_watch_count: Distribution,
    /// Watchers notified per data change.
    pub node_changed_watch_count: Distribution,
    /// Watchers notified per change to a node's children.
    pub node_children_watch_count: Distribution,
    /// Read latency in milliseconds.
    pub readlatency: Distribution,
    /// Write latency in milliseconds.
    pub updatelatency: Distribution,
    /// Bytes of each successful read: the path, a Stat, and the data or the child names.
    pub read_per_namespace: NamespaceSizes,
    /// Bytes of each applied change to a node: the path and the data.
    pub write_per_namespace: NamespaceSizes,
}

/// Totals over all connections, for `srvr`.
#[derive(Clone, Debug, Default)]
pub struct SrvrTrafficStats {
    /// Packets from clients.
    pub received: u64,
    /// Packets to clients.
    pub sent: u64,
    /// Request latency in milliseconds.
    pub latency: AvgMinMax,
    /// Authentication failures. Never reset.
    pub auth_failed: u64,
    /// Bytes of replies and events.
    pub response_bytes: PacketSizes,
}

impl Counters {
    pub(crate) fn record_event(&mut self, bytes: usize) {
        self.mntr.watch_bytes += bytes as u64;
        self.srvr.record_sent(bytes);
    }

    pub(crate) fn record_relayed(&mut self, reads: &RelayedReads) {
        self.mntr.bytes_received_count += reads.request_bytes;
        self.mntr.response_bytes += reads.reply_bytes;
        self.mntr.readlatency.add_zeros(reads.count);
        self.mntr.read_per_namespace.record_relayed(&reads.sizes);
        self.srvr.received += reads.count;
        self.srvr.sent += reads.count;
        self.srvr.latency.add_zeros(reads.count);
        self.srvr.response_bytes.append(reads.reply_sizes);
    }
}

impl SrvrTrafficStats {
    pub(crate) fn reset(&mut self) {
        *self = SrvrTrafficStats { auth_failed: self.auth_failed, ..SrvrTrafficStats::default() };
    }

    pub(crate) fn record_sent(&mut self, bytes: usize) {
        self.response_bytes.add(bytes);
        self.sent += 1;
    }
}

//! Metrics of the traffic to and from peers.

use super::{Histograms, IntegerGauge, Metrics, histograms, metric};
use consensus::NodeId;
use keyspace::Member;
use prometheus_client::encoding::{EncodeLabelSet, LabelSetEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::Duration;

pub(super) struct PeerMetrics {
    known: Family<PeerPairLabels, IntegerGauge>,
    active: Family<PeerPairLabels, IntegerGauge>,
    disconnected: Family<PeerPairLabels, Counter>,
    sent: Family<PeerLabel<ToLabelMarker>, Counter>,
    received: Family<PeerLabel<FromLabelMarker>, Counter>,
    send_failures: Family<PeerLabel<ToLabelMarker>, Counter>,
    receive_failures: Family<PeerLabel<FromLabelMarker>, Counter>,
    heartbeat_send_failures: Counter,
    snapshots_sent: Family<PeerLabel<ToLabelMarker>, IntegerGauge>,
    snapshot_failures: Family<PeerLabel<ToLabelMarker>, IntegerGauge>,
    round_trips: Histograms<PeerLabel<ToLabelMarker>>,
}

impl PeerMetrics {
    pub(super) fn new(r: &mut Registry) -> PeerMetrics {
        PeerMetrics {
            known: metric(
                r,
                "etcd_network_known_peers",
                "1 for each current member, 0 for each removed one",
            ),
            active: metric(r, "etcd_network_active_peers", "Active peer connections"),
            disconnected: metric(r, "etcd_network_disconnected_peers", "Peer disconnections"),
            sent: metric(r, "etcd_network_peer_sent_bytes", "Bytes sent to peers"),
            received: metric(r, "etcd_network_peer_received_bytes", "Bytes received from peers"),
            send_failures: metric(
                r,
                "etcd_network_peer_sent_failures",
                "Messages that could not be sent",
            ),
            receive_failures: metric(
                r,
                "etcd_network_peer_received_failures",
                "Received messages that could not be decoded",
            ),
            heartbeat_send_failures: metric(
                r,
                "etcd_server_heartbeat_send_failures",
                "Heartbeats dropped because the send queue was full",
            ),
            snapshots_sent: metric(
                r,
                "etcd_network_snapshot_send_success",
                "Successful snapshot sends",
            ),
            snapshot_failures: metric(
                r,
                "etcd_network_snapshot_send_failures",
                "Failed snapshot sends",
            ),
            round_trips: histograms(
                r,
                "etcd_network_peer_round_trip_time_seconds",
                "Round-trip time to peers",
                || Histogram::new(exponential_buckets(0.0001, 2.0, 16)),
            ),
        }
    }
}

impl Metrics {
    /// Exports the peer's failure counter at zero, so that `rate()` has a baseline.
    pub(crate) fn register_peer(&self, to: NodeId) {
        drop(self.peers.send_failures.get_or_create(&PeerLabel::new(to)));
    }

    pub(crate) fn set_known_peers(&self, me: NodeId, members: &[Member], removed: &[u64]) {
        for (id, value) in
            members.iter().map(|member| (member.id, 1)).chain(removed.iter().map(|&id| (id, 0)))
        {
            self.peers.known.get_or_create(&PeerPairLabels::of(me, NodeId(id))).set(value);
        }
    }

    pub(crate) fn peer_connected(&self, me: NodeId, peer: NodeId) {
        self.peers.active.get_or_create(&PeerPairLabels::of(me, peer)).set(1);
    }

    pub(crate) fn peer_disconnected(&self, me: NodeId, peer: NodeId) {
        self.peers.active.get_or_create(&PeerPairLabels::of(me, peer)).set(0);
        self.peers.disconnected.get_or_create(&PeerPairLabels::of(me, peer)).inc();
    }

    /// Returns the counter of bytes sent to a peer.
    pub(crate) fn peer_sent(&self, to: NodeId) -> Counter {
        self.peers.sent.get_or_create(&PeerLabel::new(to)).clone()
    }

    /// Returns the counter of bytes received from a peer.
    pub(crate) fn peer_received(&self, from: NodeId) -> Counter {
        self.peers.received.get_or_create(&PeerLabel::new(from)).clone()
    }

    pub(crate) fn peer_send_failed(&self, to: NodeId, heartbeat: bool) {
        self.peers.send_failures.get_or_create(&PeerLabel::new(to)).inc();
        if heartbeat {
            self.peers.heartbeat_send_failures.inc();
        }
    }

    pub(crate) fn peer_receive_failed(&self, from: NodeId) {
        self.peers.receive_failures.get_or_create(&PeerLabel::new(from)).inc();
    }

    pub(crate) fn snapshot_sent(&self, to: NodeId, delivered: bool) {
        let counts =
            if delivered { &self.peers.snapshots_sent } else { &self.peers.snapshot_failures };
        counts.get_or_create(&PeerLabel::new(to)).inc();
    }

    pub(crate) fn round_trip(&self, to: NodeId, elapsed: Duration) {
        self.recorders.link(to.0).record_round_trip(elapsed);
        self.peers.round_trips.get_or_create(&PeerLabel::new(to)).observe(elapsed.as_secs_f64());
    }
}

/// The label that names a peer, in one direction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct PeerLabel<D> {
    peer: NodeId,
    direction: std::marker::PhantomData<D>,
}

impl<D> PeerLabel<D> {
    fn new(peer: NodeId) -> PeerLabel<D> {
        PeerLabel { peer, direction: std::marker::PhantomData }
    }
}

/// etcd's label name for a traffic direction.
trait DirectionMarker {
    const LABEL: &'static str;
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct ToLabelMarker;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct FromLabelMarker;

impl DirectionMarker for ToLabelMarker {
    const LABEL: &'static str = "To";
}

impl DirectionMarker for FromLabelMarker {
    const LABEL: &'static str = "From";
}

impl<D: DirectionMarker + Clone + PartialEq + Eq + std::hash::Hash + fmt::Debug> EncodeLabelSet
    for PeerLabel<D>
{
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        [(D::LABEL, self.peer.to_string())].encode(encoder)
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
#[expect(non_snake_case, reason = "etcd's labels")]
struct PeerPairLabels {
    Local: String,
    Remote: String,
}

impl PeerPairLabels {
    fn of(me: NodeId, peer: NodeId) -> PeerPairLabels {
        PeerPairLabels { Local: me.to_string(), Remote: peer.to_string() }
    }
}

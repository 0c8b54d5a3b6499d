//! `/metrics`, with etcd's metric names.
//!
//! Families that do not apply here (bbolt, the v2 store) are omitted rather than reported as zero.
//! So is an unset quota, since etcd's alerts divide by it. Every metric that etcd's alert rules and
//! dashboard use is exported. etcd's gauges named `…_total` stay gauges. Its counters without
//! `_total` become gauges, because the library appends that suffix to every counter.

//! Each file in `metrics/` defines one subsystem's families and the `Metrics` methods that update
//! them. This file has the server-level ones.

mod audit;
mod certificates;
mod classic;
mod clients;
mod disk;
mod durations;
mod health;
mod integrity;
mod leases;
mod maintenance;
mod mvcc;
mod peers;
mod process;
mod quota;
mod request_type;
mod rpcs;
mod sharded;
mod sharded_histogram;
mod watch_senders;
mod watches;

pub(crate) use durations::RequestTimer;
pub(crate) use request_type::RequestType;
pub(crate) use rpcs::{RpcCounters, RpcMethodLabels};
pub(crate) use sharded::ShardedCounter;
pub(crate) use watch_senders::WatchSender;
pub(crate) use watches::WatchSendKind;

use crate::request_log::RequestLog;
use crate::request_log::audit::AuditLog;
use certificates::CertificateExpiry;
use clients::ClientRequestCounters;
use consensus::{NodeId, Role};
use disk::DiskMetrics;
use durations::DurationMetrics;
use etcd_wire::version::SERVER;
use health::HealthMetrics;
use leases::LeaseMetrics;
use maintenance::MaintenanceMetrics;
use mvcc::MvccMetrics;
use peers::PeerMetrics;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelSet, LabelSetEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};
use quota::QuotaBytes;
use replica::Status;
use rpcs::RpcMetrics;
use runtime::integrity::StorageStatus;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use watches::WatchMetrics;

type IntegerGauge = Gauge<u64, AtomicU64>;
type Histograms<L> = Family<L, Histogram, fn() -> Histogram>;

/// Threshold for a slow apply (etcd: warning-apply-duration).
const SLOW_APPLY_THRESHOLD: Duration = Duration::from_millis(100);

/// All metrics of one member.
pub(crate) struct Metrics {
    registry: Registry,
    has_leader: IntegerGauge,
    is_leader: IntegerGauge,
    is_learner: IntegerGauge,
    promotion_overdue: IntegerGauge,
    leader_changes: Counter,
    committed: IntegerGauge,
    applied: IntegerGauge,
    pending: IntegerGauge,
    proposals_failed: Counter,
    read_indexes_failed: Counter,
    slow_read_indexes: Counter,
    slow_applies: Counter,
    cluster_version: Family<Label, IntegerGauge>,
    features: Family<[(&'static str, &'static str); 2], IntegerGauge>,
    quota: QuotaBytes,
    health: HealthMetrics,
    mvcc: MvccMetrics,
    disk: DiskMetrics,
    durations: DurationMetrics,
    maintenance: MaintenanceMetrics,
    peers: PeerMetrics,
    rpcs: RpcMetrics,
    clients: ClientRequestCounters,
    pub(crate) certificates: CertificateExpiry,
    /// Recent measurements for the verdict and the status page.
    pub(crate) recorders: ::health::Recorders,
    pub(crate) request_log: RequestLog,
    pub(crate) leases: LeaseMetrics,
    pub(crate) watches: WatchMetrics,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Metrics")
    }
}

impl Metrics {
    pub(crate) fn new(me: NodeId) -> Metrics {
        let mut registry = Registry::default();
        let r = &mut registry;

        let version: Family<Label, IntegerGauge> =
            metric(r, "etcd_server_version", "Which version is running");
        version.get_or_create(&Label("server_version", SERVER.to_owned())).set(1);
        let id: Family<Label, IntegerGauge> =
            metric(r, "etcd_server_id", "Member ID in hexadecimal");
        id.get_or_create(&Label("server_id", me.to_string())).set(1);

        let quota = QuotaBytes::default();
        r.register_collector(Box::new(quota.clone()));
        r.register_collector(Box::new(process::ProcessCollector));
        let certificates = CertificateExpiry::default();
        r.register_collector(Box::new(certificates.clone()));

        Metrics {
            certificates,
            recorders: ::health::Recorders::default(),
            has_leader: metric(r, "etcd_server_has_leader", "Whether a leader exists"),
            is_leader: metric(r, "etcd_server_is_leader", "Whether this member is the leader"),
            is_learner: metric(r, "etcd_server_is_learner", "Whether this member is a learner"),
            promotion_overdue: metric(
                r,
                "quorate_member_promotion_overdue",
                "Whether the promotion of a member that was added as a voter is overdue",
            ),
            leader_changes: metric(
                r,
                "etcd_server_leader_changes_seen",
                "Number of leader changes seen",
            ),
            committed: metric(
                r,
                "etcd_server_proposals_committed_total",
                "Index of the last entry known to be committed",
            ),
            applied: metric(
                r,
                "etcd_server_proposals_applied_total",
                "Index of the last entry applied",
            ),
            pending: metric(r, "etcd_server_proposals_pending", "Requests awaiting a response"),
            proposals_failed: metric(
                r,
                "etcd_server_proposals_failed",
                "Proposals that were rejected or timed out",
            ),
            read_indexes_failed: metric(
                r,
                "etcd_server_read_indexes_failed",
                "Linearizable reads that failed",
            ),
            slow_read_indexes: metric(
                r,
                "etcd_server_slow_read_indexes",
                "Linearizable reads that were not confirmed in time",
            ),
            slow_applies: metric(
                r,
                "etcd_server_slow_apply",
                "Batches of entries that took more than 100 ms to apply",
            ),
            cluster_version: metric(
                r,
                "etcd_cluster_version",
                "The cluster version, supported by all members",
            ),
            features: metric(r, "etcd_server_feature_enabled", "Whether a feature gate is enabled"),
            quota,
            health: HealthMetrics::new(r),
            mvcc: MvccMetrics::new(r),
            disk: DiskMetrics::new(r),
            durations: DurationMetrics::new(r),
            maintenance: MaintenanceMetrics::new(r),
            peers: PeerMetrics::new(r),
            rpcs: RpcMetrics::new(r),
            clients: ClientRequestCounters::new(r),
            leases: LeaseMetrics::new(r),
            watches: WatchMetrics::new(r),
            request_log: RequestLog::new(Duration::MAX, Duration::MAX),
            registry,
        }
    }

    pub(crate) fn with_request_log(self, request_log: RequestLog) -> Metrics {
        Metrics { request_log, ..self }
    }

    /// Exports the counters of the audit log, if it is enabled.
    pub(crate) fn with_audit_counters(mut self, audit: Option<Arc<AuditLog>>) -> Metrics {
        if let Some(audit) = audit {
            self.registry.register_collector(Box::new(audit::AuditCollector(audit)));
        }
        self
    }

    /// Renders the metrics served during startup: the process metrics and the absence of a leader.
    pub(crate) fn before_start() -> String {
        let mut registry = Registry::default();
        let _: IntegerGauge =
            metric(&mut registry, "etcd_server_has_leader", "Whether a leader exists");
        registry.register_collector(Box::new(process::ProcessCollector));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a String cannot fail");
        classic::classic(&text)
    }

    /// Updates the gauges derived from the status, then renders `/metrics` as OpenMetrics or in the
    /// classic Prometheus format.
    pub(crate) fn text(
        &self,
        status: &Status,
        machine: &keyspace::Status,
        storage: &StorageStatus,
        open_metrics: bool,
    ) -> String {
        self.has_leader.set(status.leader.is_some().into());
        self.is_leader.set((status.role == Role::Leader).into());
        self.is_learner.set(matches!(status.role, Role::Learner { .. }).into());
        self.committed.set(status.committed.index);
        self.applied.set(status.applied.index);
        self.pending.set(status.pending as u64);
        self.mvcc.set(machine);

        if let Some(version) = &machine.cluster_version {
            self.cluster_version.clear();
            // Omit the patch level, as etcd does.
            let minor = version.rsplitn(2, '.').last().unwrap_or(version);
            self.cluster_version.get_or_create(&Label("cluster_version", minor.to_owned())).set(1);
        }

        let mut text = integrity::text(storage);
        encode(&mut text, &self.registry).expect("writing to a String cannot fail");
        if open_metrics { text } else { classic::classic(&text) }
    }

    pub(crate) fn promotion_overdue(&self, is_overdue: bool) {
        self.promotion_overdue.set(is_overdue.into());
    }

    pub(crate) fn leader_changed(&self) {
        self.leader_changes.inc();
    }

    pub(crate) fn proposal_failed(&self) {
        self.proposals_failed.inc();
    }

    /// Records a failed linearizable read. `slow` means that its read index was not confirmed in
    /// time.
    pub(crate) fn read_failed(&self, slow: bool) {
        self.read_indexes_failed.inc();
        if slow {
            self.slow_read_indexes.inc();
        }
    }

    /// Records the time taken to apply a batch of entries.
    pub(crate) fn applied(&self, elapsed: Duration) {
        if elapsed > SLOW_APPLY_THRESHOLD {
            self.slow_applies.inc();
        }
    }

    pub(crate) fn set_feature_gates(&self, gates: &[(&'static str, &'static str, bool)]) {
        for &(name, stage, enabled) in gates {
            self.features.get_or_create(&[("name", name), ("stage", stage)]).set(enabled.into());
        }
    }

    pub(crate) fn quota(&self, bytes: u64) {
        // The quota never changes, so repeated calls can be ignored.
        let _ = self.quota.0.set(bytes);
    }
}

/// Creates and registers a metric.
fn metric<M: Metric + Default + Clone>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

/// Creates and registers a histogram.
fn histogram(
    registry: &mut Registry,
    name: &str,
    help: &str,
    buckets: impl Iterator<Item = f64>,
) -> Histogram {
    let histogram = Histogram::new(buckets);
    registry.register(name, help, histogram.clone());
    histogram
}

/// Creates and registers a family of labeled histograms.
fn histograms<L>(
    registry: &mut Registry,
    name: &str,
    help: &str,
    new: fn() -> Histogram,
) -> Histograms<L>
where
    L: EncodeLabelSet + Clone + Eq + Hash + fmt::Debug + Send + Sync + 'static,
{
    let family = Family::new_with_constructor(new);
    registry.register(name, help, family.clone());
    family
}

/// A label's name and value.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Label(&'static str, String);

impl EncodeLabelSet for Label {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        [(self.0, self.1.as_str())].encode(encoder)
    }
}

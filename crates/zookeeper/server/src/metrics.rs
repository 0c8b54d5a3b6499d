//! The server's metrics, under ZooKeeper's names. They feed `mntr`, the AdminServer's `monitor`,
//! and Prometheus.
//!
//! Most of ZooKeeper's roughly 500 metrics describe its internal queues and threads. Only those
//! that apply to this server are exported, with the same meaning.

mod process;
mod quotas;
mod text;
mod transitions;

pub(crate) use process::process;
pub(crate) use quotas::{QuotaGauges, QuotaWarnings};

use logfile::AuditCounts;
use quotas::ByNamespace;
use runtime::integrity::{self, StorageStatus};
use text::MetricValueByType;
pub(crate) use transitions::MetricsTransitionTracker;
use zookeeper_member::{Distribution, MntrCounters, PacketSizes};

/// The member side's metrics since startup or `srst`. For the client side, see [`MntrCounters`].
#[derive(Default)]
pub(crate) struct MemberCounters {
    /// Number of times this server entered leader election.
    pub(crate) looking_count: u64,
    /// Learners that were sent a snapshot.
    pub(crate) snap_count: u64,
    /// Transactions that this leader has committed.
    pub(crate) commit_count: u64,
    /// Transactions that this leader has proposed.
    pub(crate) proposal_count: u64,
    /// Proposals that this learner has received.
    pub(crate) learner_proposal_received_count: u64,
    /// Commits that this learner has received.
    pub(crate) learner_commit_received_count: u64,
    /// Failed `snapshot` commands.
    pub(crate) snapshot_error_count: u64,
    /// Rate-limited `snapshot` commands.
    pub(crate) snapshot_rate_limited_count: u64,
    /// Failed `restore` commands.
    pub(crate) restore_error_count: u64,
    /// Rate-limited `restore` commands.
    pub(crate) restore_rate_limited_count: u64,
    /// Writes that this leader rejected because of a quota.
    pub(crate) quota_exceeded_error_per_namespace: ByNamespace,
    /// Quota violations that this leader allowed.
    pub(crate) quorate_quota_exceeded_warning_per_namespace: ByNamespace,
    /// Restore duration, in milliseconds.
    pub(crate) restore_time: Distribution,
    /// Transaction log fsync latency, in milliseconds.
    pub(crate) fsynctime: Distribution,
    /// Snapshot duration, in milliseconds.
    pub(crate) snapshottime: Distribution,
    /// Election duration, in milliseconds.
    pub(crate) election_time: Distribution,
    /// Milliseconds without a leader.
    pub(crate) unavailable_time: Distribution,
    /// The same, if this server then became the leader.
    pub(crate) leader_unavailable_time: Distribution,
    /// Transactions per fsync.
    pub(crate) sync_processor_batch_size: Distribution,
    /// Sizes of this leader's proposals, in bytes.
    pub(crate) proposal_sizes: PacketSizes,
}

/// Passes each listed field to `sink`, using the field name as the metric name.
macro_rules! each {
    ($sink:ident, $kind:ident of $from:expr => $($name:ident),*) => {
        $($sink(stringify!($name), each!($kind, $from.$name));)*
    };
    (Counter, $value:expr) => { MetricValueByType::Counter($value) };
    ($kind:ident, $value:expr) => { MetricValueByType::$kind(&$value) };
}

/// Names and values of the metrics that are sampled on request.
pub(crate) type Gauges = Vec<(&'static str, GaugeNumber)>;

/// A sampled value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum GaugeNumber {
    Integer(i64),
    Float(f64),
}

/// All values that go into one metrics report.
pub(crate) struct MetricsInput<'a> {
    pub(crate) gauges: Gauges,
    pub(crate) quotas: QuotaGauges,
    pub(crate) audit: AuditCounts,
    pub(crate) storage: StorageStatus,
    /// Whether the caller may see which namespaces have traffic. Those with a quota are always
    /// named, for its alerts.
    pub(crate) names_namespaces: bool,
    pub(crate) client_counters: &'a MntrCounters,
    pub(crate) member_counters: &'a MemberCounters,
}

impl MetricsInput<'_> {
    /// Visits every metric: first the gauges, then the counters and summaries.
    fn for_each(&self, sink: &mut dyn FnMut(&'static str, MetricValueByType<'_>)) {
        for &(name, gauge) in &self.gauges {
            sink(name, MetricValueByType::Gauge(gauge));
        }

        let clients = self.client_counters;
        let member = self.member_counters;
        each!(sink, Counter of clients => bytes_received_count, response_bytes, watch_bytes, connection_request_count);
        each!(sink, Counter of clients => connection_revalidate_count, connection_rejected, connection_drop_count);
        each!(sink, Counter of clients => sessionless_connections_expired, cnxn_closed_without_zk_server_running);
        sink("throttled_ops", MetricValueByType::Counter(0));
        each!(sink, Counter of clients => large_requests_rejected);
        each!(sink, Counter of clients => ensemble_auth_success, ensemble_auth_fail, ensemble_auth_skip);
        each!(sink, Counter of member => looking_count, snap_count, commit_count, proposal_count);
        each!(sink, Counter of member => learner_proposal_received_count, learner_commit_received_count);
        each!(sink, Counter of member => snapshot_error_count, snapshot_rate_limited_count);
        each!(sink, Counter of member => restore_error_count, restore_rate_limited_count);

        each!(sink, GaugeSet of self.quotas => quota_count_limit_per_namespace, quota_bytes_limit_per_namespace);
        each!(sink, GaugeSet of self.quotas => quota_count_usage_per_namespace, quota_bytes_usage_per_namespace);
        each!(sink, CounterSet of member => quota_exceeded_error_per_namespace, quorate_quota_exceeded_warning_per_namespace);

        sink("quorate_audit_records_written", MetricValueByType::Counter(self.audit.written));
        sink("quorate_audit_records_dropped", MetricValueByType::Counter(self.audit.dropped));
        sink("quorate_audit_records_failed", MetricValueByType::Counter(self.audit.failed));
        for (name, kind, _, value) in integrity::METRICS {
            match (kind, value(&self.storage)) {
                ("counter", value) => sink(name, MetricValueByType::Counter(value)),
                (_, value) => {
                    sink(name, MetricValueByType::Gauge(GaugeNumber::Integer(value.cast_signed())))
                }
            }
        }

        // Java's `BASIC` detail level.
        each!(sink, Summary of member => fsynctime, snapshottime, restore_time, election_time, unavailable_time);
        each!(sink, Summary of member => leader_unavailable_time);
        each!(sink, Summary of clients => node_created_watch_count, node_deleted_watch_count, node_changed_watch_count);
        each!(sink, Summary of clients => node_children_watch_count);
        each!(sink, Summary of member => sync_processor_batch_size);

        // Java's `ADVANCED` detail level.
        each!(sink, Distribution of clients => readlatency, updatelatency);

        // Last, because they can be long, and some clients read only the first 8 KiB of `mntr`.
        if self.names_namespaces {
            each!(sink, SummarySet of clients => read_per_namespace, write_per_namespace);
        } else {
            sink(
                "read_per_namespace",
                MetricValueByType::SummarySet(&clients.read_per_namespace.anonymous()),
            );
            sink(
                "write_per_namespace",
                MetricValueByType::SummarySet(&clients.write_per_namespace.anonymous()),
            );
        }
    }

    /// The key-value pairs after the header of `mntr`. A summary expands to five pairs, a
    /// distribution to nine.
    pub(crate) fn flat(&self) -> Vec<(String, GaugeNumber)> {
        let mut lines = Vec::new();
        self.for_each(&mut |name, value| text::flatten(name, value, &mut lines));
        lines
    }

    /// Renders the Prometheus text format.
    pub(crate) fn prometheus(&self) -> String {
        text::prometheus(self)
    }
}

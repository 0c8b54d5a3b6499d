//! The server's metrics, under ZooKeeper's names. They feed `mntr`, the AdminServer's `monitor`, and Prometheus.
//!
//! ZooKeeper has some five hundred values, most of which tell of its own queues and threads. Here are those that mean something in this
//! server, each with ZooKeeper's meaning.

mod process;
mod text;
mod transitions;

pub(crate) use process::process;

use text::MetricValueByType;
pub(crate) use transitions::MetricsTransitionTracker;
use zookeeper_member::{Distribution, MntrCounters, PacketSizes};

/// The member side's metrics since startup or `srst`. For the client side, see [`MntrCounters`].
#[derive(Default)]
pub(crate) struct MemberCounters {
    /// How often this server looked for a leader.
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
    /// Commands `snapshot` that failed.
    pub(crate) snapshot_error_count: u64,
    /// Those that came too soon.
    pub(crate) snapshot_rate_limited_count: u64,
    /// Commands `restore` that failed.
    pub(crate) restore_error_count: u64,
    /// Those that came too soon.
    pub(crate) restore_rate_limited_count: u64,
    /// Milliseconds that a restore takes.
    pub(crate) restore_time: Distribution,
    /// Milliseconds that a sync of the log takes.
    pub(crate) fsynctime: Distribution,
    /// Milliseconds that a snapshot takes.
    pub(crate) snapshottime: Distribution,
    /// Milliseconds that an election takes.
    pub(crate) election_time: Distribution,
    /// Milliseconds without a leader.
    pub(crate) unavailable_time: Distribution,
    /// Transactions that one sync of the log covered.
    pub(crate) sync_processor_batch_size: Distribution,
    /// Bytes of this leader's proposals.
    pub(crate) proposal_sizes: PacketSizes,
}

/// Tells `sink` values by their names.
macro_rules! each {
    ($sink:ident, $kind:ident of $from:expr => $($name:ident),*) => {
        $($sink(stringify!($name), each!($kind, $from.$name));)*
    };
    (Counter, $value:expr) => { MetricValueByType::Counter($value) };
    ($kind:ident, $value:expr) => { MetricValueByType::$kind(&$value) };
}

/// Values that are sampled on request instead of counted: `name`, value.
pub(crate) type Gauges = Vec<(&'static str, GaugeNumber)>;

/// A sampled value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum GaugeNumber {
    /// A whole number.
    Whole(i64),
    /// Another one.
    Real(f64),
}

/// All values that go into one metrics report.
pub(crate) struct MetricsInput<'a> {
    /// What is looked at.
    pub(crate) gauges: Gauges,
    /// What the clients' half has counted.
    pub(crate) of_clients: &'a MntrCounters,
    /// What the member's half has counted.
    pub(crate) of_member: &'a MemberCounters,
}

impl MetricsInput<'_> {
    /// Everything by name: first the gauges, then what is kept.
    fn each(&self, sink: &mut dyn FnMut(&'static str, MetricValueByType<'_>)) {
        for &(name, gauge) in &self.gauges {
            sink(name, MetricValueByType::Gauge(gauge));
        }
        let (clients, member) = (self.of_clients, self.of_member);
        each!(sink, Counter of clients => bytes_received_count, response_bytes, watch_bytes, connection_request_count);
        each!(sink, Counter of clients => connection_revalidate_count, connection_rejected, connection_drop_count);
        each!(sink, Counter of clients => sessionless_connections_expired, cnxn_closed_without_zk_server_running);
        sink("throttled_ops", MetricValueByType::Counter(0));
        each!(sink, Counter of clients => large_requests_rejected);
        each!(sink, Counter of member => looking_count, snap_count, commit_count, proposal_count);
        each!(sink, Counter of member => learner_proposal_received_count, learner_commit_received_count);
        each!(sink, Counter of member => snapshot_error_count, snapshot_rate_limited_count);
        each!(sink, Counter of member => restore_error_count, restore_rate_limited_count);
        // Whose detail is Java's BASIC …
        each!(sink, Summary of member => fsynctime, snapshottime, restore_time, election_time, unavailable_time);
        each!(sink, Summary of clients => node_created_watch_count, node_deleted_watch_count, node_changed_watch_count);
        each!(sink, Summary of clients => node_children_watch_count);
        each!(sink, Summary of member => sync_processor_batch_size);
        // … and those whose detail is ADVANCED.
        each!(sink, Distribution of clients => readlatency, updatelatency);
    }

    /// `mntr`'s lines after the first ones, as `key`, value: a summary is five of them, a distribution nine.
    pub(crate) fn flat(&self) -> Vec<(String, GaugeNumber)> {
        let mut lines = Vec::new();
        self.each(&mut |name, value| text::flatten(name, value, &mut lines));
        lines
    }

    /// As Prometheus reads it.
    pub(crate) fn prometheus(&self) -> String {
        text::prometheus(self)
    }
}

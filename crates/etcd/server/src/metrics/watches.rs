//! Watch metrics, under etcd's names.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;

#[derive(Debug)]
pub(crate) struct WatchMetrics {
    streams: Gauge<u64, AtomicU64>,
    watchers: Gauge<u64, AtomicU64>,
    slow_watchers: Gauge<u64, AtomicU64>,
    events: Counter,
    pending: Gauge,
}

impl WatchMetrics {
    pub(crate) fn new(registry: &mut Registry) -> WatchMetrics {
        let metrics = WatchMetrics {
            streams: Gauge::default(),
            watchers: Gauge::default(),
            slow_watchers: Gauge::default(),
            events: Counter::default(),
            pending: Gauge::default(),
        };
        let name = |name: &str| format!("etcd_debugging_mvcc_{name}");
        registry.register(name("watch_stream_total"), "Open watch streams", metrics.streams.clone());
        registry.register(name("watcher_total"), "Watchers", metrics.watchers.clone());
        registry.register(name("slow_watcher_total"), "Unsynced slow watchers", metrics.slow_watchers.clone());
        registry.register(name("events"), "Events sent to watchers", metrics.events.clone());
        registry.register(name("pending_events_total"), "Events waiting to be sent", metrics.pending.clone());
        metrics
    }

    pub(crate) fn set_counts(&self, streams: usize, watchers: usize, slow_watchers: usize) {
        self.streams.set(streams as u64);
        self.watchers.set(watchers as u64);
        self.slow_watchers.set(slow_watchers as u64);
    }

    /// Records events queued for a client.
    pub(crate) fn pending(&self, events: usize) {
        self.pending.inc_by(signed(events));
    }

    /// Records events that left the queue, either delivered or dropped on disconnect.
    pub(crate) fn sent(&self, events: usize) {
        self.pending.dec_by(signed(events));
        self.events.inc_by(events as u64);
    }
}

fn signed(events: usize) -> i64 {
    i64::try_from(events).unwrap_or(i64::MAX)
}

//! Watch metrics, under etcd's names.

use super::metric;
use super::sharded_histogram::CoarseHistogram;
use super::watch_senders::WatchSenders;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct WatchMetrics {
    pub(crate) senders: WatchSenders,
    streams: Gauge<u64, AtomicU64>,
    watchers: Gauge<u64, AtomicU64>,
    slow_watchers: Gauge<u64, AtomicU64>,
    events: Counter,
    pending: Gauge,
    events_seconds: CoarseHistogram,
    per_event_seconds: CoarseHistogram,
    control_seconds: CoarseHistogram,
    progress_seconds: CoarseHistogram,
}

/// The kinds of watch responses whose send times are recorded separately.
#[derive(Clone, Copy)]
pub(crate) enum WatchSendKind {
    /// Responses that were sent together, and their total number of events.
    Events {
        responses: usize,
        events: usize,
    },
    Control,
    Progress,
}

impl WatchMetrics {
    pub(crate) fn new(registry: &mut Registry) -> WatchMetrics {
        let mut seconds = |name, help| {
            metric(registry, &format!("etcd_debugging_server_watch_send_loop_{name}_seconds"), help)
        };
        let metrics = WatchMetrics {
            senders: WatchSenders::default(),
            streams: Gauge::default(),
            watchers: Gauge::default(),
            slow_watchers: Gauge::default(),
            events: Counter::default(),
            pending: Gauge::default(),
            events_seconds: seconds("watch_stream_duration", "Time to send a response with events"),
            per_event_seconds: seconds(
                "watch_stream_duration_per_event",
                "Time to send a response, divided by its events",
            ),
            control_seconds: seconds(
                "control_stream_duration",
                "Time to send a create or cancel response",
            ),
            progress_seconds: seconds("progress_duration", "Time to send a progress notification"),
        };
        let name = |name: &str| format!("etcd_debugging_mvcc_{name}");
        registry.register(
            name("watch_stream_total"),
            "Open watch streams",
            metrics.streams.clone(),
        );
        registry.register(name("watcher_total"), "Watchers", metrics.watchers.clone());
        registry.register(
            name("slow_watcher_total"),
            "Unsynced slow watchers",
            metrics.slow_watchers.clone(),
        );
        registry.register(name("events"), "Events sent to watchers", metrics.events.clone());
        registry.register(
            name("pending_events_total"),
            "Events waiting to be sent",
            metrics.pending.clone(),
        );
        metrics
    }

    pub(crate) fn set_counts(&self, streams: usize, watchers: usize, slow_watchers: usize) {
        self.streams.set(streams as u64);
        self.watchers.set(watchers as u64);
        self.slow_watchers.set(slow_watchers as u64);
    }

    /// Records the time to encode a response and to add it to a batch. A full batch also waits for
    /// flow control.
    pub(crate) fn record_send(&self, kind: WatchSendKind, elapsed: Duration) {
        match kind {
            WatchSendKind::Events { responses, events } => {
                let share =
                    |count: usize| elapsed / u32::try_from(count.max(1)).unwrap_or(u32::MAX);
                self.events_seconds.observe_many(share(responses), responses as u64);
                self.per_event_seconds.observe_many(share(events), responses as u64);
            }
            WatchSendKind::Control => self.control_seconds.observe(elapsed),
            WatchSendKind::Progress => self.progress_seconds.observe(elapsed),
        }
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

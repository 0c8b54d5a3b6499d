//! Open watch streams. Housekeeping handles their requests and produces their responses.

use crate::metrics::Metrics;
use crate::shared::watch::{
    MessageToWatchStream, RetainedView, WatchCommand, WatchReceivers, count_events,
};
use etcd_member::{Housekeeping, WatchStreamRequest};
use etcd_storage::Machine;
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchPayload, WatchResponse};
use runtime::task::poll_batch;
use std::collections::HashMap;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;
use tokio::sync::mpsc;

pub(crate) struct Streams {
    streams: HashMap<StreamId, OpenStream>,
    /// The streams that got notifications in this iteration.
    notified: Vec<StreamId>,
    /// The view for the large revisions of this iteration.
    view: Option<RetainedView>,
    view_lifetime: Duration,
    receivers: WatchReceivers,
    /// Commands received but not yet handled.
    received: Vec<WatchCommand>,
    /// Reports of consumed bytes received but not yet handled.
    consumed: Vec<(StreamId, usize)>,
    /// Whether a watcher may be waiting for space in its stream.
    has_unsynced_watchers: bool,
    stopped: bool,
    metrics: Arc<Metrics>,
}

struct OpenStream {
    sender: mpsc::UnboundedSender<MessageToWatchStream>,
    /// Sent together, so that the stream wakes and writes once per iteration.
    notifications: Vec<WatchResponse>,
}

impl Streams {
    pub(crate) fn new(
        receivers: WatchReceivers,
        view_lifetime: Duration,
        metrics: Arc<Metrics>,
    ) -> Streams {
        Streams {
            streams: HashMap::new(),
            notified: Vec::new(),
            view: None,
            view_lifetime,
            receivers,
            received: Vec::new(),
            consumed: Vec::new(),
            has_unsynced_watchers: false,
            stopped: false,
            metrics,
        }
    }

    /// Receives queued commands. Returns true if they need an iteration.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        poll_batch(&mut self.receivers.commands, cx, &mut self.received)
            || self.has_unsynced_watchers
                && poll_batch(&mut self.receivers.consumed, cx, &mut self.consumed)
    }

    /// Forwards the received commands to housekeeping.
    pub(crate) fn forward_commands<Proof: Copy>(&mut self, housekeeping: &mut Housekeeping<Proof>) {
        for (stream, bytes) in self
            .consumed
            .drain(..)
            .chain(std::iter::from_fn(|| self.receivers.consumed.try_recv().ok()))
        {
            housekeeping.on_stream_consumed(stream, bytes);
        }

        for command in self.received.drain(..) {
            match command {
                WatchCommand::Open { sender, .. } if self.stopped => {
                    let _ = sender.send(MessageToWatchStream::End(KnownError::Stopped));
                }
                WatchCommand::Open { stream, sender, .. } => {
                    self.streams.insert(stream, OpenStream { sender, notifications: Vec::new() });
                    housekeeping.on_stream(stream, WatchStreamRequest::Open);
                }
                WatchCommand::Request(stream, request) => {
                    if request == WatchStreamRequest::Close {
                        self.streams.remove(&stream);
                    }
                    housekeeping.on_stream(stream, request);
                }
                WatchCommand::Stop => {
                    self.stopped = true;
                    for &stream in self.streams.keys() {
                        housekeeping.on_stream(stream, WatchStreamRequest::Close);
                    }
                }
            }
        }
    }

    /// Completes a stream's request, after its earlier notifications.
    pub(crate) fn reply(&mut self, id: StreamId, response: Option<WatchResponse>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.flush(&self.metrics);
        let _ = stream.sender.send(MessageToWatchStream::Response(response));
    }

    /// Queues a notification until the next flush.
    pub(crate) fn notify(&mut self, id: StreamId, response: WatchResponse, machine: &Machine) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if matches!(response.payload, WatchPayload::LargeRevision { .. }) {
            let view = self.view.get_or_insert_with(|| {
                RetainedView::new(machine.unswept_view(), self.view_lifetime)
            });
            stream.flush(&self.metrics);
            let _ = stream.sender.send(MessageToWatchStream::LargeRevision(response, view.clone()));
            return;
        }

        if stream.notifications.is_empty() {
            self.notified.push(id);
            // Most streams get one response, which may stay queued for long.
            stream.notifications.reserve_exact(1);
        }
        stream.notifications.push(response);
    }

    /// Sends the queued notifications.
    pub(crate) fn flush(&mut self) {
        self.view = None;
        for id in self.notified.drain(..) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.flush(&self.metrics);
            }
        }
    }

    /// Flushes all streams, and then ends them if the member is stopping.
    pub(crate) fn end_iteration(&mut self, has_unsynced_watchers: bool) {
        self.has_unsynced_watchers = has_unsynced_watchers;
        self.flush();
        if self.stopped {
            for (_, stream) in self.streams.drain() {
                let _ = stream.sender.send(MessageToWatchStream::End(KnownError::Stopped));
            }
        }
    }
}

impl OpenStream {
    fn flush(&mut self, metrics: &Metrics) {
        let responses = std::mem::take(&mut self.notifications);
        let events = count_events(&responses);
        // If the stream is gone, its close request is on the way.
        if !responses.is_empty()
            && self.sender.send(MessageToWatchStream::Notifications(responses)).is_ok()
        {
            metrics.watches.pending(events);
        }
    }
}

//! Connects client watch streams to the replica task.
//!
//! ```text
//!   WatchService ─ WatchCommand ▶ Streams (replica loop) ─ MessageToWatchStream ▶ WatchService ──▶ HTTP/2
//!    one per client stream        keyspace::WatchDispatcher                       one bounded queue per stream
//!         ╰────────────────────── consumed ◀──────────────────────────────────────────╯
//! ```
//!
//! A slow client never blocks the member. Unread events are queued up to the stream's limit. Beyond
//! that, the watcher keeps only a cursor and replays the history when the client resumes reading.

use super::views::ReadView;
use crate::budget::Reservation;
use arc_swap::ArcSwapOption;
use etcd_member::WatchStreamRequest;
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchPayload, WatchResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Number of intervals in the lifetime of a large revision's view. It is released early after an
/// interval in which no stream has read from it. Meanwhile the data file cannot reuse freed pages.
const RETAINED_VIEW_INTERVALS: u32 = 6;

/// A command from a watch stream to the member.
#[derive(Debug)]
pub(crate) enum WatchCommand {
    /// A client opened a stream.
    Open {
        stream: StreamId,
        sender: mpsc::UnboundedSender<MessageToWatchStream>,
        /// The command's share of the queue budget.
        _permit: Reservation,
    },
    /// A client request on an open stream.
    Request(StreamId, WatchStreamRequest),
    /// Ends all streams at shutdown.
    Stop,
}

/// A message from the member to a watch stream.
#[derive(Debug)]
pub(crate) enum MessageToWatchStream {
    /// Completes a request, with its response if it has one.
    Response(Option<WatchResponse>),
    /// The unsolicited responses of one loop iteration, such as events.
    Notifications(Vec<WatchResponse>),
    /// A response with a [`WatchPayload::LargeRevision`].
    LargeRevision(WatchResponse, RetainedView),
    /// Ends the stream with this error.
    End(KnownError),
}

/// The view from which a large revision is read, so that a compaction that follows it closely costs
/// no watch. It expires even if its streams are not polled, and they then use the newest view.
#[derive(Clone, Debug)]
pub(crate) struct RetainedView(Arc<ExpiringView>);

#[derive(Debug)]
struct ExpiringView {
    view: ArcSwapOption<ReadView>,
    /// Whether a stream has read from the view in this interval.
    is_used: AtomicBool,
}

impl RetainedView {
    pub(crate) fn new(view: ReadView, lifetime: Duration) -> RetainedView {
        let view = ArcSwapOption::from_pointee(view);
        let retained = Arc::new(ExpiringView { view, is_used: AtomicBool::new(false) });
        let weak = Arc::downgrade(&retained);
        runtime::task::spawn(async move {
            for interval in 1.. {
                tokio::time::sleep(lifetime / RETAINED_VIEW_INTERVALS).await;
                let Some(retained) = weak.upgrade() else { return };
                let is_used = retained.is_used.swap(false, Ordering::Relaxed);
                if !is_used || interval == RETAINED_VIEW_INTERVALS {
                    return retained.view.store(None);
                }
            }
        });
        RetainedView(retained)
    }

    pub(crate) fn get(&self) -> Option<Arc<ReadView>> {
        self.0.is_used.store(true, Ordering::Relaxed);
        self.0.view.load_full()
    }
}

/// A handle through which watch streams send commands.
#[derive(Clone, Debug)]
pub(crate) struct WatchHandle {
    commands: mpsc::UnboundedSender<WatchCommand>,
    consumed: mpsc::UnboundedSender<(StreamId, usize)>,
    last_stream_id: Arc<AtomicU64>,
}

/// The member's end of a [`WatchHandle`].
#[derive(Debug)]
pub(crate) struct WatchReceivers {
    pub(crate) commands: mpsc::UnboundedReceiver<WatchCommand>,
    /// A separate queue, because these frequent reports seldom need to wake the replica.
    pub(crate) consumed: mpsc::UnboundedReceiver<(StreamId, usize)>,
}

impl WatchHandle {
    pub(crate) fn new() -> (WatchHandle, WatchReceivers) {
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let (consumed, consumed_rx) = mpsc::unbounded_channel();
        let receivers = WatchReceivers { commands: commands_rx, consumed: consumed_rx };
        (WatchHandle { commands, consumed, last_stream_id: Arc::default() }, receivers)
    }

    /// Opens a stream.
    pub(crate) fn open(
        &self,
        permit: Reservation,
    ) -> (StreamId, mpsc::UnboundedReceiver<MessageToWatchStream>) {
        let stream = StreamId(self.last_stream_id.fetch_add(1, Ordering::Relaxed) + 1);
        let (sender, receiver) = mpsc::unbounded_channel();
        self.send(WatchCommand::Open { stream, sender, _permit: permit });
        (stream, receiver)
    }

    /// Reports that responses of this total weight have left the stream's queue.
    pub(crate) fn report_consumed(&self, stream: StreamId, weight: usize) {
        let _ = self.consumed.send((stream, weight));
    }

    /// Send errors are ignored: a stopped member has already ended all streams.
    pub(crate) fn send(&self, command: WatchCommand) {
        let _ = self.commands.send(command);
    }
}

/// The total number of events in `responses`, without those of large revisions.
pub(crate) fn count_events(responses: &[WatchResponse]) -> usize {
    let count = |response: &WatchResponse| match &response.payload {
        WatchPayload::Events { events, .. } => events.len(),
        _ => 0,
    };
    responses.iter().map(count).sum()
}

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

use crate::budget::Reservation;
use etcd_member::WatchStreamRequest;
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchPayload, WatchResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;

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
    /// Ends the stream with this error.
    End(KnownError),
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

/// The total number of events in `responses`.
pub(crate) fn count_events(responses: &[WatchResponse]) -> usize {
    let count = |response: &WatchResponse| match &response.payload {
        WatchPayload::Events { events, .. } => events.len(),
        _ => 0,
    };
    responses.iter().map(count).sum()
}

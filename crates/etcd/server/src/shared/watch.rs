//! Connects client watch streams to the replica task.
//!
//! ```text
//!   WatchService ─ WatchCommand ▶ Streams (replica loop) ─ MessageToWatchStream ▶ WatchService ──▶ HTTP/2
//!    one per client stream        keyspace::WatchDispatcher                       one bounded queue per stream
//!         ╰────────────────────── consumed ◀──────────────────────────────────────────╯
//! ```
//!
//! A slow client never blocks the member. Unread events are queued up to the stream's limit. Beyond that, the watcher keeps only
//! a cursor and replays the history when the client resumes reading.

use crate::budget::BudgetReservation;
use etcd_member::WatchStreamRequest;
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchResponse};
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
        _permit: BudgetReservation,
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
    /// An unsolicited message, such as events.
    Notification(WatchResponse),
    /// Ends the stream with this error.
    End(KnownError),
}

/// A handle through which watch streams send commands.
#[derive(Clone, Debug)]
pub(crate) struct WatchHandle {
    commands: mpsc::UnboundedSender<WatchCommand>,
    last_stream_id: Arc<AtomicU64>,
}

impl WatchHandle {
    pub(crate) fn new() -> (WatchHandle, mpsc::UnboundedReceiver<WatchCommand>) {
        let (commands, receiver) = mpsc::unbounded_channel();
        (WatchHandle { commands, last_stream_id: Arc::default() }, receiver)
    }

    /// Opens a stream.
    pub(crate) fn open(&self, permit: BudgetReservation) -> (StreamId, mpsc::UnboundedReceiver<MessageToWatchStream>) {
        let stream = StreamId(self.last_stream_id.fetch_add(1, Ordering::Relaxed) + 1);
        let (sender, receiver) = mpsc::unbounded_channel();
        self.send(WatchCommand::Open { stream, sender, _permit: permit });
        (stream, receiver)
    }

    /// Send errors are ignored: a stopped member has already ended all streams.
    pub(crate) fn send(&self, command: WatchCommand) {
        let _ = self.commands.send(command);
    }
}

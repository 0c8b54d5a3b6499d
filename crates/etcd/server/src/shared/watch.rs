//! Connects clients' watch streams to the replica's task.
//!
//! ```text
//!   WatchService ─ WatchCommand ▶ Streams, beside the replica ─ MessageToWatchStream ▶ WatchService ──▶ HTTP/2
//!    one per client stream        keyspace::WatchDispatcher                            a queue per stream, as long as its room
//!         ╰────────────────────── took ◀─────────────────────────────────────────────────╯
//! ```
//!
//! Nobody waits for a client: what it does not take stays in its stream's queue up to the stream's room, and beyond that the watcher
//! is left behind with nothing but a cursor, to replay the history when the client reads again.

use crate::budget::BudgetShare;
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
        /// Its id.
        stream: StreamId,
        /// The channel for messages to the stream.
        said: mpsc::UnboundedSender<MessageToWatchStream>,
        /// Its place in the queue.
        _place: BudgetShare,
    },
    /// The client asks for something.
    Request(StreamId, WatchStreamRequest),
    /// The member stops: streams end.
    Stop,
}

/// A message from the member to a watch stream.
#[derive(Debug)]
pub(crate) enum MessageToWatchStream {
    /// The answer to a request; some have none.
    Answer(Option<WatchResponse>),
    /// Something that happened.
    News(WatchResponse),
    /// The stream ends.
    End(KnownError),
}

/// A handle through which watch streams send commands.
#[derive(Clone, Debug)]
pub(crate) struct WatchHandle {
    asks: mpsc::UnboundedSender<WatchCommand>,
    last: Arc<AtomicU64>,
}

impl WatchHandle {
    pub(crate) fn new() -> (WatchHandle, mpsc::UnboundedReceiver<WatchCommand>) {
        let (asks, received) = mpsc::unbounded_channel();
        (WatchHandle { asks, last: Arc::default() }, received)
    }

    /// Opens a stream.
    pub(crate) fn open(&self, place: BudgetShare) -> (StreamId, mpsc::UnboundedReceiver<MessageToWatchStream>) {
        let stream = StreamId(self.last.fetch_add(1, Ordering::Relaxed) + 1);
        let (said, hears) = mpsc::unbounded_channel();
        self.tell(WatchCommand::Open { stream, said, _place: place });
        (stream, hears)
    }

    /// Passes on what a stream asks. A member that is gone has ended all streams.
    pub(crate) fn tell(&self, ask: WatchCommand) {
        let _ = self.asks.send(ask);
    }
}

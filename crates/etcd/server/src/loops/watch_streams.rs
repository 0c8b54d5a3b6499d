//! Open watch streams. Housekeeping handles their requests and produces their responses.

use crate::metrics::Metrics;
use crate::shared::watch::{MessageToWatchStream, WatchCommand};
use etcd_member::{Housekeeping, WatchStreamRequest};
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchPayload, WatchResponse};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// Maximum number of commands received per poll.
const BATCH_MAX: usize = 1024;

pub(crate) struct Streams {
    senders: HashMap<StreamId, mpsc::UnboundedSender<MessageToWatchStream>>,
    commands: mpsc::UnboundedReceiver<WatchCommand>,
    /// Commands received but not yet handled.
    received: Vec<WatchCommand>,
    stopped: bool,
    metrics: Arc<Metrics>,
}

impl Streams {
    pub(crate) fn new(commands: mpsc::UnboundedReceiver<WatchCommand>, metrics: Arc<Metrics>) -> Streams {
        Streams { senders: HashMap::new(), commands, received: Vec::new(), stopped: false, metrics }
    }

    /// Receives queued commands. Returns true if there were any.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        matches!(self.commands.poll_recv_many(cx, &mut self.received, BATCH_MAX), Poll::Ready(count) if count > 0)
    }

    /// Forwards the received commands to housekeeping.
    pub(crate) fn forward_commands<Proof: Copy>(&mut self, housekeeping: &mut Housekeeping<Proof>) {
        for command in self.received.drain(..) {
            match command {
                WatchCommand::Open { sender, .. } if self.stopped => {
                    let _ = sender.send(MessageToWatchStream::End(KnownError::Stopped));
                }
                WatchCommand::Open { stream, sender, .. } => {
                    self.senders.insert(stream, sender);
                    housekeeping.on_stream(stream, WatchStreamRequest::Open);
                }
                WatchCommand::Request(stream, request) => {
                    if request == WatchStreamRequest::Close {
                        self.senders.remove(&stream);
                    }
                    housekeeping.on_stream(stream, request);
                }
                WatchCommand::Stop => {
                    self.stopped = true;
                    for &stream in self.senders.keys() {
                        housekeeping.on_stream(stream, WatchStreamRequest::Close);
                    }
                }
            }
        }
    }

    pub(crate) fn send(&self, stream: StreamId, message: MessageToWatchStream) {
        let Some(sender) = self.senders.get(&stream) else { return };
        let events = match &message {
            MessageToWatchStream::Notification(WatchResponse { payload: WatchPayload::Events { events, .. }, .. }) => {
                events.len()
            }
            _ => 0,
        };
        // If the stream is gone, its close request is on the way.
        if sender.send(message).is_ok() {
            self.metrics.watches.pending(events);
        }
    }

    /// Ends all streams if the member is stopping. Called after all responses have been sent.
    pub(crate) fn end_if_stopped(&mut self) {
        if self.stopped {
            for (_, sender) in self.senders.drain() {
                let _ = sender.send(MessageToWatchStream::End(KnownError::Stopped));
            }
        }
    }
}

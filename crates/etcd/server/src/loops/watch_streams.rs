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
const BATCH: usize = 1024;

pub(crate) struct Streams {
    outlets: HashMap<StreamId, mpsc::UnboundedSender<MessageToWatchStream>>,
    asks: mpsc::UnboundedReceiver<WatchCommand>,
    /// Commands received but not yet handled.
    taken: Vec<WatchCommand>,
    stopped: bool,
    metrics: Arc<Metrics>,
}

impl Streams {
    pub(crate) fn new(asks: mpsc::UnboundedReceiver<WatchCommand>, metrics: Arc<Metrics>) -> Streams {
        Streams { outlets: HashMap::new(), asks, taken: Vec::new(), stopped: false, metrics }
    }

    /// Receives queued commands. Returns true if there were any.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        matches!(self.asks.poll_recv_many(cx, &mut self.taken, BATCH), Poll::Ready(count) if count > 0)
    }

    /// Forwards the received commands to housekeeping.
    pub(crate) fn pass_on<Proof: Copy>(&mut self, housekeeping: &mut Housekeeping<Proof>) {
        for ask in self.taken.drain(..) {
            match ask {
                WatchCommand::Open { said, .. } if self.stopped => {
                    let _ = said.send(MessageToWatchStream::End(KnownError::Stopped));
                }
                WatchCommand::Open { stream, said, .. } => {
                    self.outlets.insert(stream, said);
                    housekeeping.on_stream(stream, WatchStreamRequest::Open);
                }
                WatchCommand::Request(stream, request) => {
                    if request == WatchStreamRequest::Close {
                        self.outlets.remove(&stream);
                    }
                    housekeeping.on_stream(stream, request);
                }
                WatchCommand::Stop => {
                    self.stopped = true;
                    for &stream in self.outlets.keys() {
                        housekeeping.on_stream(stream, WatchStreamRequest::Close);
                    }
                }
            }
        }
    }

    pub(crate) fn tell(&self, stream: StreamId, said: MessageToWatchStream) {
        let Some(outlet) = self.outlets.get(&stream) else { return };
        let events = match &said {
            MessageToWatchStream::News(WatchResponse { what: WatchPayload::Events { events, .. }, .. }) => events.len(),
            _ => 0,
        };
        // If the stream is gone, its close request is on the way.
        if outlet.send(said).is_ok() {
            self.metrics.watches.pending(events);
        }
    }

    /// Ends all streams if the member is stopping. Called after all responses have been sent.
    pub(crate) fn settle(&mut self) {
        if self.stopped {
            for (_, outlet) in self.outlets.drain() {
                let _ = outlet.send(MessageToWatchStream::End(KnownError::Stopped));
            }
        }
    }
}

//! Clients' open watch streams. Their requests go to the housekeeping, and their responses come from it.

use crate::metrics::Metrics;
use crate::shared::watch::{MessageToWatchStream, WatchCommand};
use etcd_member::{Housekeeping, WatchStreamRequest};
use etcd_wire::error::KnownError;
use keyspace::{StreamId, WatchPayload, WatchResponse};
use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// So many asks are taken at a time.
const BATCH: usize = 1024;

/// All open streams.
pub(crate) struct Streams {
    /// The channel for messages to each stream.
    outlets: HashMap<StreamId, mpsc::UnboundedSender<MessageToWatchStream>>,
    asks: mpsc::UnboundedReceiver<WatchCommand>,
    /// What was asked and not looked at yet.
    taken: Vec<WatchCommand>,
    stopped: bool,
    metrics: Arc<Metrics>,
}

impl Streams {
    pub(crate) fn new(asks: mpsc::UnboundedReceiver<WatchCommand>, metrics: Arc<Metrics>) -> Streams {
        Streams { outlets: HashMap::new(), asks, taken: Vec::new(), stopped: false, metrics }
    }

    /// Takes what was asked; true if there is anything.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        matches!(self.asks.poll_recv_many(cx, &mut self.taken, BATCH), Poll::Ready(count) if count > 0)
    }

    /// Passes on what was asked.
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

    /// Tells a stream something.
    pub(crate) fn tell(&self, stream: StreamId, said: MessageToWatchStream) {
        let Some(outlet) = self.outlets.get(&stream) else { return };
        let events = match &said {
            MessageToWatchStream::News(WatchResponse { what: WatchPayload::Events { events, .. }, .. }) => events.len(),
            _ => 0,
        };
        // A stream that is gone is about to say so.
        if outlet.send(said).is_ok() {
            self.metrics.watches.pending(events);
        }
    }

    /// All was told: if the member stops, that is the last.
    pub(crate) fn settle(&mut self) {
        if self.stopped {
            for (_, outlet) in self.outlets.drain() {
                let _ = outlet.send(MessageToWatchStream::End(KnownError::Stopped));
            }
        }
    }
}

//! The response body of a stream that a peer dialed. It carries framed messages to the peer for the
//! lifetime of the connection.

use super::chunks::Chunks;
use super::framing::Encoder;
use super::link::{OpenStream, StreamEnd};
use super::outbox::QueueReader;
use super::watchdog::WriteTimedOutFlag;
use super::{Peer, TransportState};
use consensus::{EntrySink, GatherBuffer};
use etcd_wire::peer::Envelope;
use etcd_wire::peer::http::StreamType;
use hyper::body::{Body, Frame};
use prometheus_client::metrics::counter::Counter;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// Interval between link heartbeats, regardless of other traffic: a third of the reader's idle
/// timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(5_000 / 3);
/// Approximate size of one socket write.
const BATCH_BYTES: usize = 256 << 10;
/// Buffer space reserved for a typical message.
const MESSAGE_BYTES_RESERVED: usize = 2 << 10;

pub(crate) struct StreamBody {
    shared: Arc<TransportState>,
    peer: Arc<Peer>,
    queue: QueueReader,
    encoder: Encoder,
    stream: OpenStream,
    heartbeat: Pin<Box<Sleep>>,
    timed_out: WriteTimedOutFlag,
    /// Bytes sent to this peer.
    sent: Counter,
}

impl StreamBody {
    /// Creates the body for a stream that `peer` opened with `headers`.
    pub(crate) fn new(
        shared: Arc<TransportState>,
        peer: Arc<Peer>,
        kind: StreamType,
        headers: &hyper::HeaderMap,
        timed_out: WriteTimedOutFlag,
    ) -> StreamBody {
        let queue = peer.outbox(kind).attach();
        let stream = peer.link.open_stream(headers);
        let heartbeat = Box::pin(sleep(HEARTBEAT_INTERVAL));
        let sent = shared.metrics.peer_sent(peer.id);
        StreamBody {
            shared,
            peer,
            queue,
            encoder: Encoder::new(kind),
            stream,
            heartbeat,
            timed_out,
            sent,
        }
    }
}

impl Body for StreamBody {
    type Data = Chunks;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunks>, Infallible>>> {
        let this = &mut *self;
        if this.stream.is_stale() {
            return Poll::Ready(None);
        }

        let mut batch = GatherBuffer::default();
        while batch.written() < BATCH_BYTES {
            match this.queue.poll_next(cx) {
                Poll::Ready(Some(message)) => {
                    batch.owned_mut().reserve(MESSAGE_BYTES_RESERVED);
                    let envelope =
                        Envelope { from: this.shared.identity.me, to: this.peer.id, message };
                    this.encoder.encode(&envelope, &mut batch);
                }
                Poll::Ready(None) if batch.written() > 0 => break,
                // A newer connection takes over, so this close does not indicate a peer failure.
                Poll::Ready(None) => {
                    this.stream.set_end(StreamEnd::Abandoned);
                    return Poll::Ready(None);
                }
                Poll::Pending => break,
            }
        }

        if this.heartbeat.as_mut().poll(cx).is_ready() {
            this.heartbeat.as_mut().reset(Instant::now() + HEARTBEAT_INTERVAL);
            // Poll the new deadline, so that the timer wakes this task.
            let _ = this.heartbeat.as_mut().poll(cx);
            this.encoder.encode_link_heartbeat(&mut batch);
        }

        if batch.written() == 0 {
            return Poll::Pending;
        }
        this.sent.inc_by(batch.written() as u64);
        Poll::Ready(Some(Ok(Frame::data(Chunks::new(batch.into_chunks())))))
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        // The peer stopped reading but did not close the connection.
        if self.timed_out.is_set() {
            self.stream.set_end(StreamEnd::Abandoned);
        }
    }
}

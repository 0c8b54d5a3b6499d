//! The responses of a streaming call, encoded and counted for any transport.

use super::call_metrics::{CallMetricsGuard, MethodMetrics};
use super::observer::CallObserver;
use crate::budget::Reservation;
use crate::listen::limits::{Budgets, SMALL_MESSAGE_BYTES, response_too_large};
use bytes::Bytes;
use etcd_wire::grpc::{OutgoingMessage, PREFIX_BYTES};
use futures_util::StreamExt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

/// Size at which a batch of ready messages is returned. A piece of a watch response has this size,
/// and stays a small message even if the head of another response follows it.
pub(super) const BATCH_BYTES: usize = SMALL_MESSAGE_BYTES - 256;

/// The reservations for a stream and, unless its requests are streamed too, for its request.
pub(super) type Reservations = (Reservation, Option<Reservation>);

/// An open streaming call. Dropping it cancels the call.
pub(crate) struct ResponseStream {
    /// Becomes `Err` with the call's final status after the last message.
    pub(super) messages: Result<BoxStream<OutgoingMessage>, Status>,
    /// Bytes of the last message that have not been returned. Only a watch stream yields a message
    /// in pieces.
    pub(super) unfinished_bytes: usize,
    pub(super) call: CallMetricsGuard<Arc<MethodMetrics>>,
    /// Counts the unread responses of a subscription. Other methods reserve memory before they
    /// read.
    pub(super) budgets: Option<Arc<Budgets>>,
    /// Present for a snapshot or a range.
    pub(super) observer: Option<Box<CallObserver<'static>>>,
    /// Present for a subscription.
    pub(super) subscriber: Option<Arc<CallObserver<'static>>>,
    pub(super) sent_bytes: usize,
    pub(super) _reservations: Reservations,
}

impl ResponseStream {
    /// The messages that are ready, each with its gRPC prefix; `None` after the last. A message may
    /// continue in the next batch, but its prefix does not.
    pub(crate) async fn next_batch(&mut self) -> Result<Option<Bytes>, Status> {
        poll_fn(|cx| self.poll_batch(cx)).await
    }

    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES
            && let Ok(messages) = &mut self.messages
            && let Poll::Ready(next) = messages.poll_next_unpin(cx)
        {
            // The end of the messages is stored as an OK status.
            match next.unwrap_or_else(|| Err(Status::ok(""))).and_then(encode) {
                Ok(message) if batch.is_empty() => batch = message,
                Ok(message) => batch.extend_from_slice(&message),
                Err(status) => self.messages = Err(status),
            }
        }

        // Send the messages that are ready before the final status, which waits in `self.messages`
        // for the next poll.
        if !batch.is_empty() {
            self.count(&batch);
            return Poll::Ready(Ok(Some(match &self.budgets {
                Some(budgets) => budgets.text(batch),
                None => batch.into(),
            })));
        }

        let Err(status) = &self.messages else { return Poll::Pending };
        self.call.finish(status.code());
        if let Some(mut observer) = self.observer.take() {
            observer.finish(if status.code() == Code::Ok {
                Ok(self.sent_bytes)
            } else {
                Err(status)
            });
        }
        Poll::Ready(if status.code() == Code::Ok { Ok(None) } else { Err(status.clone()) })
    }

    /// Counts a batch, and the messages that start in it.
    fn count(&mut self, batch: &[u8]) {
        let started = batch.get(self.unfinished_bytes..).unwrap_or_default();
        let (messages, bytes) =
            message_sizes(started).fold((0, 0), |(count, sum), size| (count + 1, sum + size));
        self.unfinished_bytes = self.unfinished_bytes + bytes - batch.len();

        self.call.sent(messages, batch.len());
        self.sent_bytes += batch.len();
        if let Some(subscriber) = self.subscriber.as_ref().filter(|_| messages > 0) {
            subscriber.count_stream_responses(started, bytes);
        }
    }
}

fn encode(message: OutgoingMessage) -> Result<Vec<u8>, Status> {
    Some(message.into_framed())
        .filter(|bytes| u32::try_from(bytes.len()).is_ok())
        .ok_or_else(response_too_large)
}

/// The size of each message that starts in `batch`, including its prefix.
fn message_sizes(mut batch: &[u8]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let &[_, length @ ..] = batch.first_chunk::<PREFIX_BYTES>()?;
        let bytes = PREFIX_BYTES + u32::from_be_bytes(length) as usize;
        batch = batch.get(bytes..).unwrap_or_default();
        Some(bytes)
    })
}

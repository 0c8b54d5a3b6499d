//! Receives request messages. A large one waits for memory while flow control keeps its data at the
//! client.
//!
//! A slow upload counts with the bytes that have arrived, and its announced size counts only in its
//! first second. A complete large request counts three times, for its copies in the log.

use super::frozen::{CHECK_INTERVAL, FROZEN_TIME};
use super::retry::overloaded;
use super::{Budgets, SMALL_MESSAGE_BYTES};
use crate::budget::{Budget, Reservation};
use bytes::Bytes;
use http_body_util::BodyExt;
use http2::MemoryReservation;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use tonic::body::Body;

/// Time for which the bytes that an admitted message still lacks count as in transit. Otherwise all
/// messages of a burst would begin at once, and fill the memory with fragments.
const TRANSIT_TIME: Duration = Duration::from_secs(1);
/// Memory per byte of a complete message: a write is copied into its log entry and into the buffer
/// of the WAL.
pub(super) const COPIES: usize = 3;
/// Maximum size of a stream's buffer that is not counted.
const UNCOUNTED_BYTES: usize = 1 << 10;

/// The memory of one large message.
pub(crate) struct Upload {
    requests: Budget,
    reservation: Reservation,
    in_transit_until: Instant,
}

impl Upload {
    /// Waits until a message of at most `bytes_max` is admitted.
    pub(crate) async fn begin(requests: &Budget, bytes_max: usize) -> Upload {
        let reservation = requests.reserve(COPIES * bytes_max).await;
        Upload {
            requests: requests.clone(),
            reservation,
            in_transit_until: Instant::now() + TRANSIT_TIME,
        }
    }

    /// Awaits the chunk that follows `received` bytes. A slow message holds only what has arrived,
    /// and takes a chunk when all its rest would fit.
    pub(crate) async fn receive(
        &mut self,
        received: usize,
        bytes_max: usize,
        chunk: impl Future<Output = Result<Option<Bytes>, Status>>,
    ) -> Result<Option<Bytes>, Status> {
        let mut chunk = pin!(chunk);
        if self.reservation.amount() >= COPIES * bytes_max
            && let Ok(chunk) = timeout_at(self.in_transit_until, &mut chunk).await
        {
            return chunk;
        }
        self.reservation.resize(received);

        let since = Instant::now();
        let chunk = loop {
            let starvations = self.requests.starvations();
            match timeout(CHECK_INTERVAL, &mut chunk).await {
                Ok(chunk) => break chunk?,
                Err(_)
                    if since.elapsed() >= FROZEN_TIME
                        && self.requests.starvations() != starvations =>
                {
                    return Err(overloaded());
                }
                Err(_) => {}
            }
        };
        if let Some(chunk) = &chunk {
            self.reservation
                .merge(self.requests.reserve((COPIES * bytes_max).saturating_sub(received)).await);
            self.reservation.resize(received + chunk.len());
        }
        Ok(chunk)
    }

    /// The reservation for the complete message, which has `bytes`.
    pub(crate) fn finish(mut self, bytes: usize) -> Reservation {
        self.reservation.resize(COPIES * bytes);
        self.reservation
    }
}

/// Appends to a message of at most `bytes_max`. The buffer grows in few steps, because the
/// allocator retains each outgrown one for a while.
pub(crate) fn append(buffer: &mut Vec<u8>, chunk: &[u8], bytes_max: usize) {
    let needed = buffer.len() + chunk.len();
    if needed > buffer.capacity() && needed <= bytes_max {
        buffer.reserve_exact(bytes_max.min(4 * needed) - buffer.len());
    }
    buffer.extend_from_slice(chunk);
}

/// Collects a request body until a message is complete. It frees its memory as messages are
/// consumed.
pub(crate) struct RequestBuffer {
    body: Body,
    bytes: Vec<u8>,
    /// Offset of the first unread byte.
    start: usize,
    requests: Budget,
    /// Covers the bytes while a large message arrives.
    upload: Option<Box<Upload>>,
    /// Covers them otherwise.
    buffered: MemoryReservation,
}

impl RequestBuffer {
    pub(crate) fn new(body: Body, budgets: &Budgets) -> RequestBuffer {
        let requests = budgets.requests.clone();
        let buffered = budgets.buffers();
        RequestBuffer { body, bytes: Vec::new(), start: 0, requests, upload: None, buffered }
    }

    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Appends the next chunk of a message that has at most `bytes_max`. Returns false at the end
    /// of the body.
    pub(crate) async fn fill(&mut self, bytes_max: usize) -> Result<bool, Status> {
        if self.upload.is_none() && bytes_max > SMALL_MESSAGE_BYTES {
            self.upload = Some(Box::new(Upload::begin(&self.requests, bytes_max).await));
            (self.buffered)(0);
        }
        let received = self.unread().len();
        let chunk = async {
            Ok(self
                .body
                .frame()
                .await
                .transpose()?
                .map(|frame| frame.into_data().unwrap_or_default()))
        };
        let chunk = match &mut self.upload {
            Some(upload) => Box::pin(upload.receive(received, bytes_max, chunk)).await,
            None => chunk.await,
        };
        let Some(chunk) = chunk? else {
            self.body = Body::empty();
            return Ok(false);
        };

        append(&mut self.bytes, &chunk, self.start + bytes_max);
        if self.upload.is_some() || self.charge_buffered() { Ok(true) } else { Err(overloaded()) }
    }

    /// Drops `count` bytes. Returns their reservation if they were a large message.
    pub(crate) fn consume(&mut self, count: usize) -> Option<Reservation> {
        self.start += count;
        if self.start >= self.unread().len() {
            self.bytes = self.unread().to_vec();
            self.start = 0;
        }
        self.charge_buffered();
        self.upload.take().map(|upload| upload.finish(count))
    }

    fn charge_buffered(&mut self) -> bool {
        (self.buffered)(self.bytes.len().saturating_sub(UNCOUNTED_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use replica::FairShare;
    use std::future::pending;

    #[tokio::test]
    async fn slow_upload_holds_only_what_has_arrived() {
        const MIB: usize = 1 << 20;
        let slow = Budget::new(FairShare::bytes(0, COPIES * MIB));
        let mut first = Upload::begin(&slow, MIB).await;
        let _second = Upload::begin(&slow, MIB).await;
        let other = slow.for_new_connection();
        let _third = other.charge(MIB / 2);
        assert!(Upload::begin(&other, MIB).now_or_never().is_none());
        tokio::select! {
            _ = first.receive(100, MIB, pending()) => panic!("a slow upload must not fail"),
            _ = Upload::begin(&other, MIB) => {}
        }
    }
}

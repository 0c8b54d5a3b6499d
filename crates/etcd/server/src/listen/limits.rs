//! Shares the member's memory and queues among client connections, each resource by the rule of
//! [`FairShare`].
//!
//! A call takes the [`Budgets`] in the order of their fields, so waiting for one never keeps a
//! later one from being released. [`retry`] describes the errors.

pub(super) mod frozen;
pub(super) mod retry;
pub(super) mod upload;

use crate::budget::{Budget, Reservation};
use crate::config::Config;
use crate::shared::workers::pool_threads;
use bytes::Bytes;
use etcd_wire::error::{ClientError, KnownError};
use http2::MemoryReservation;
use replica::FairShare;
use retry::overloaded;
use tonic::Status;

/// Maximum of [`Budgets::calls`]. It admits a fleet with 100,000 watch streams and a million
/// watchers.
const CALLS_BYTES_MAX: usize = 2 << 30;
/// Maximum of [`Budgets::requests`].
const REQUESTS_BYTES_MAX: usize = 256 << 20;
/// The limits of [`Budgets::writes`], [`Budgets::queue`] and [`Budgets::deferrable`].
const WRITES_BYTES: usize = 8 << 20;
const QUEUE_SLOTS: usize = 512;
const DEFERRABLE_SLOTS: usize = 512;

/// Extra limit for the buffers and messages of open calls and, above them, for logins and
/// keep-alive streams: other calls must not cost a client its leases.
const BUFFER_HEADROOM_BYTES: usize = 16 << 20;
const SESSION_HEADROOM_BYTES: usize = 32 << 20;

/// Approximate memory of an open call.
pub(crate) const CALL_BYTES: usize = 4 << 10;
/// Memory charged for a long-lived call. An idle gRPC stream takes about 6 KiB, a gateway stream 9
/// KiB, and a waiting `Lock` 12 KiB.
const STREAM_BYTES: usize = 12 << 10;
/// Maximum size of a message that counts as part of its call, and never waits for memory.
pub(crate) const SMALL_MESSAGE_BYTES: usize = 16 << 10;

/// One connection's accounts.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// Bytes of open calls, watchers and connection buffers. Waiting takes this memory too, so a
    /// new call is rejected instead.
    pub(crate) calls: Budget,
    /// Bytes of large requests, from their first chunk to the end of their call.
    pub(crate) requests: Budget,
    /// Slots for commands whose response may be deferred. Each pins a view until a worker starts
    /// the response.
    pub(crate) deferrable: Budget,
    /// Bytes of writes that await their response. They are ahead of another connection's write in
    /// the log.
    pub(crate) writes: Budget,
    /// Slots for writes that the replica has not taken yet. They do not cover replication, so
    /// distance costs no throughput.
    pub(crate) queue: Budget,
    /// Slots for jobs of the two pools of workers.
    pub(crate) readers: Budget,
    pub(crate) scanners: Budget,
    /// Bytes of responses, until flow control has admitted their last byte.
    pub(crate) responses: Budget,
}

/// How a call is charged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    Short,
    LongLived,
    /// A client needs it to keep its leases.
    Session,
}

impl Budgets {
    pub(crate) fn new(config: &Config) -> Budgets {
        // Allows for the message's overhead, and for JSON.
        let request_bytes_max = 2 * config.max_request_bytes.clamp(1 << 20, i32::MAX as usize);
        let memory = |divisor, bytes_max, step_max| {
            Budget::new(FairShare::bytes(config.memory_limit.share(divisor, bytes_max), step_max))
        };
        let slots = |limit| Budget::new(FairShare::slots(limit));
        Budgets {
            calls: memory(2, CALLS_BYTES_MAX, request_bytes_max),
            requests: memory(4, REQUESTS_BYTES_MAX, upload::COPIES * request_bytes_max),
            deferrable: slots(DEFERRABLE_SLOTS),
            writes: slots(WRITES_BYTES),
            queue: slots(QUEUE_SLOTS),
            readers: slots(4 * pool_threads()),
            scanners: slots(4 * pool_threads()),
            responses: Budget::favoring_prompt(FairShare::bytes(
                config.memory_limit.share(4, config.unsent_bytes_max),
                SMALL_MESSAGE_BYTES,
            )),
        }
    }

    pub(crate) fn for_new_connection(&self) -> Budgets {
        Budgets {
            calls: self.calls.for_new_connection(),
            requests: self.requests.for_new_connection(),
            deferrable: self.deferrable.for_new_connection(),
            writes: self.writes.for_new_connection(),
            queue: self.queue.for_new_connection(),
            readers: self.readers.for_new_connection(),
            scanners: self.scanners.for_new_connection(),
            responses: self.responses.for_new_connection(),
        }
    }

    pub(crate) fn open_call(&self, kind: CallKind) -> Result<Reservation, Status> {
        match kind {
            CallKind::Short => self.reserve_for_call(CALL_BYTES, 0),
            CallKind::LongLived => self.reserve_for_call(STREAM_BYTES, 0),
            CallKind::Session => self.reserve_for_call(STREAM_BYTES, SESSION_HEADROOM_BYTES),
        }
    }

    /// The reservation for a decoded message, to be taken before decoding.
    pub(crate) fn decoded(&self, bytes: usize) -> Result<Reservation, Status> {
        if bytes > self.request_bytes_max() {
            // A retry cannot succeed.
            return Err(ClientError::from(KnownError::TooManyRequests).into());
        }
        self.reserve_for_call(bytes, BUFFER_HEADROOM_BYTES)
    }

    fn reserve_for_call(&self, bytes: usize, headroom: usize) -> Result<Reservation, Status> {
        if self.calls.admits_with_headroom(bytes, headroom) {
            Ok(self.calls.charge(bytes))
        } else {
            Err(overloaded())
        }
    }

    /// The reservation for buffers that a client can fill without asking.
    pub(crate) fn buffers(&self) -> MemoryReservation {
        let mut reservation = self.calls.charge(0);
        let bytes_max = self.request_bytes_max();
        Box::new(move |bytes| {
            bytes <= bytes_max && reservation.try_resize(bytes, BUFFER_HEADROOM_BYTES)
        })
    }

    /// The request memory that one connection can get.
    pub(crate) fn request_bytes_max(&self) -> usize {
        self.requests.limit() / 2
    }

    /// Charges a large buffer until it has been sent.
    pub(crate) fn text(&self, text: impl Into<Bytes>) -> Bytes {
        let text = text.into();
        if text.len() <= SMALL_MESSAGE_BYTES {
            text
        } else {
            self.responses.charge(text.len()).attach_to(text)
        }
    }

    /// Whether a subscription may send a message of `bytes` now.
    pub(crate) fn may_stream(&self, bytes: usize) -> bool {
        bytes <= SMALL_MESSAGE_BYTES || self.responses.admits(bytes)
    }
}

/// The error for a response that overflows gRPC's 32-bit length prefix.
pub(super) fn response_too_large() -> Status {
    Status::resource_exhausted("grpc: response exceeds 4 GiB; set a limit or use RangeStream")
}

/// Checks the size of a request message. The error matches Go's gRPC.
pub(super) fn check_message_size(bytes: usize, limit: usize) -> Result<(), Status> {
    if bytes > limit {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({bytes} vs. {limit})"
        )));
    }
    Ok(())
}

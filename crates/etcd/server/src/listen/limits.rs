//! Shares the member's memory and queues among client connections, each resource by the rule of
//! [`FairShare`].
//!
//! A call takes the [`Budgets`] in the order of their fields, so waiting for one never keeps a
//! later one from being released. [`retry`] describes the errors.
//!
//! Streams and calls share half of the memory limit. An idle stream never frees its memory, so a
//! call that had to compete with streams could be rejected forever. Each therefore has a budget of
//! its own, and calls may also use what the streams leave unused.
//!
//! Under a memory limit, unread responses and large requests may take a quarter of it each. Streams
//! get at most three quarters of their half. With a limit of 256 MiB, one connection can open about
//! 16,000 small calls or 2,000 large requests (4,000 or 1,200 if streams have all their memory),
//! and 5,600 watch streams. All connections together get about 11,000 watch streams.
//!
//! A connection that collected its last large response within a second may exceed the limit for
//! responses by half, so that many slow connections do not delay it.
//!
//! # Watch responses
//!
//! Over HTTP/2, a watch response is encoded in pieces as the client reads it, and never waits for
//! memory. Unread streams therefore delay no other watch of their connection.
//!
//! | Response | Memory of its stream |
//! |---|---|
//! | A revision that is streamed from the store, which reads it twice per watcher | A piece of up to 2 MiB. While response memory is scarce 16 KiB, for each of which the value is read again |
//! | JSON over HTTP/2 | The JSON of 16 KiB |
//! | JSON over HTTP/1.1 or a WebSocket | The JSON of one response of up to 8 MiB, or of 256 KiB of a larger one. It waits for response memory |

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

/// Maximum of [`Budgets::streams`] and [`Budgets::calls`] together. It admits a fleet with 100,000
/// watch streams and about a million watchers.
const OPEN_BYTES_MAX: usize = 2 << 30;
/// The fraction of that memory which streams cannot take.
const CALLS_FRACTION: usize = 4;
/// Maximum of [`Budgets::requests`].
const REQUESTS_BYTES_MAX: usize = 256 << 20;
/// The limits of [`Budgets::writes`], [`Budgets::queue`] and [`Budgets::deferrable`].
const WRITES_BYTES: usize = 8 << 20;
const QUEUE_SLOTS: usize = 512;
const DEFERRABLE_SLOTS: usize = 512;

/// Extra limit for the buffers and messages of open calls and, above them, for logins and
/// keep-alive streams: other calls and streams must not cost a client its leases.
const BUFFER_HEADROOM_BYTES: usize = 16 << 20;
const SESSION_HEADROOM_BYTES: usize = 32 << 20;

/// Approximate memory of an open call.
pub(crate) const CALL_BYTES: usize = 4 << 10;
/// Measured memory of an idle watch stream, without its watchers.
const STREAM_BYTES: usize = 8 << 10;
/// Measured memory of an idle keep-alive stream.
const KEEP_ALIVE_BYTES: usize = 5 << 10;
/// Measured memory of a `Lock` that waits. An `Observe` takes 12 KiB.
const WAIT_BYTES: usize = 16 << 10;
/// Maximum of [`Budgets::streams`] that a connection gets even beyond the limit: two streams with a
/// watcher each.
const FIRST_STREAMS_BYTES: usize = 20 << 10;
/// Maximum size of a message that counts as part of its call, and never waits for memory.
pub(crate) const SMALL_MESSAGE_BYTES: usize = 16 << 10;

/// One connection's accounts.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// Bytes of calls that may stay open indefinitely, and of their watchers. A new one that does
    /// not fit is rejected.
    pub(crate) streams: Budget,
    /// A second account of [`Self::streams`], so that a connection's watches do not displace its
    /// keep-alive streams.
    keep_alives: Budget,
    /// Bytes of other calls, and of connection buffers. Waiting takes this memory too, so a new
    /// call is rejected instead.
    pub(crate) calls: Budget,
    /// Bytes of large requests, from their first chunk to the end of their call.
    pub(crate) requests: Budget,
    /// Slots for calls that list a part of the state. Most of them wait for the leader.
    pub(crate) listings: Budget,
    /// Slots for commands that read ranges of several keys. Each pins a view until a worker starts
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
    /// It has one response, and ends by itself.
    Short,
    /// Like `Short`, but a client needs it to keep its leases.
    Login,
    /// It streams a finite response.
    Download,
    /// It stays open until the client ends it.
    Stream,
    /// Like `Stream`, but a client needs it to keep its leases.
    KeepAlive,
    /// It waits for another client.
    Wait,
}

impl CallKind {
    /// Whether the call may stay open indefinitely.
    pub(crate) fn is_indefinite(self) -> bool {
        matches!(self, CallKind::Stream | CallKind::KeepAlive | CallKind::Wait)
    }
}

impl Budgets {
    pub(crate) fn new(config: &Config) -> Budgets {
        // Allows for the message's overhead, and for JSON.
        let request_bytes_max = 2 * config.max_request_bytes.clamp(1 << 20, i32::MAX as usize);
        let open_bytes = config.memory_limit.share(2, OPEN_BYTES_MAX);
        let calls_bytes = open_bytes / CALLS_FRACTION;
        let streams = Budget::new(
            FairShare::bytes(open_bytes - calls_bytes, request_bytes_max)
                .with_small_holding(FIRST_STREAMS_BYTES),
        );
        let slots = |limit| Budget::new(FairShare::slots(limit));
        Budgets {
            keep_alives: streams.for_new_connection(),
            streams,
            calls: Budget::new(FairShare::bytes(calls_bytes, 0)),
            requests: Budget::new(FairShare::bytes(
                config.memory_limit.share(4, REQUESTS_BYTES_MAX),
                upload::COPIES * request_bytes_max,
            )),
            listings: slots(4 * pool_threads()),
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
            streams: self.streams.for_new_connection(),
            keep_alives: self.streams.for_new_connection(),
            calls: self.calls.for_new_connection(),
            requests: self.requests.for_new_connection(),
            listings: self.listings.for_new_connection(),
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
            CallKind::Login => self.reserve_for_call(CALL_BYTES, SESSION_HEADROOM_BYTES),
            CallKind::Download => self.reserve_for_call(STREAM_BYTES, 0),
            CallKind::Stream => reserve(&self.streams, STREAM_BYTES, 0),
            CallKind::KeepAlive => {
                reserve(&self.keep_alives, KEEP_ALIVE_BYTES, SESSION_HEADROOM_BYTES)
            }
            CallKind::Wait => reserve(&self.streams, WAIT_BYTES, 0),
        }
    }

    /// The reservation for a decoded message, to be taken before decoding. `is_kept` means that its
    /// call may keep it indefinitely.
    pub(crate) fn decoded(&self, bytes: usize, is_kept: bool) -> Result<Reservation, Status> {
        if bytes > self.request_bytes_max() {
            // A retry cannot succeed.
            return Err(ClientError::from(KnownError::TooManyRequests).into());
        }
        if is_kept {
            reserve(&self.streams, bytes, 0)
        } else {
            self.reserve_for_call(bytes, BUFFER_HEADROOM_BYTES)
        }
    }

    fn reserve_for_call(&self, bytes: usize, headroom: usize) -> Result<Reservation, Status> {
        reserve(&self.calls, bytes, headroom + self.streams.unused())
    }

    /// The reservation for buffers that a client can fill without asking.
    pub(crate) fn buffers(&self) -> MemoryReservation {
        let mut reservation = self.calls.charge(0);
        let streams = self.streams.clone();
        let bytes_max = self.request_bytes_max();
        Box::new(move |bytes| {
            bytes <= bytes_max
                && reservation.try_resize(bytes, BUFFER_HEADROOM_BYTES + streams.unused())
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

fn reserve(budget: &Budget, bytes: usize, headroom: usize) -> Result<Reservation, Status> {
    if budget.admits_with_headroom(bytes, headroom) {
        Ok(budget.charge(bytes))
    } else {
        Err(overloaded())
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

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn budgets() -> Budgets {
        let mut config = Config::new("m1", "unused");
        config.memory_limit.bytes = Some(256 * MIB);
        Budgets::new(&config)
    }

    fn open(budgets: &Budgets, kind: CallKind, count: usize) -> Vec<Reservation> {
        (0..count).map_while(|_| budgets.open_call(kind).ok()).collect()
    }

    #[test]
    fn idle_streams_leave_an_admitted_client_its_calls_and_leases() {
        for kind in [CallKind::Stream, CallKind::KeepAlive, CallKind::Wait] {
            let client = budgets();
            let _own = open(&client, CallKind::Stream, 100);
            let fleet: Vec<_> =
                (0..20_000).map(|_| open(&client.for_new_connection(), kind, 8)).collect();
            assert!(matches!(fleet[19_999].len(), 1..=4), "only the first streams are exempt");
            assert!(client.open_call(CallKind::Stream).is_err());

            for kind in [CallKind::Short, CallKind::Login, CallKind::Download] {
                assert_eq!(open(&client, kind, 1000).len(), 1000);
            }
            assert!(client.decoded(2 * MIB, false).is_ok() && client.buffers()(2 * MIB));
            assert!(client.open_call(CallKind::KeepAlive).is_ok());
        }
    }

    #[test]
    fn calls_use_the_memory_that_streams_leave() {
        let client = budgets();
        let calls = || open(&client, CallKind::Short, usize::MAX).len() * CALL_BYTES;
        assert_eq!((calls() + MIB / 2) / MIB, 64);
        let _streams = client.for_new_connection().streams.charge(64 * MIB);
        assert_eq!((calls() + MIB / 2) / MIB, 32);
    }
}

//! Limits the memory of long-lived calls: open streams, their watchers, and unary calls that wait.

use super::retry::overloaded;
use super::uploads::UploadShare;
use crate::budget::{BudgetReservation, ByteBudget};
use runtime::memory_limit::MemoryLimit;
use tonic::{Extensions, Status};

/// Maximum stream memory of a member. It admits a fleet with 100,000 watch streams and a million watchers.
const MEMBER_BYTES_MAX: usize = 2 << 30;
/// Maximum stream memory of one connection.
const CONNECTION_BYTES_MAX: usize = 128 << 20;
/// Extra budget for logins and keep-alive streams, so that other calls cannot cost a client its leases.
const SESSION_HEADROOM_BYTES: usize = 16 << 20;
/// Memory charged for a long-lived call. An idle gRPC stream takes about 6 KiB, a gateway stream 9 KiB, and a waiting `Lock` 12 KiB.
pub(crate) const STREAM_BYTES: usize = 12 << 10;
/// Approximate memory of a watcher, without its keys.
pub(crate) const WATCHER_BYTES: usize = 512;

/// The stream memory that one connection may use, and its share of the upload queue. Clones share both.
#[derive(Clone, Debug)]
pub(crate) struct StreamBudget {
    member: ByteBudget,
    connection: ByteBudget,
    pub(crate) uploads: UploadShare,
}

/// A part of a [`StreamBudget`], released on drop.
pub(crate) struct StreamReservation {
    member: BudgetReservation,
    connection: BudgetReservation,
}

impl StreamBudget {
    pub(crate) fn new(memory: MemoryLimit) -> StreamBudget {
        StreamBudget {
            member: ByteBudget::new(memory.share(2, MEMBER_BYTES_MAX)),
            connection: ByteBudget::new(memory.share(4, CONNECTION_BYTES_MAX)),
            uploads: UploadShare::new(memory),
        }
    }

    /// The budget of another connection to the same member.
    pub(crate) fn for_new_connection(&self) -> StreamBudget {
        StreamBudget {
            member: self.member.clone(),
            connection: ByteBudget::new(self.connection.limit()),
            uploads: self.uploads.for_new_connection(),
        }
    }

    /// The budget of the connection that carries a streaming call.
    pub(crate) fn from_extensions(extensions: &Extensions) -> &StreamBudget {
        extensions.get().expect("the dispatcher attaches the connection's budget")
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<StreamReservation, Status> {
        self.reserve_with_headroom(bytes, 0)
    }

    /// The reservation for a call that a client needs to keep its leases.
    pub(crate) fn reserve_for_session(&self) -> Result<StreamReservation, Status> {
        self.reserve_with_headroom(STREAM_BYTES, SESSION_HEADROOM_BYTES)
    }

    fn reserve_with_headroom(&self, bytes: usize, headroom: usize) -> Result<StreamReservation, Status> {
        let (mut member, mut connection) = (self.member.force_reserve(0), self.connection.force_reserve(0));
        let fits = connection.resize(bytes, headroom) && member.resize(bytes, headroom);
        if fits { Ok(StreamReservation { member, connection }) } else { Err(overloaded()) }
    }
}

impl StreamReservation {
    pub(crate) fn bytes(&self) -> usize {
        self.member.bytes()
    }

    /// Returns false, and changes nothing, if either limit would be exceeded. Shrinking always succeeds.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let fits = self.connection.resize(bytes, 0) && self.member.resize(bytes, 0);
        if !fits {
            self.connection.resize(self.member.bytes(), 0);
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_limited_per_connection_and_per_member() {
        let fill = |budget: &StreamBudget| Vec::from_iter(std::iter::from_fn(|| budget.reserve(STREAM_BYTES).ok()));
        let last = StreamBudget::new(Default::default());
        let mut connections = Vec::from_iter((0..16).map(|_| fill(&last.for_new_connection())));
        assert!(connections.iter().all(|streams| streams.len() == 10_922));
        let mut rest = last.reserve((2 << 30) - 16 * 10_922 * STREAM_BYTES).unwrap();
        assert!(!rest.resize(rest.bytes() + 1) && rest.resize(0));
        assert!(last.reserve(2 << 20).is_err());
        let sessions = Vec::from_iter(std::iter::from_fn(|| last.reserve_for_session().ok()));
        assert_eq!(sessions.len(), ((2 << 30) + (16 << 20)) / STREAM_BYTES - 16 * 10_922);
        drop(sessions);
        connections.truncate(14);
        assert!(last.reserve((128 << 20) + 1).is_err() && last.reserve(128 << 20).is_ok());
    }
}

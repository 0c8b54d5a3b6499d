//! Lets concurrent linearizable reads share one read index request (Raft thesis §6.4).
//!
//! A read may share a request only until the replica dequeues it. After that, the read index may
//! precede a write that was acknowledged before the read arrived.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use keyspace::{PermissionQuery, Query};

/// The latest read index request. `Waiter` is the driver's handle for awaiting its outcome.
#[derive(Debug)]
pub struct SharedReadIndex<Waiter> {
    latest: Option<(Arc<RequestState>, Waiter)>,
}

/// A read index request in the replica's queue.
#[derive(Debug)]
pub struct ReadIndexRequest {
    state: Arc<RequestState>,
}

#[derive(Debug, Default)]
struct RequestState {
    is_started: AtomicBool,
    readers: AtomicU32,
}

impl<Waiter> Default for SharedReadIndex<Waiter> {
    fn default() -> SharedReadIndex<Waiter> {
        SharedReadIndex { latest: None }
    }
}

impl<Waiter: Clone> SharedReadIndex<Waiter> {
    /// Returns the waiter for a read that arrives now. Calls `enqueue` if the read needs a new
    /// request.
    pub fn join(&mut self, enqueue: impl FnOnce(ReadIndexRequest) -> Waiter) -> Waiter {
        self.latest.take_if(|(state, _)| state.is_started.load(Ordering::SeqCst));
        let (state, waiter) = self.latest.get_or_insert_with(|| {
            let state = Arc::<RequestState>::default();
            (state.clone(), enqueue(ReadIndexRequest { state }))
        });
        state.readers.fetch_add(1, Ordering::Relaxed);
        waiter.clone()
    }
}

impl ReadIndexRequest {
    /// The number of reads that share this request so far.
    pub fn readers(&self) -> u32 {
        self.state.readers.load(Ordering::Relaxed)
    }

    /// Closes the request to further reads. Returns a trivial query, which the replica must serve
    /// as a linearizable read.
    pub fn start(self) -> Query {
        self.state.is_started.store(true, Ordering::SeqCst);
        Query::CheckPermission(PermissionQuery::Authenticated)
    }
}

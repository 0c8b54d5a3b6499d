//! Ties a write to the client's call.
//!
//! A client whose call has ended continues on another member. If its write were sent later, it would overwrite newer ones. So a
//! [`CallHandle`] accompanies the write through all queues of its member, and each queue checks it when the write is dequeued.
//! A write that is in the log or on the network cannot be recalled.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering};

/// Shows whether a write's call has ended. Clones share their state. The default never ends.
#[derive(Clone, Debug, Default)]
pub struct CallHandle(Option<Arc<CallState>>);

/// Ends a call when it is dropped.
#[derive(Debug)]
pub struct CallGuard(CallHandle);

#[derive(Debug)]
struct CallState {
    has_ended: AtomicBool,
    tracks_outcome: bool,
}

impl CallHandle {
    /// Whether the call was canceled or has timed out.
    pub fn has_ended(&self) -> bool {
        self.0.as_ref().is_some_and(|state| state.has_ended.load(Ordering::Acquire))
    }

    pub(crate) fn end(&self) {
        if let Some(state) = &self.0 {
            state.has_ended.store(true, Ordering::Release);
        }
    }

    pub(crate) fn tracks_outcome(&self) -> bool {
        self.0.as_ref().is_some_and(|state| state.tracks_outcome)
    }
}

impl CallGuard {
    /// Begins a call.
    pub fn begin() -> CallGuard {
        CallGuard::new(false)
    }

    /// Begins a call whose write must be undone if it is applied late. If the write was sent, the request timeout only ends the
    /// call, and the replica waits much longer before it responds that the outcome is unknown.
    pub fn begin_tracking_outcome() -> CallGuard {
        CallGuard::new(true)
    }

    /// Returns a handle for the call's write.
    pub fn handle(&self) -> CallHandle {
        self.0.clone()
    }

    fn new(tracks_outcome: bool) -> CallGuard {
        CallGuard(CallHandle(Some(Arc::new(CallState { has_ended: AtomicBool::new(false), tracks_outcome }))))
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

//! Ties a write to the client's call.
//!
//! A client whose call has ended continues on another member. If its write were sent later, it
//! would overwrite newer ones. So a [`CallHandle`] accompanies the write through all queues of its
//! member, and each queue checks it when the write is dequeued. A write that is in the log or on
//! the network cannot be recalled.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering};

/// Shows whether a write's call has ended. Clones share their state. The default never ends.
#[derive(Clone, Debug, Default)]
pub struct CallHandle(Option<Arc<AtomicBool>>);

/// Ends a call when it is dropped.
#[derive(Debug)]
pub struct CallGuard(CallHandle);

impl CallHandle {
    /// Whether the call was canceled or has timed out.
    pub fn has_ended(&self) -> bool {
        self.0.as_ref().is_some_and(|has_ended| has_ended.load(Ordering::Acquire))
    }

    pub(crate) fn end(&self) {
        if let Some(has_ended) = &self.0 {
            has_ended.store(true, Ordering::Release);
        }
    }
}

impl From<Arc<AtomicBool>> for CallHandle {
    /// A handle whose call has ended while the flag is set.
    fn from(has_ended: Arc<AtomicBool>) -> CallHandle {
        CallHandle(Some(has_ended))
    }
}

impl CallGuard {
    /// Begins a call.
    pub fn begin() -> CallGuard {
        CallGuard(CallHandle(Some(Arc::default())))
    }

    /// Returns a handle for the call's write.
    pub fn handle(&self) -> CallHandle {
        self.0.clone()
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

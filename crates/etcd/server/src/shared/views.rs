//! The read view that the replica loop publishes to readers. See `etcd_member::Publisher` for the
//! publication rules.
//!
//! TLS, HTTP/2 and protobuf run in the connection's task (`runtime::threads`). Writes reach the
//! replica through one queue. Reads, including checksums and large ranges on other threads, use
//! this view, which is published through `arc-swap`. It holds copy-on-write clones of the index and
//! the recent values, and a commit of the data file.
//!
//! Over gRPC, a serializable read of a key in memory shares no lock or counter with other threads
//! (`metrics::sharded`), except with simple tokens, `--metrics=extensive` or clients older than
//! 3.4. Readers of the same key share its reference counts.

use arc_swap::{ArcSwapOption, Guard};
use etcd_storage::FrozenValues;
use std::num::NonZeroUsize;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A point-in-time view of the keyspace.
pub(crate) type ReadView = keyspace::ReadView<FrozenValues>;

/// Sends the view for a deferred response from the replica to the request handler.
pub(crate) type ViewSender = tokio::sync::oneshot::Sender<Arc<ReadView>>;

/// The slot that holds the published view. It is empty during some iterations of the replica loop.
pub(crate) struct PublishedView {
    view: ArcSwapOption<ReadView>,
    is_requested: AtomicBool,
    /// Whether a reader can run during an iteration, which takes a second thread.
    has_parallel_readers: bool,
}

/// A briefly borrowed view. Borrowing it writes to no shared memory.
pub(crate) struct BorrowedView(Guard<Option<Arc<ReadView>>>);

impl PublishedView {
    pub(crate) fn new(threads: NonZeroUsize) -> PublishedView {
        PublishedView {
            view: ArcSwapOption::empty(),
            is_requested: AtomicBool::new(false),
            has_parallel_readers: threads.get() > 1,
        }
    }

    pub(crate) fn publish(&self, view: ReadView) {
        self.view.store(Some(Arc::new(view)));
    }

    pub(crate) fn withdraw(&self) {
        self.view.store(None);
    }

    /// Returns whether another thread has requested the view since the last call.
    pub(crate) fn take_requested(&self) -> bool {
        self.is_requested.load(Ordering::Relaxed)
            && self.is_requested.swap(false, Ordering::Relaxed)
    }

    /// Returns `None` while the view is withdrawn.
    pub(crate) fn get(&self) -> Option<BorrowedView> {
        let view = self.view.load();
        if (view.is_none() || self.has_parallel_readers)
            && !self.is_requested.load(Ordering::Relaxed)
        {
            self.is_requested.store(true, Ordering::Relaxed);
        }
        view.is_some().then(|| BorrowedView(view))
    }
}

impl BorrowedView {
    /// Converts the borrow into an owned reference.
    pub(crate) fn into_owned(self) -> Arc<ReadView> {
        Arc::clone(&self)
    }
}

impl Deref for BorrowedView {
    type Target = Arc<ReadView>;

    fn deref(&self) -> &Arc<ReadView> {
        self.0.as_ref().expect("a borrowed view is never empty")
    }
}

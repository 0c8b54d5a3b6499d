//! The published view of the keys, which the replica's thread shares with readers. `etcd_member::Publisher` has the rules.

use arc_swap::{ArcSwapOption, Guard};
use etcd_storage::FrozenValues;
use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The keys at one moment.
pub(crate) type ReadView = keyspace::ReadView<FrozenValues>;

/// Carries the view for a deferred answer from the replica to the client's call.
pub(crate) type ViewSender = tokio::sync::oneshot::Sender<Arc<ReadView>>;

thread_local! {
    /// A reader on the replica's own thread never comes during a turn.
    static PUBLISHES: Cell<bool> = const { Cell::new(false) };
}

/// The slot that holds the published view. It is empty during some turns.
#[derive(Default)]
pub(crate) struct PublishedView {
    view: ArcSwapOption<ReadView>,
    is_wanted: AtomicBool,
}

/// A briefly borrowed view. Borrowing it writes to no shared memory.
pub(crate) struct BorrowedView(Guard<Option<Arc<ReadView>>>);

impl PublishedView {
    pub(crate) fn publish(&self, view: ReadView) {
        PUBLISHES.set(true);
        self.view.store(Some(Arc::new(view)));
    }

    pub(crate) fn withdraw(&self) {
        self.view.store(None);
    }

    /// Whether another thread has asked for the view since this was last called.
    pub(crate) fn take_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::Relaxed) && self.is_wanted.swap(false, Ordering::Relaxed)
    }

    /// The view, if there is one now.
    pub(crate) fn get(&self) -> Option<BorrowedView> {
        let view = self.view.load();
        if (view.is_none() || !PUBLISHES.get()) && !self.is_wanted.load(Ordering::Relaxed) {
            self.is_wanted.store(true, Ordering::Relaxed);
        }
        view.is_some().then(|| BorrowedView(view))
    }
}

impl BorrowedView {
    /// The view, for longer.
    pub(crate) fn keep(self) -> Arc<ReadView> {
        Arc::clone(&self)
    }
}

impl Deref for BorrowedView {
    type Target = Arc<ReadView>;

    fn deref(&self) -> &Arc<ReadView> {
        self.0.as_ref().expect("it is borrowed only if it is there")
    }
}

//! What a call has waited for so far.
//!
//! A call's [`Progress`] is in a thread-local while its handler is polled. Unlike a task-local, it
//! stays with the call if the handler is canceled. No allocation is needed, and the layers in
//! between need no parameter.

use logfile::{Phases, Timeline};
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::{Duration, Instant};

thread_local! {
    static CURRENT: RefCell<Option<Progress>> = const { RefCell::new(None) };
}

pub(crate) struct Progress {
    pub(crate) received: Instant,
    /// When the read index was applied; otherwise `received`. `None` during the wait.
    pub(crate) confirmed: Option<Instant>,
    /// When a worker started the read.
    pub(crate) dequeued: Option<Instant>,
    /// When the write was sent to the replica.
    pub(crate) submitted: Option<Instant>,
    /// The log index of the write, once it is applied.
    pub(crate) index: Option<u64>,
    /// Number of keys read or deleted, or of a transaction's executed operations.
    pub(crate) count: i64,
}

/// Accesses the progress of the current call. Does nothing in a background task.
pub(crate) fn with<T>(access: impl FnOnce(&mut Progress) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|progress| progress.as_mut().map(access))
}

/// Makes `progress` current while `handler` is polled.
pub(crate) fn track<F: Future>(
    progress: &mut Option<Progress>,
    mut handler: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |cx| {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, progress));
        let poll = handler.as_mut().poll(cx);
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, progress));
        poll
    })
}

/// Records that the current call starts to wait for a read index.
pub(crate) fn begin_read_index() {
    with(|progress| progress.confirmed = None);
}

pub(crate) fn end_read_index() {
    with(|progress| progress.confirmed = Some(Instant::now()));
}

impl Progress {
    pub(crate) fn start() -> Progress {
        let received = Instant::now();
        Progress {
            received,
            confirmed: Some(received),
            dequeued: None,
            submitted: None,
            index: None,
            count: 0,
        }
    }

    /// The time spent waiting for a read index by a call whose handler ended at `handled`.
    pub(crate) fn read_index_wait(&self, handled: Instant) -> Duration {
        self.confirmed.unwrap_or(handled).min(self.submitted.unwrap_or(handled)) - self.received
    }

    /// Divides the time until `handled` into phases.
    pub(crate) fn phases(&self, timeline: &Timeline, handled: Instant) -> Phases {
        let confirmed = self.received + self.read_index_wait(handled);
        let started =
            self.submitted.or(self.dequeued).map_or(confirmed, |started| started.max(confirmed));
        let mut phases = match self.submitted {
            Some(submitted) => timeline.phases(submitted, self.index, handled),
            None => Phases { apply: handled - started, ..Phases::default() },
        };
        let read = timeline.read_phases(self.received, confirmed);
        phases.queue += started - confirmed;
        phases.fsync += read.fsync;
        phases.apply += read.apply;
        phases.replication += read.replication;
        phases
    }
}

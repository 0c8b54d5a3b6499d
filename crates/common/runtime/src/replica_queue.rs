//! The queue from the replica loop to the protocol loop.
//!
//! Every batch of entries ends with a report that it was applied. Under light load nothing waits
//! for that report, and waking the protocol loop costs more than applying the entries did. The
//! report is then deferred until that loop wakes anyway.

use crate::task::BATCH_MAX;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Waker};

/// The replica's end. Messages are discarded once the receiver is dropped.
pub struct Sender<T>(Arc<Mutex<State<T>>>);

/// The protocol's end.
pub struct Receiver<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    /// Precedes all of `messages`.
    deferred: Option<T>,
    messages: VecDeque<T>,
    may_defer: bool,
    is_closed: bool,
    waker: Option<Waker>,
}

/// Creates an empty queue.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let state = State {
        deferred: None,
        messages: VecDeque::new(),
        may_defer: false,
        is_closed: false,
        waker: None,
    };
    let state = Arc::new(Mutex::new(state));
    (Sender(state.clone()), Receiver(state))
}

impl<T> Sender<T> {
    /// Queues a message, and wakes the receiver unless both sides allow the message to be deferred.
    pub fn send(&self, message: T, is_deferrable: bool) {
        let mut state = lock(&self.0);
        if state.is_closed {
            return;
        }
        if is_deferrable && state.may_defer && state.deferred.is_none() && state.messages.is_empty()
        {
            state.deferred = Some(message);
            return;
        }
        state.messages.push_back(message);
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl<T> Receiver<T> {
    /// Whether a message must be handled now. Otherwise the task is woken when there is one.
    pub(crate) fn poll_ready(&self, cx: &Context<'_>, may_defer: bool) -> bool {
        let mut state = lock(&self.0);
        state.may_defer = may_defer;
        state.waker.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
        !state.messages.is_empty() || state.deferred.is_some() && !may_defer
    }

    /// Returns the deferred message, and moves the messages after it to `batch`.
    pub(crate) fn take(&self, batch: &mut Vec<T>) -> Option<T> {
        let mut state = lock(&self.0);
        let count = state.messages.len().min(BATCH_MAX);
        batch.extend(state.messages.drain(..count));
        state.deferred.take()
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.is_closed = true;
        state.messages.clear();
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_a_lone_message_that_both_sides_allow_to_wait_is_deferred() {
        for (may_defer, sent, wakes) in [
            (true, &[true][..], false),
            (false, &[true], true),
            (true, &[false], true),
            (true, &[true, true], true),
            (true, &[false, true], true),
            (true, &[true, false], true),
        ] {
            let (sender, receiver) = channel();
            let woken = Arc::new(Woken::default());
            let waker = Waker::from(woken.clone());
            let cx = Context::from_waker(&waker);
            assert!(!receiver.poll_ready(&cx, may_defer));
            sent.iter()
                .enumerate()
                .for_each(|(number, &is_deferrable)| sender.send(number, is_deferrable));
            assert_eq!(
                (woken.0.load(Ordering::Relaxed), receiver.poll_ready(&cx, may_defer)),
                (wakes, wakes),
                "{sent:?}"
            );
            assert!(receiver.poll_ready(&cx, false), "the receiver can withdraw its permission");
            let mut batch = Vec::new();
            assert!(
                receiver.take(&mut batch).into_iter().chain(batch).eq(0..sent.len()),
                "{sent:?}"
            );
        }
    }
}

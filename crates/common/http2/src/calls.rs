//! Schedules a connection's calls. They are not spawned: the connection's task polls each call when
//! it is woken.

use crate::CallFuture;
use crate::state::{ByStream, ConnectionState};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use tokio::task::coop::has_budget_remaining;

/// The state that a connection's task shares with its calls. Both locks are nearly always taken by
/// that task.
pub(crate) struct SharedConnectionState {
    state: Mutex<ConnectionState>,
    woken: Mutex<WokenCalls>,
}

#[derive(Default)]
struct WokenCalls {
    streams: VecDeque<u32>,
    /// Waker of the connection's task, set while it is parked.
    task: Option<Waker>,
}

impl SharedConnectionState {
    pub(crate) fn new(state: ConnectionState) -> SharedConnectionState {
        SharedConnectionState { state: Mutex::new(state), woken: Mutex::default() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the state, and wakes the connection's task if the update produced output.
    pub(crate) fn update<T>(&self, update: impl FnOnce(&mut ConnectionState) -> T) -> T {
        let mut state = self.state();
        let was_empty = state.out.is_empty();
        let result = update(&mut state);
        if was_empty && !state.out.is_empty() {
            drop(state);
            self.wake(None);
        }
        result
    }

    fn wake(&self, stream: Option<u32>) {
        let mut woken = self.woken();
        woken.streams.extend(stream);
        let task = woken.task.take();
        drop(woken);
        if let Some(task) = task {
            task.wake();
        }
    }

    fn woken(&self) -> MutexGuard<'_, WokenCalls> {
        self.woken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct CallWaker {
    shared: Arc<SharedConnectionState>,
    stream: u32,
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.shared.wake(Some(self.stream));
    }
}

/// The in-flight calls of a connection.
pub(crate) struct OpenCalls {
    shared: Arc<SharedConnectionState>,
    running: ByStream<(CallFuture, Waker)>,
    /// Calls that have not been polled yet.
    new: VecDeque<u32>,
    /// Calls that have been woken.
    ready: VecDeque<u32>,
}

impl OpenCalls {
    pub(crate) fn new(shared: Arc<SharedConnectionState>) -> OpenCalls {
        OpenCalls {
            shared,
            running: ByStream::default(),
            new: VecDeque::new(),
            ready: VecDeque::new(),
        }
    }

    pub(crate) fn add(&mut self, stream: u32, call: CallFuture) {
        let waker = Waker::from(Arc::new(CallWaker { shared: self.shared.clone(), stream }));
        self.running.insert(stream, (call, waker));
        self.new.push_back(stream);
    }

    pub(crate) fn remove(&mut self, stream: u32) {
        self.running.remove(&stream);
    }

    pub(crate) fn unpolled_count(&self) -> usize {
        self.new.len()
    }

    /// Polls runnable calls, and counts them down in `calls_left`.
    pub(crate) fn run(&mut self, calls_left: &mut usize) {
        let mut woken = self.shared.woken();
        woken.task = None;
        self.ready.append(&mut woken.streams);
        drop(woken);
        for iteration in 0..*calls_left {
            // Once the task's coop budget is exhausted, tokio's channels always return `Pending`.
            if !has_budget_remaining() {
                return;
            }
            // Alternate between woken and new calls, so that neither queue starves.
            let (first, second) = if iteration % 2 == 0 {
                (&mut self.ready, &mut self.new)
            } else {
                (&mut self.new, &mut self.ready)
            };
            let Some(stream) = first.pop_front().or_else(|| second.pop_front()) else { return };
            let Some((call, waker)) = self.running.get_mut(&stream) else { continue };
            *calls_left -= 1;
            // Confine a panic to its call, as spawning a task would.
            let polled = catch_unwind(AssertUnwindSafe(|| {
                call.as_mut().poll(&mut Context::from_waker(waker))
            }));
            if !matches!(polled, Ok(Poll::Pending)) {
                self.running.remove(&stream);
            }
        }
    }

    /// Registers `task` to be woken with the next call. Returns false if a call is already
    /// runnable.
    pub(crate) fn try_park(&self, task: &Waker) -> bool {
        let mut woken = self.shared.woken();
        let is_idle = self.new.is_empty() && self.ready.is_empty() && woken.streams.is_empty();
        if is_idle {
            woken.task = Some(task.clone());
        }
        is_idle
    }
}

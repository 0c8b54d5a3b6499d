//! The calls of a connection. They are futures without tasks: the connection's task polls those that were woken.

use crate::CallFuture;
use crate::state::{ByStream, ConnectionState};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use tokio::task::coop::has_budget_remaining;

/// The state that a connection's task shares with its calls. Both locks are nearly always taken by that task.
pub(crate) struct SharedConnectionState {
    state: Mutex<ConnectionState>,
    woken: Mutex<WokenCalls>,
}

#[derive(Default)]
struct WokenCalls {
    streams: VecDeque<u32>,
    /// The connection's task, while it sleeps.
    task: Option<Waker>,
}

impl SharedConnectionState {
    pub(crate) fn new(state: ConnectionState) -> SharedConnectionState {
        SharedConnectionState { state: Mutex::new(state), woken: Mutex::default() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state. If that leaves something to write, a sleeping connection is woken.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut ConnectionState) -> T) -> T {
        let mut state = self.state();
        let was_empty = state.out.is_empty();
        let result = change(&mut state);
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

/// The calls that are not finished.
pub(crate) struct OpenCalls {
    shared: Arc<SharedConnectionState>,
    running: ByStream<(CallFuture, Waker)>,
    /// Those that were never polled.
    new: VecDeque<u32>,
    /// Those that were woken.
    ready: VecDeque<u32>,
}

impl OpenCalls {
    pub(crate) fn new(shared: Arc<SharedConnectionState>) -> OpenCalls {
        OpenCalls { shared, running: ByStream::default(), new: VecDeque::new(), ready: VecDeque::new() }
    }

    pub(crate) fn add(&mut self, stream: u32, call: CallFuture) {
        let waker = Waker::from(Arc::new(CallWaker { shared: self.shared.clone(), stream }));
        self.running.insert(stream, (call, waker));
        self.new.push_back(stream);
    }

    pub(crate) fn remove(&mut self, stream: u32) {
        self.running.remove(&stream);
    }

    /// How many wait for their first turn.
    pub(crate) fn waiting(&self) -> usize {
        self.new.len()
    }

    /// Polls up to `most` of the calls that can go on.
    pub(crate) fn run(&mut self, most: usize) {
        let mut woken = self.shared.woken();
        woken.task = None;
        self.ready.append(&mut woken.streams);
        drop(woken);
        for turn in 0..most {
            // Once the task has had its share, tokio's channels only say that they are not ready.
            if !has_budget_remaining() {
                return;
            }
            // Neither kind keeps the other waiting.
            let (one, other) = if turn % 2 == 0 { (&mut self.ready, &mut self.new) } else { (&mut self.new, &mut self.ready) };
            let Some(stream) = one.pop_front().or_else(|| other.pop_front()) else { return };
            let Some((call, waker)) = self.running.get_mut(&stream) else { continue };
            // A panic ends its own call only, as it would in a task of its own.
            let polled = catch_unwind(AssertUnwindSafe(|| call.as_mut().poll(&mut Context::from_waker(waker))));
            if !matches!(polled, Ok(Poll::Pending)) {
                self.running.remove(&stream);
            }
        }
    }

    /// Lets the connection's task sleep until a call is woken. False if one can go on already.
    pub(crate) fn sleep(&self, task: &Waker) -> bool {
        let mut woken = self.shared.woken();
        let is_idle = self.new.is_empty() && self.ready.is_empty() && woken.streams.is_empty();
        if is_idle {
            woken.task = Some(task.clone());
        }
        is_idle
    }
}

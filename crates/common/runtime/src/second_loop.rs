//! A server has two loops, for the protocol and for the state machine. One runs on the server's own thread. This starts the other: in etcd
//! the replica's, in ZooKeeper the protocol's.

use crate::runtime_thread::{MakeLocalTask, RuntimeThread};
use std::io;
use std::num::NonZeroUsize;
use tokio::task::AbortHandle;

/// As on the server's own thread (tokio's default): each snapshot in transit holds one.
const BLOCKING_MAX: usize = 512;

/// Whether a server with so many `threads` gives its protocol and its state machine a thread each.
pub fn loops_have_own_threads(threads: NonZeroUsize) -> bool {
    threads.get() > 1
}

/// A running loop. Dropping this ends it, with all tasks on its thread.
pub struct SpawnedLoopHandle {
    task: Option<AbortHandle>,
    _thread: Option<RuntimeThread>,
}

impl SpawnedLoopHandle {
    /// A loop that is a task of the server's own thread.
    pub fn of_task(task: &tokio::task::JoinHandle<()>) -> SpawnedLoopHandle {
        SpawnedLoopHandle { task: Some(task.abort_handle()), _thread: None }
    }

    /// Starts a loop on a new thread with a runtime.
    pub fn on_thread(name: String, make: MakeLocalTask) -> io::Result<SpawnedLoopHandle> {
        Ok(SpawnedLoopHandle { task: None, _thread: Some(RuntimeThread::start(name, BLOCKING_MAX, Some(make))?) })
    }
}

impl Drop for SpawnedLoopHandle {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

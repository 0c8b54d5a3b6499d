//! Spawns a server's second event loop.
//!
//! A server has one loop for the protocol and one for the state machine. One of them runs on its
//! main thread. The second is the replica loop in etcd and the protocol loop in ZooKeeper.
//!
//! With one thread, the default on two cores, both loops share it, and heartbeats are sent only
//! between the steps of a command.

use crate::runtime_thread::{MakeLocalTask, RuntimeThread};
use std::io;
use std::num::NonZeroUsize;
use tokio::task::AbortHandle;

/// Maximum number of blocking threads: tokio's default, as on the main thread. Each snapshot
/// transfer occupies one.
const BLOCKING_MAX: usize = 512;

/// Whether the protocol and the state machine run on separate threads, given the server's thread
/// count.
pub fn loops_have_own_threads(threads: NonZeroUsize) -> bool {
    threads.get() > 1
}

/// A running loop. Dropping the handle stops the loop and, if it has a dedicated thread, all tasks
/// on that thread.
pub struct SpawnedLoopHandle {
    task: Option<AbortHandle>,
    _thread: Option<RuntimeThread>,
}

impl SpawnedLoopHandle {
    /// Wraps a loop that runs as a task on the server's main thread.
    pub fn from_task(task: &tokio::task::JoinHandle<()>) -> SpawnedLoopHandle {
        SpawnedLoopHandle { task: Some(task.abort_handle()), _thread: None }
    }

    /// Starts a loop on a new thread with a runtime.
    pub fn on_thread(name: String, make: MakeLocalTask) -> io::Result<SpawnedLoopHandle> {
        Ok(SpawnedLoopHandle {
            task: None,
            _thread: Some(RuntimeThread::start(name, BLOCKING_MAX, Some(make))?),
        })
    }
}

impl Drop for SpawnedLoopHandle {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

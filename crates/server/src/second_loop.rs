//! A server has two loops, for the protocol and for the state machine. One runs on the server's own thread. This starts the other: in etcd
//! the replica's, in ZooKeeper the protocol's.

use std::future::Future;
use std::io;
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::thread::JoinHandle;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, LocalSet};

/// Makes a loop on the thread where it is to run.
pub type MakeLoop = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Whether a server with so many `threads` gives its protocol and its state machine a thread each.
pub fn loops_have_own_threads(threads: NonZeroUsize) -> bool {
    threads.get() > 1
}

/// A running loop. Dropping this ends it, with all tasks on its thread.
pub struct SecondLoop(LoopPlace);

enum LoopPlace {
    Task(AbortHandle),
    /// The thread runs until the sender is dropped.
    Thread(Option<(oneshot::Sender<()>, JoinHandle<()>)>),
}

impl SecondLoop {
    /// A loop that is a task of the server's own thread.
    pub fn of_task(task: &tokio::task::JoinHandle<()>) -> SecondLoop {
        SecondLoop(LoopPlace::Task(task.abort_handle()))
    }

    /// Starts a loop on a new thread with a runtime.
    pub fn on_thread(name: String, make: MakeLoop) -> io::Result<SecondLoop> {
        let (running, stopped) = oneshot::channel::<()>();
        let (tell, told) = std::sync::mpsc::channel();
        // The runtime is made and dropped there: neither may happen within another.
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            let runtime = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(tell.send(Err(error))),
            };
            let _ = tell.send(Ok(()));
            LocalSet::new().block_on(&runtime, async {
                crate::task::spawn_local(make());
                let _ = stopped.await;
            });
            runtime.shutdown_background();
        })?;
        told.recv().map_err(io::Error::other)??;
        Ok(SecondLoop(LoopPlace::Thread(Some((running, thread)))))
    }
}

impl Drop for SecondLoop {
    /// The loop holds the server's files and ports, so it is waited for.
    fn drop(&mut self) {
        match &mut self.0 {
            LoopPlace::Task(task) => task.abort(),
            LoopPlace::Thread(thread) => {
                if let Some((running, thread)) = thread.take() {
                    drop(running);
                    let _ = thread.join();
                }
            }
        }
    }
}

//! The threads that serve client connections.
//!
//! A connection and all its calls are pinned to one thread, so no work moves between threads. A new
//! connection goes to the thread with the fewest connections. Threads are started on demand, while
//! file descriptors are plentiful.
//!
//! | threads | clients are served by |
//! |---|---|
//! | 1 | the server's main thread |
//! | 2 | the main thread and one more |
//! | 3 or more | all but the main thread, which is reserved for an event loop (`second_loop`) |

use crate::descriptors::ClientDescriptors;
use crate::runtime_thread::RuntimeThread;
use crate::task::Task;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tracing::warn;

/// Maximum blocking threads per client thread, for encoding large responses and reading files.
const BLOCKING_MAX: usize = 4;

/// Maximum default number of threads. One thread applies all writes, so more only cost memory and
/// descriptors.
const DEFAULT_COUNT_MAX: NonZeroUsize = NonZeroUsize::new(16).unwrap();

/// The default number of server threads: one per available core. With two cores the default is one,
/// because the disk threads and the kernel need the other core, and a second thread costs more CPU
/// time per request.
pub fn default_count() -> NonZeroUsize {
    std::thread::available_parallelism()
        .ok()
        .filter(|cores| cores.get() > 2)
        .unwrap_or(NonZeroUsize::MIN)
        .min(DEFAULT_COUNT_MAX)
}

/// The client thread pool. Dropping it closes the connections on its threads.
pub struct ClientThreads {
    name: String,
    /// Maximum number of threads that serve clients, including the main thread if it does.
    threads_max: usize,
    started: Mutex<Vec<ClientThread>>,
    descriptors: ClientDescriptors,
}

struct ClientThread {
    runtime: Handle,
    /// Counts connections: each one holds a clone.
    connections: Arc<()>,
    /// `None` for the server's main thread.
    _thread: Option<RuntimeThread>,
}

impl ClientThreads {
    /// Creates the pool for a server with `threads` threads in total. Must be called on the
    /// server's main thread.
    pub fn new(name: &str, threads: NonZeroUsize) -> ClientThreads {
        let main_thread =
            ClientThread { runtime: Handle::current(), connections: Arc::default(), _thread: None };
        let (threads_max, started) = match threads.get() {
            few @ ..=2 => (few, vec![main_thread]),
            many => (many - 1, Vec::new()),
        };
        ClientThreads {
            name: name.to_owned(),
            threads_max,
            started: Mutex::new(started),
            descriptors: ClientDescriptors::new(0),
        }
    }

    /// Moves a connection to a thread, and serves it there.
    pub fn serve(&self, socket: TcpStream, serve: impl FnOnce(TcpStream) -> Task + Send + 'static) {
        let (runtime, connection_guard) = self.choose(self.descriptors.are_plentiful(&socket));
        // A socket is registered with the runtime that created it, so re-register it on the target.
        let socket = socket.into_std();
        runtime.spawn(async move {
            match socket.and_then(TcpStream::from_std) {
                Ok(socket) => serve(socket).await,
                Err(error) => warn!(%error, "failed to register client connection"),
            }
            drop(connection_guard);
        });
    }

    /// Waits until every thread has read the data that was pending on its sockets at the time of
    /// the call.
    pub async fn catch_up(&self) {
        let barrier = |thread: &ClientThread| {
            // The first yield resumes after the runtime has polled for I/O, and the second after
            // the woken tasks have run.
            let barrier: Task = Box::pin(async {
                tokio::task::yield_now().await;
                tokio::task::yield_now().await;
            });
            thread.runtime.spawn(barrier)
        };
        let barriers: Vec<_> = self
            .started
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .map(barrier)
            .collect();
        for barrier in barriers {
            let _ = barrier.await;
        }
    }

    fn choose(&self, may_start: bool) -> (Handle, Arc<()>) {
        let mut started = self.started.lock().unwrap_or_else(PoisonError::into_inner);
        let load = |thread: &ClientThread| Arc::strong_count(&thread.connections) - 1;
        if may_start
            && started.len() < self.threads_max
            && started.iter().all(|thread| load(thread) > 0)
        {
            match RuntimeThread::start(
                format!("{}-clients-{}", self.name, started.len() + 1),
                BLOCKING_MAX,
                None,
            ) {
                Ok(thread) => started.push(ClientThread {
                    runtime: thread.runtime.clone(),
                    connections: Arc::default(),
                    _thread: Some(thread),
                }),
                Err(error) => warn!(%error, "failed to spawn client thread"),
            }
        }
        match started.iter().min_by_key(|thread| load(thread)) {
            Some(thread) => (thread.runtime.clone(), thread.connections.clone()),
            None => (Handle::current(), Arc::default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    /// Opens `count` persistent connections, and returns the names of the threads that serve them.
    async fn served_by(threads: &ClientThreads, count: usize) -> (Vec<String>, Vec<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (name_tx, mut name_rx) = mpsc::unbounded_channel();
        let mut names = Vec::new();
        let mut clients = Vec::new();
        for _ in 0..count {
            clients.push(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let name_tx = name_tx.clone();
            threads.serve(listener.accept().await.unwrap().0, |mut socket| {
                Box::pin(async move {
                    let name = std::thread::current()
                        .name()
                        .and_then(|name| name.strip_prefix("m-clients-"))
                        .map(str::to_owned);
                    name_tx.send(name.unwrap_or("own".to_owned())).unwrap();
                    let _ = socket.read_u8().await;
                })
            });
            names.push(name_rx.recv().await.unwrap());
        }
        (names, clients)
    }

    #[tokio::test]
    async fn connections_are_balanced_across_client_threads() {
        for (count, expected) in
            [(1, ["own"; 4]), (2, ["own", "2", "own", "2"]), (4, ["1", "2", "3", "1"])]
        {
            let threads = ClientThreads::new("m", NonZeroUsize::new(count).unwrap());
            assert_eq!(served_by(&threads, 4).await.0, expected);
        }
    }

    #[tokio::test]
    async fn dropping_pool_closes_connections() {
        let threads = ClientThreads::new("m", NonZeroUsize::new(3).unwrap());
        let (_, clients) = served_by(&threads, 2).await;
        drop(threads);
        for mut client in clients {
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        }
    }
}

//! The threads that serve clients' connections.
//!
//! A connection stays on the thread that it was given, with all its calls, so no work is passed between these threads. A new connection goes
//! to the one that has the fewest. A thread starts with its first connection.
//!
//! | threads | who serves clients |
//! |---|---|
//! | 1 | the server's own thread |
//! | 2 | the server's own thread and one more |
//! | 3 and more | all but the server's own, which is left to one of its two loops (`second_loop`) |

use crate::runtime_thread::RuntimeThread;
use crate::task::Task;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tracing::warn;

/// So many threads may encode large answers and read files for one of these.
const BLOCKING_MAX: usize = 4;

/// The default number of server threads: one for each core that it may use. With two cores it is one, too: the disk's threads and
/// the kernel need the other, and a second thread costs more processor time for each request.
pub fn usual_count() -> NonZeroUsize {
    std::thread::available_parallelism().ok().filter(|cores| cores.get() > 2).unwrap_or(NonZeroUsize::MIN)
}

/// The threads. Dropping them ends their connections.
pub struct ClientThreads {
    name: String,
    /// How many may serve clients, the server's own among them if it does.
    most: usize,
    started: Mutex<Vec<ClientThread>>,
}

struct ClientThread {
    runtime: Handle,
    /// Each of its connections holds a copy.
    connections: Arc<()>,
    /// `None`: it is the server's own.
    _thread: Option<RuntimeThread>,
}

impl ClientThreads {
    /// For a server that has so many `threads` in all, called on its own.
    pub fn new(name: &str, threads: NonZeroUsize) -> ClientThreads {
        let servers_own = ClientThread { runtime: Handle::current(), connections: Arc::default(), _thread: None };
        let (most, started) = match threads.get() {
            few @ ..=2 => (few, vec![servers_own]),
            many => (many - 1, Vec::new()),
        };
        ClientThreads { name: name.to_owned(), most, started: Mutex::new(started) }
    }

    /// Moves a connection to a thread, and serves it there.
    pub fn serve(&self, socket: TcpStream, serve: impl FnOnce(TcpStream) -> Task + Send + 'static) {
        let (runtime, counted) = self.choose();
        // A socket is watched by the runtime in which it was made.
        let socket = socket.into_std();
        runtime.spawn(async move {
            match socket.and_then(TcpStream::from_std) {
                Ok(socket) => serve(socket).await,
                Err(error) => warn!(%error, "could not serve a client's connection"),
            }
            drop(counted);
        });
    }

    /// Returns when each thread has read what lay in its sockets at the call.
    pub async fn catch_up(&self) {
        let look = |thread: &ClientThread| {
            // A task that yields goes on after its runtime has asked for news; the second time, after those who had any.
            let look: Task = Box::pin(async {
                tokio::task::yield_now().await;
                tokio::task::yield_now().await;
            });
            thread.runtime.spawn(look)
        };
        let looks: Vec<_> = self.started.lock().unwrap_or_else(PoisonError::into_inner).iter().map(look).collect();
        for look in looks {
            let _ = look.await;
        }
    }

    fn choose(&self) -> (Handle, Arc<()>) {
        let mut started = self.started.lock().unwrap_or_else(PoisonError::into_inner);
        let load = |thread: &ClientThread| Arc::strong_count(&thread.connections) - 1;
        if started.len() < self.most && started.iter().all(|thread| load(thread) > 0) {
            match RuntimeThread::start(format!("{}-clients-{}", self.name, started.len() + 1), BLOCKING_MAX, None) {
                Ok(thread) => started.push(ClientThread {
                    runtime: thread.runtime.clone(),
                    connections: Arc::default(),
                    _thread: Some(thread),
                }),
                Err(error) => warn!(%error, "could not start another thread for clients"),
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

    /// Opens connections that stay, and returns the names of the threads that serve them.
    async fn served_by(threads: &ClientThreads, count: usize) -> (Vec<String>, Vec<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (tell, mut told) = mpsc::unbounded_channel();
        let (mut names, mut clients) = (Vec::new(), Vec::new());
        for _ in 0..count {
            clients.push(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let tell = tell.clone();
            threads.serve(listener.accept().await.unwrap().0, |mut socket| {
                Box::pin(async move {
                    let name = std::thread::current().name().and_then(|name| name.strip_prefix("m-clients-")).map(str::to_owned);
                    tell.send(name.unwrap_or("own".to_owned())).unwrap();
                    let _ = socket.read_u8().await;
                })
            });
            names.push(told.recv().await.unwrap());
        }
        (names, clients)
    }

    #[tokio::test]
    async fn connections_are_spread_evenly_and_spare_the_servers_thread_where_there_are_enough() {
        for (count, wanted) in [(1, ["own"; 4]), (2, ["own", "2", "own", "2"]), (4, ["1", "2", "3", "1"])] {
            let threads = ClientThreads::new("m", NonZeroUsize::new(count).unwrap());
            assert_eq!(served_by(&threads, 4).await.0, wanted);
        }
    }

    #[tokio::test]
    async fn connections_end_with_their_threads() {
        let threads = ClientThreads::new("m", NonZeroUsize::new(3).unwrap());
        let (_, clients) = served_by(&threads, 2).await;
        drop(threads);
        for mut client in clients {
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        }
    }
}

//! The handle through which a program starts and stops a server.

mod backup;
mod former_standalone;
mod lifecycle;
pub(crate) mod managed;
mod ports;
mod rewrite;
mod scrub;
mod standalone_peers;
mod unused_marker;

use crate::config::Config;
use crate::error::{FatalError, StartError};
use lifecycle::{ActivityReportRequests, Control, Exit};
use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use tokio::sync::{mpsc, oneshot, watch};

/// Stack size of the server's thread: the usual size for a main thread.
const STACK_BYTES: usize = 8 << 20;

/// A running ZooKeeper server. It has its own threads, so it works with any async runtime, and a
/// process can run several.
///
/// Dropping the handle stops the server without transferring leadership or draining connections,
/// and blocks until the ports and the data directory are released. Use [`Server::stop`] for a
/// graceful shutdown.
#[derive(Debug)]
pub struct Server {
    client_addresses: Vec<SocketAddr>,
    ready: watch::Receiver<bool>,
    stop: Option<oneshot::Sender<()>>,
    exit: Option<oneshot::Receiver<Exit>>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts a server, and returns once it has loaded its data and is listening.
    ///
    /// If the future is dropped, the server shuts down in the background once it has finished
    /// loading.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        Server::start_with_diagnostics(config, mpsc::unbounded_channel().1).await
    }

    /// Like [`Server::start`], and also serves requests for activity reports.
    pub(crate) async fn start_with_diagnostics(
        config: Config,
        reports: ActivityReportRequests,
    ) -> Result<Server, StartError> {
        let (started_sender, started) = oneshot::channel();
        let (ready_sender, ready) = watch::channel(false);
        let (stop, stop_receiver) = oneshot::channel();
        let (exit_sender, exit) = oneshot::channel();
        let control =
            Control { started: started_sender, ready: ready_sender, stop: stop_receiver, reports };

        // The thread is unnamed so that ZooKeeper's log format shows it as `main`.
        let thread = thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(move || drop(exit_sender.send(lifecycle::run(config, control))))
            .map_err(StartError::Thread)?;

        match started.await {
            Ok(client_addresses) => Ok(Server {
                client_addresses,
                ready,
                stop: Some(stop),
                exit: Some(exit),
                thread: Some(thread),
            }),
            Err(_) => Err(exit.await.ok().and_then(Result::err).unwrap_or(StartError::Panicked)),
        }
    }

    /// The bound client addresses: the plaintext port, then the TLS port, each if configured.
    pub fn client_addresses(&self) -> &[SocketAddr] {
        &self.client_addresses
    }

    /// Waits until the server first serves requests, which in an ensemble needs a quorum. Returns
    /// `false` if it exits before that.
    pub async fn ready(&self) -> bool {
        self.ready.clone().wait_for(|&ready| ready).await.is_ok()
    }

    /// Waits until the server exits on its own, and returns the reason. Later calls return `Ok`.
    /// Cancel safe.
    pub async fn stopped(&mut self) -> Result<(), FatalError> {
        let Some(exit) = &mut self.exit else { return Ok(()) };
        let exit = exit.await;
        self.exit = None;
        exit.ok().and_then(Result::ok).unwrap_or(Err(FatalError::Panicked))
    }

    /// Transfers leadership, drains client connections, and waits until the ports and the data
    /// directory are released.
    pub async fn stop(mut self) -> Result<(), FatalError> {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
        self.stopped().await
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

//! A running member: its [threads](runtime::threads), and those of its disks.
//!
//! ```text
//!   listen, open the data directory, bootstrap or recover ──▶ event loops, peers, clients ──▶ announce ──▶ ready
//!   stop: transfer leadership, stop accepting, drain responses, join the disk threads
//! ```

mod connect;
mod initialize;
mod report;
mod running;
mod shutdown;

use crate::config::Config;
use crate::error::{FatalError, StartError};
use crate::request_log::audit::AuditLog;
use crate::shared::status::SharedStatus;
use cli::dump::ReportRequests;
use consensus::NodeId;
use etcd_storage::layout::Layout;
use initialize::initialize;
use journal::{Journal, Source};
use runtime::clock::{format_timestamp, wall};
use runtime::task::spawn;
use runtime::threads::ServerThreads;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use storage::{Disk, repair};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::warn;

/// Maximum blocking threads per server thread, for large responses, files and snapshot transfers.
const BLOCKING_THREADS_MAX: usize = 8;

/// A running member. Dropping it has the same effect as [`Server::kill`].
#[derive(Debug)]
pub struct Server {
    commands: mpsc::UnboundedSender<MemberCommand>,
    ready: watch::Receiver<bool>,
    exited: Option<oneshot::Receiver<Result<(), FatalError>>>,
    thread: Option<JoinHandle<()>>,
    info: StartInfo,
}

/// A command for a running member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MemberCommand {
    Stop,
    Kill,
}

/// The ids and addresses that the member's thread reports once it has started.
#[derive(Debug)]
struct StartInfo {
    id: u64,
    cluster: u64,
    client_addresses: Vec<SocketAddr>,
    status: SharedStatus,
}

impl Server {
    /// Starts a member and returns once it is listening. Several members may run in one process.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let (ready_tx, ready) = watch::channel(false);
        let (exited_tx, exited) = oneshot::channel();
        let (started_tx, started) = oneshot::channel();
        let runner = MemberRunner {
            config: Arc::new(config),
            started: started_tx,
            ready: ready_tx,
            commands: commands_rx,
        };
        let thread = runner.spawn(exited_tx).map_err(StartError::Thread)?;

        match started.await {
            Ok(Ok(info)) => {
                Ok(Server { commands, ready, exited: Some(exited), thread: Some(thread), info })
            }
            Ok(Err(error)) => {
                let _ = thread.join();
                Err(error)
            }
            Err(_) => {
                let _ = thread.join();
                Err(FatalError::Panicked.into())
            }
        }
    }

    /// This member's id.
    pub fn id(&self) -> u64 {
        self.info.id
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> u64 {
        self.info.cluster
    }

    /// The TCP addresses bound for `listen_client_urls`, with the ports that the system chose for
    /// port 0.
    pub fn client_addresses(&self) -> &[SocketAddr] {
        &self.info.client_addresses
    }

    /// Responds to requests for a diagnostic dump on the caller's runtime, which runs even if the
    /// member's thread hangs.
    pub(crate) fn serve_reports(&self, requests: ReportRequests) {
        tokio::spawn(report::serve(NodeId(self.info.id), self.info.status.clone(), requests));
    }

    /// Waits until the member has a leader and is serving. Returns false if it exits first.
    pub async fn ready(&self) -> bool {
        self.ready.clone().wait_for(|ready| *ready).await.is_ok()
    }

    /// Waits until the member exits on its own, for example after a disk failure or its removal.
    /// Cancel safe.
    pub async fn stopped(&mut self) -> Result<(), FatalError> {
        let exited = match &mut self.exited {
            Some(exited) => exited.await.unwrap_or(Err(FatalError::Panicked)),
            None => Ok(()),
        };
        self.exited = None;
        self.join();
        exited
    }

    /// Transfers leadership, then shuts down gracefully.
    pub async fn stop(mut self) -> Result<(), FatalError> {
        let _ = self.commands.send(MemberCommand::Stop);
        self.stopped().await
    }

    /// Simulates killing the process, for tests. Sockets close abruptly, and writes not yet
    /// submitted to the disk are lost.
    pub async fn kill(mut self) {
        let _ = self.commands.send(MemberCommand::Kill);
        let _ = self.stopped().await;
    }

    fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.commands.send(MemberCommand::Kill);
        self.join();
    }
}

/// Runs a member from start to stop, on its own thread.
struct MemberRunner {
    config: Arc<Config>,
    started: oneshot::Sender<Result<StartInfo, StartError>>,
    ready: watch::Sender<bool>,
    commands: mpsc::UnboundedReceiver<MemberCommand>,
}

/// The join handles of the disk threads.
type DiskThreads = Vec<JoinHandle<()>>;

impl MemberRunner {
    /// Runs the member on a new thread. Not an `async fn`, which would be compiled in the calling
    /// crate together with its callees.
    fn spawn(self, exited: oneshot::Sender<Result<(), FatalError>>) -> io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name(self.config.name.clone()).spawn(move || {
            let Config { name, threads, .. } = &*self.config;
            let blocking_max = BLOCKING_THREADS_MAX * threads.get();
            let server_threads = match ServerThreads::start(name, *threads, blocking_max) {
                Ok(server_threads) => server_threads,
                Err(error) => {
                    let _ = self.started.send(Err(StartError::Thread(error)));
                    return;
                }
            };

            let mut audit = None;
            // Its end closes all sockets and drops the disk threads' senders, which makes those
            // threads exit.
            let (stopped, threads) = server_threads.block_on(self.run(&mut audit), Duration::ZERO);

            let panicked = threads.into_iter().filter_map(|thread| thread.join().err()).count() > 0;
            // Close it last, to record the calls that the shutdown canceled.
            if let Some(audit) = audit {
                audit.close();
            }
            // Corruption can also make the database panic.
            let panicked = panicked && !matches!(stopped, Err(FatalError::Damaged(_)));
            let _ = exited.send(if panicked { Err(FatalError::Panicked) } else { stopped });
        })
    }

    async fn run(self, audit: &mut Option<Arc<AuditLog>>) -> (Result<(), FatalError>, DiskThreads) {
        let MemberRunner { config, mut started, ready, commands } = self;
        let repairs = repair::history(&Layout::of(&config.data_dir).disk(Disk::real));
        let initialized = tokio::select! {
            initialized = initialize(&config, audit) => initialized,
            // The caller cancelled the start.
            () = started.closed() => return (Ok(()), DiskThreads::new()),
        };

        match initialized {
            Ok(parts) => {
                let _ = started.send(Ok(StartInfo {
                    id: parts.me.0,
                    cluster: parts.cluster,
                    client_addresses: parts.client_addresses.clone(),
                    status: parts.status.clone(),
                }));

                let integrity = parts.status.integrity().clone();
                let journal = parts.journal.clone();
                spawn(integrity.monitor(parts.root.clone(), repairs, move |event, text| {
                    journal.warn(event, text)
                }));
                parts.run(config, ready, commands).await
            }
            Err(error) => {
                record_start_failure(&config, &error);
                let _ = started.send(Err(error));
                (Ok(()), DiskThreads::new())
            }
        }
    }
}

/// Records a failed start in the journal, alongside the other causes of downtime.
fn record_start_failure(config: &Config, error: &StartError) {
    let disk = Layout::of(&config.data_dir).disk(Disk::real);
    let source = Source::Member(config.name.clone());
    let event = journal::Event::StartFailed { error: error.to_string() };
    let line = journal::encode(&source, &event, &format!("{source} failed to start: {error}"));
    if let Err(io_error) = Journal::append_offline(&disk, &format_timestamp(wall().0), &line) {
        warn!(%io_error, "could not write to the journal");
    }
}

//! A running member: a main thread with a dedicated runtime, plus the replica, disk and client threads.
//!
//! ```text
//!   listen, open the data directory, bootstrap or recover ──▶ event loops, peers, clients ──▶ announce ──▶ ready
//!   stop: transfer leadership, stop accepting, drain responses, join the disk threads
//! ```

use crate::auth::Authenticator;
use crate::cluster::announce::{keep_cluster_version, publish};
use crate::cluster::compactor;
use crate::cluster::corruption::{self, CheckSchedule};
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::MembershipChangeHandle;
use crate::cluster::promotion::keep_promoting;
use crate::config::{ClusterState, Config};
use crate::decision_log::DecisionLogger;
use crate::disk::{self, SnapshotTransfers};
use crate::error::{FatalError, StartError};
use crate::listen::{ClientServiceContext, ClientServiceDependencies, Listeners};
use crate::loops::codec::EtcdCodec;
use crate::loops::protocol::{ProtocolInputs, ProtocolLoop, ProtocolOutputs};
use crate::loops::replica::{ReplicaInputs, ReplicaLoop, ReplicaOutputs};
use crate::loops::types::{ProtocolRunner, Replica};
use crate::loops::watch_streams::Streams;
use crate::metrics::Metrics;
use crate::peer::http::HttpClient;
use crate::peer::identity::Identity;
use crate::peer::known_members::BirthRegistry;
use crate::peer::member_list::StoredMemberList;
use crate::peer::rejected::RejectedPeers;
use crate::peer::{Transport, TransportState};
use crate::peer_port::PeerPortState;
use crate::shared::handle::{NoAnswer, ReplicaHandle};
use crate::shared::quota::{self, Quota};
use crate::shared::status::StatusBoard;
use crate::shared::unsent::UnreadAnswers;
use crate::shared::views::PublishedView;
use crate::shared::watch::{WatchCommand, WatchHandle};
use crate::shared::workers::Workers;
use crate::startup::bootstrap::{duplicate_cluster, found};
use crate::startup::join::join;
use crate::startup::{assemble, data_dir, recovery_flags, versions};
use consensus::{Birth, NodeId, Role, StateMachine};
use etcd_member::{Housekeeping, Publisher, Startup};
use etcd_storage::layout::Layout;
use etcd_storage::{BirthsFile, BlankOrKeyspaceFolder, OpenedMemberFolder};
use etcd_wire::bootstrap::FIRST_TERM;
use etcd_wire::url::Url;
use journal::{Journal, Source};
use keyspace::{WatchDispatcher, WatchServerSettings};
use replica::Refusal;
use runtime::clock::{Clock, moment, unforeseen, wall};
use runtime::panic_watch::PanicWatch;
use runtime::second_loop::{SpawnedLoopHandle, loops_have_own_threads};
use runtime::task::spawn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use storage::{Disk, Lock, Log};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tracing::{info, warn};

/// Timeout for the leadership transfer at shutdown.
const HANDOVER: Duration = Duration::from_secs(2);
/// Time to wait for the new leader to become known after stepping down.
const SUCCESSION: Duration = Duration::from_millis(300);
/// Timeout for draining in-flight responses at shutdown.
const DRAIN: Duration = Duration::from_secs(1);
/// Timeout for flushing the data file at shutdown.
const FLUSHING: Duration = Duration::from_secs(5);
/// Go etcd's commit interval. A copy of an idle member's `member/snap/db` is as recent as with Go etcd.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(100);

/// A running member. Dropping it has the same effect as [`Server::kill`].
#[derive(Debug)]
pub struct Server {
    orders: mpsc::UnboundedSender<MemberCommand>,
    ready: watch::Receiver<bool>,
    ended: Option<oneshot::Receiver<Result<(), FatalError>>>,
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
}

impl Server {
    /// Starts a member and returns once it is listening. Several members may run in one process.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        let (orders, received) = mpsc::unbounded_channel();
        let (ready_tell, ready) = watch::channel(false);
        let (ended_tell, ended) = oneshot::channel();
        let (started_tell, started) = oneshot::channel();
        let life = MemberRunner { config: Arc::new(config), started: started_tell, ready: ready_tell, orders: received };
        let thread = life.spawn(ended_tell).map_err(StartError::Thread)?;
        match started.await {
            Ok(Ok(info)) => Ok(Server { orders, ready, ended: Some(ended), thread: Some(thread), info }),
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

    /// The TCP addresses bound for `listen_client_urls`, with the ports that the system chose for port 0.
    pub fn client_addresses(&self) -> &[SocketAddr] {
        &self.info.client_addresses
    }

    /// Waits until the member has a leader and is serving. Returns false if it exits first.
    pub async fn ready(&self) -> bool {
        self.ready.clone().wait_for(|ready| *ready).await.is_ok()
    }

    /// Waits until the member exits on its own, for example after a disk failure or its removal. Cancel safe.
    pub async fn stopped(&mut self) -> Result<(), FatalError> {
        let ended = match &mut self.ended {
            Some(ended) => ended.await.unwrap_or(Err(FatalError::Panicked)),
            None => Ok(()),
        };
        self.ended = None;
        self.join();
        ended
    }

    /// Transfers leadership, then shuts down gracefully.
    pub async fn stop(mut self) -> Result<(), FatalError> {
        let _ = self.orders.send(MemberCommand::Stop);
        self.stopped().await
    }

    /// Simulates killing the process, for tests. Sockets close abruptly, and writes not yet submitted to the disk are lost.
    pub async fn kill(mut self) {
        let _ = self.orders.send(MemberCommand::Kill);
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
        let _ = self.orders.send(MemberCommand::Kill);
        self.join();
    }
}

/// Runs a member from start to stop, on its own thread.
struct MemberRunner {
    config: Arc<Config>,
    started: oneshot::Sender<Result<StartInfo, StartError>>,
    ready: watch::Sender<bool>,
    orders: mpsc::UnboundedReceiver<MemberCommand>,
}

/// The join handles of the disk threads.
type DiskThreads = Vec<JoinHandle<()>>;

impl MemberRunner {
    /// Runs the member on a new thread. Not an `async fn`, which would be compiled in the calling crate together with its
    /// callees.
    fn spawn(self, ended: oneshot::Sender<Result<(), FatalError>>) -> io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name(self.config.name.clone()).spawn(move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(8).build() {
                Ok(runtime) => runtime,
                Err(error) => {
                    let _ = self.started.send(Err(StartError::Thread(error)));
                    return;
                }
            };
            let (stopped, threads) = runtime.block_on(self.live());
            // Closes all sockets and drops the disk threads' senders, which makes those threads exit.
            runtime.shutdown_background();
            let panicked = threads.into_iter().filter_map(|thread| thread.join().err()).count() > 0;
            let _ = ended.send(if panicked { Err(FatalError::Panicked) } else { stopped });
        })
    }

    async fn live(self) -> (Result<(), FatalError>, DiskThreads) {
        let MemberRunner { config, mut started, ready, orders } = self;
        let begun = tokio::select! {
            begun = begin(&config) => begun,
            // The caller cancelled the start.
            () = started.closed() => return (Ok(()), DiskThreads::new()),
        };
        match begun {
            Ok(body) => {
                let _ = started.send(Ok(StartInfo {
                    id: body.me.0,
                    cluster: body.cluster,
                    client_addresses: body.client_addresses.clone(),
                }));
                body.live(config, ready, orders).await
            }
            Err(error) => {
                note_refusal(&config, &error);
                let _ = started.send(Err(error));
                (Ok(()), DiskThreads::new())
            }
        }
    }
}

/// Records a failed start in the journal, alongside the other causes of downtime.
fn note_refusal(config: &Config, why: &StartError) {
    let disk = Layout::of(&config.data_dir).disk(Disk::private);
    let (source, event) = (Source::Member(config.name.clone()), journal::Event::StartFailed { error: why.to_string() });
    let line = journal::encode(&source, &event, &format!("{source} failed to start: {why}"));
    if let Err(fault) = Journal::add(&disk, &moment(wall().0), &line) {
        warn!(%fault, "could not write to the journal");
    }
}

/// The running parts of a member.
struct RunningMemberParts {
    me: NodeId,
    cluster: u64,
    client_addresses: Vec<SocketAddr>,
    protocol: (ProtocolLoop, ProtocolInputs),
    replica: SpawnedLoopHandle,
    /// Receives the error that stopped the replica.
    replica_stopped: oneshot::Receiver<FatalError>,
    transport: Arc<Transport>,
    board: StatusBoard,
    handle: ReplicaHandle,
    membership: MembershipChangeHandle,
    watches: WatchHandle,
    listeners: Listeners,
    threads: DiskThreads,
    quota: Arc<Quota>,
    journal: DecisionLogger,
}

/// Runs all startup steps that precede participation in the cluster.
async fn begin(config: &Arc<Config>) -> Result<RunningMemberParts, StartError> {
    // Bind the ports first: if two members are configured with the same ports, the conflict shows before either touches its data.
    let panic_watch = PanicWatch::default();
    let listeners = Listeners::bind(config, &panic_watch).await?;
    let client = HttpClient::new(listeners.connector(), config.dial_timeout());
    versions::check_first_start(config, &client).await?;
    let (opened, disk) = data_dir::open(config)?;
    let (store, joined) = match opened {
        BlankOrKeyspaceFolder::Member(mut store) => {
            recovery_flags::apply(config, &mut store, &disk, &client).await?;
            (*store, None)
        }
        BlankOrKeyspaceFolder::Blank(blank) if config.initial_cluster_state == ClusterState::Existing => {
            let (store, cluster) = join(blank, config, &client).await?;
            (store, Some(cluster))
        }
        BlankOrKeyspaceFolder::Blank(blank) => (found(blank, config, &client, listeners.start_gate()).await?, None),
    };
    recovery_flags::record(config, &disk)?;
    let configuration = assemble::recover(&store)?;
    let cluster = joined.unwrap_or_else(|| configuration.clone());
    let OpenedMemberFolder { identity, recovered, log, mut machine, folder, journal, lock } = store;
    let clock = Clock::new();
    let me = identity.member();
    let metrics = Arc::new(Metrics::new(me));
    let strangers = RejectedPeers::default();
    let (file, births) = BirthsFile::open(&disk, me, Birth::new(unforeseen()).expect("random value is nonzero"))?;
    let shared = Arc::new(TransportState {
        identity: Identity::new(
            me,
            identity.cluster(),
            unforeseen(),
            (&cluster.urls_of(me), machine.applied().index),
            &config.listen_peer_urls,
        ),
        has_data: recovered.terms.last().is_some_and(|&(_, term)| term > FIRST_TERM) || recovered.base.epoch > FIRST_TERM,
        has_legacy_peer: Arc::default(),
        known_members: BirthRegistry::new(cluster.names(), file, births, strangers.clone()),
        strangers,
        dial_timeout: config.dial_timeout(),
        election_timeout: config.election_timeout,
        client,
        metrics: metrics.clone(),
        removed: Notify::new(),
        panic_watch,
    });
    // As in etcd, skip the check on a newly bootstrapped member, which has no data yet.
    if config.initial_corrupt_check && machine.revision() > 1 {
        let members: Vec<_> = machine.members().cloned().collect();
        let checked = corruption::check_at_start(&machine, &members, &shared, config.request_timeout()).await;
        // Report a read error first, since it would also cause a hash mismatch.
        machine.values_mut().take_fault().map_or(Ok(()), |fault| Err(FatalError::from(fault)))?;
        checked?;
    }
    let codec = EtcdCodec::new(me, wall().0, shared.has_legacy_peer.clone());
    let disk = StorageWithoutKeyspace {
        log,
        snapshotting: SnapshotTransfers::new(folder, machine.values().file().clone()),
        journal,
        lock,
    };
    let (protocol, replica) = assemble::member(config, &recovered, machine, &configuration, codec, unforeseen(), clock);
    let board = StatusBoard::new(replica.status(), replica.machine().revision());
    let cluster_id = identity.cluster();
    connect(config, UnconnectedMemberParts { disk, cluster_id, protocol, replica, cluster, clock, board, shared }, listeners)
}

/// The parts of a member, before they are connected to each other.
struct UnconnectedMemberParts {
    disk: StorageWithoutKeyspace,
    cluster_id: u64,
    protocol: ProtocolRunner,
    replica: Replica,
    cluster: StoredMemberList,
    clock: Clock,
    board: StatusBoard,
    shared: Arc<TransportState>,
}

/// The state recovered from disk, apart from the state machine.
struct StorageWithoutKeyspace {
    log: Log,
    snapshotting: SnapshotTransfers,
    journal: Journal,
    lock: Lock,
}

/// Wires the parts together, starts their threads and opens the listeners.
fn connect(config: &Arc<Config>, parts: UnconnectedMemberParts, listeners: Listeners) -> Result<RunningMemberParts, StartError> {
    let UnconnectedMemberParts { disk: on_disk, cluster_id, protocol, replica, cluster, clock, board, shared } = parts;
    let metrics = shared.metrics.clone();
    let me = shared.identity.me;
    let (peer_events, peers) = mpsc::unbounded_channel();
    let (disk_events, disk) = mpsc::unbounded_channel();
    let (asks_tell, asks) = mpsc::unbounded_channel();
    let handle = ReplicaHandle::new(asks_tell);
    let (watches, watch_asks) = WatchHandle::new();

    let StorageWithoutKeyspace { log, snapshotting, journal, lock } = on_disk;
    let lock = Arc::new(lock);
    let reads = disk::reads::start(&config.name, log.reader(), disk_events.clone()).map_err(StartError::Thread)?;
    let data = disk::data::start(&config.name, journal, lock.clone(), disk_events.clone(), metrics.clone())
        .map_err(StartError::Thread)?;
    let log = disk::log::start(&config.name, log, lock, disk_events.clone(), metrics.clone()).map_err(StartError::Thread)?;

    shared.known_members.written_by(log.commands.clone());
    let transport = Transport::start(shared, cluster.others(me), &peer_events);
    let snapshotting = Arc::new(snapshotting);
    let lessor = LeaseQueryForwarder::new(handle.clone(), board.clone(), transport.clone(), config.request_timeout());
    let membership = MembershipChangeHandle {
        handle: handle.clone(),
        board: board.clone(),
        transport: transport.clone(),
        strict: config.strict_reconfig_check,
        patience: config.request_timeout(),
    };
    let peer_port =
        PeerPortState::new(transport.clone(), membership.clone(), snapshotting.clone(), board.clone(), lessor.clone());
    let quota = Arc::new(Quota::new(config.quota_backend_bytes));
    if let Some(bytes) = config.quota_backend_bytes {
        metrics.quota(bytes);
    }
    let unsent = UnreadAnswers::new(config.unsent_bytes_max);
    let logins = Arc::new(Authenticator::new(config.auth_token.clone(), config.auth_token_ttl, replica.machine().auth()));
    let views = Arc::<PublishedView>::default();
    let workers = Arc::new(Workers::new(&config.name).map_err(StartError::Thread)?);
    let inside = ClientServiceDependencies {
        views: views.clone(),
        workers: workers.clone(),
        handle: handle.clone(),
        membership: membership.clone(),
        watches: watches.clone(),
        board: board.clone(),
        lessor,
        snapshotting: snapshotting.clone(),
        metrics: metrics.clone(),
        quota: quota.clone(),
        unsent: unsent.clone(),
        strangers: transport.shared.strangers.clone(),
        logins: logins.clone(),
    };
    let client_port = ClientServiceContext::new(config.clone(), me, cluster_id, inside);
    let client_addresses = listeners.client_addresses();
    listeners.open(peer_port, client_port);

    let all_watches = {
        let options =
            WatchServerSettings { progress_interval: config.watch_progress_notify_interval, ..WatchServerSettings::default() };
        WatchDispatcher::new(replica.machine().revision(), options, unforeseen())
    };
    let journal = DecisionLogger::new(me, board.clone(), transport.clone(), data.commands.clone());
    journal.begin(cluster_id, config.election_timeout);
    let options = etcd_member::Options {
        cut_entries: config.snapshot_count,
        jitter_seed: Some(unforeseen()),
        idle_flush_delay: Some(IDLE_FLUSH_DELAY),
        ..etcd_member::Options::default()
    };
    let startup = Startup::new(me, replica.status().committed.index, &options);
    let publisher = Publisher::new(&options);
    let housekeeping = Housekeeping::new(all_watches, replica.machine().applied(), options);
    let streams = Streams::new(watch_asks, metrics.clone());
    let ((to_protocol, from_replica), (to_replica, from_protocol)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let outputs = ProtocolOutputs {
        me,
        replica: to_replica,
        transport: transport.clone(),
        log: log.commands,
        reads: reads.commands.clone(),
        snapshotting: snapshotting.clone(),
        peers: peer_events,
        board: board.clone(),
        metrics: metrics.clone(),
        journal: journal.clone(),
    };
    let protocol = (ProtocolLoop::new(protocol, clock, outputs), ProtocolInputs { peers, disk, replica: from_replica });
    let outputs = ReplicaOutputs {
        me,
        protocol: to_protocol,
        data: data.commands,
        reads: reads.commands,
        snapshotting,
        disk: disk_events,
        panic_watch: transport.shared.panic_watch.clone(),
        workers,
        views,
        board: board.clone(),
        metrics,
        quota: quota.clone(),
        unsent,
        logins,
        journal: journal.clone(),
    };
    let task = ReplicaLoop::new(replica, housekeeping, startup, publisher, clock, streams, outputs);
    let (tell, replica_stopped) = oneshot::channel();
    let task = async move { drop(tell.send(task.run(ReplicaInputs { protocol: from_protocol, asks }).await)) };
    let replica = if loops_have_own_threads(config.threads) {
        SpawnedLoopHandle::on_thread(format!("{}-replica", config.name), Box::new(|| Box::pin(task)))
            .map_err(StartError::Thread)?
    } else {
        SpawnedLoopHandle::of_task(&spawn(task))
    };
    let threads = vec![log.handle, data.handle, reads.handle];
    Ok(RunningMemberParts {
        me,
        cluster: cluster_id,
        client_addresses,
        protocol,
        replica,
        replica_stopped,
        transport,
        board,
        handle,
        membership,
        watches,
        listeners,
        threads,
        quota,
        journal,
    })
}

impl RunningMemberParts {
    async fn live(
        self,
        config: Arc<Config>,
        ready: watch::Sender<bool>,
        mut orders: mpsc::UnboundedReceiver<MemberCommand>,
    ) -> (Result<(), FatalError>, DiskThreads) {
        let RunningMemberParts {
            me,
            cluster,
            client_addresses,
            protocol: (protocol, inputs),
            replica,
            mut replica_stopped,
            transport,
            board,
            handle,
            membership,
            watches,
            listeners,
            threads,
            quota,
            journal,
        } = self;
        info!(member = %me, cluster = format_args!("{cluster:x}"), name = config.name, "started");
        let shared = transport.shared.clone();
        let panic_watch = &shared.panic_watch;
        let mut protocol = tokio::spawn(protocol.run(inputs));
        spawn(panic_watch.task(keep_cluster_version(handle.clone(), board.clone(), shared.clone())));
        spawn(panic_watch.task(quota::keep_alarm(handle.clone(), quota, me, config.alarm_patience)));
        spawn(panic_watch.task(keep_promoting(membership, journal.clone())));
        if let Some(retention) = config.auto_compaction {
            spawn(panic_watch.task(compactor::run(handle.clone(), board.clone(), retention)));
        }
        let pace = CheckSchedule {
            compactions: config.compact_hash_check_time,
            whole: config.corrupt_check_time,
            patience: config.request_timeout(),
        };
        spawn(panic_watch.task(corruption::watch(handle.clone(), board.clone(), shared.clone(), pace)));
        let config = Arc::new(config.with_bound_ports(&client_addresses));
        let announcing = spawn(panic_watch.task(announce(handle.clone(), shared.clone(), board.clone(), config.clone(), ready)));
        let stopped = tokio::select! {
            stopped = &mut protocol => Err(stopped.unwrap_or(FatalError::Panicked)),
            stopped = &mut replica_stopped => Err(stopped.unwrap_or(FatalError::Panicked)),
            () = shared.removed.notified() => Err(FatalError::Removed),
            () = duplicate_cluster(&config, &handle, &shared.strangers) => Err(FatalError::DuplicateCluster),
            () = panic_watch.panicked() => Err(FatalError::Panicked),
            order = orders.recv() => match order {
                Some(MemberCommand::Stop) => {
                    journal.record(journal::Event::StopRequested, "received a shutdown request".to_owned());
                    announcing.abort();
                    tokio::select! {
                        stopped = &mut protocol => Err(stopped.unwrap_or(FatalError::Panicked)),
                        stopped = &mut replica_stopped => Err(stopped.unwrap_or(FatalError::Panicked)),
                        () = farewell(&handle, &watches, &board, &listeners) => Ok(()),
                        _ = killed(&mut orders) => Ok(()),
                    }
                }
                Some(MemberCommand::Kill) | None => Ok(()),
            },
        };
        protocol.abort();
        drop(replica);
        if let Err(why) = &stopped {
            journal.record(journal::Event::Failed { error: why.to_string() }, format!("stopped on a fatal error: {why}"));
        }
        (stopped, threads)
    }
}

/// Publishes this member's attributes, then logs the readiness message that scripts wait for.
async fn announce(
    handle: ReplicaHandle,
    shared: Arc<TransportState>,
    board: StatusBoard,
    config: Arc<Config>,
    ready: watch::Sender<bool>,
) {
    publish(handle, shared, config.clone()).await;
    board.serving().await;
    for address in config.listen_client_urls.iter().map(Url::as_str) {
        info!(address, "ready to serve client requests");
    }
    ready.send_replace(true);
}

/// Transfers leadership and drains in-flight responses before the member exits.
async fn farewell(handle: &ReplicaHandle, watches: &WatchHandle, board: &StatusBoard, listeners: &Listeners) {
    if board.status().role == Role::Leader {
        tokio::select! {
            handed = handle.transfer(None) => match handed {
                Ok(()) => info!("transferred leadership"),
                Err(NoAnswer::Refused(Refusal::BadTransferee)) => info!("skipped leadership transfer: no eligible member"),
                Err(why) => info!(?why, "leadership transfer failed"),
            },
            () = led_no_more(board) => info!("stepped down as leader"),
            () = tokio::time::sleep(HANDOVER) => warn!("leadership transfer timed out"),
        }
    }
    listeners.close();
    // Watch streams would otherwise stay open indefinitely.
    watches.tell(WatchCommand::Stop);
    if tokio::time::timeout(DRAIN, listeners.drained()).await.is_err() {
        info!("some clients were still connected");
    }
    // The WAL already has everything, but flushing the data file speeds up the next start.
    if tokio::time::timeout(FLUSHING, handle.settle()).await.is_err() {
        info!("timed out flushing the data file; it lags behind the log");
    }
}

/// Completes shortly after this member steps down. A successful leadership transfer will have finished by then.
async fn led_no_more(board: &StatusBoard) {
    let mut leadership = board.leadership();
    while board.status().role == Role::Leader {
        if leadership.changed().await.is_err() {
            return;
        }
    }
    tokio::time::sleep(SUCCESSION).await;
}

/// Completes on a kill command, or when the command channel closes.
async fn killed(orders: &mut mpsc::UnboundedReceiver<MemberCommand>) {
    while let Some(order) = orders.recv().await {
        if order == MemberCommand::Kill {
            return;
        }
    }
}

//! A running member: a main thread with a dedicated runtime, plus the replica, disk and client threads.
//!
//! ```text
//!   listen, open the data directory, bootstrap or recover ──▶ event loops, peers, clients ──▶ announce ──▶ ready
//!   stop: transfer leadership, stop accepting, drain responses, join the disk threads
//! ```

mod shutdown;

use crate::auth::Authenticator;
use crate::cluster::announce::publish;
use crate::cluster::compactor;
use crate::cluster::corruption::{self, CheckSchedule};
use crate::cluster::data_repair::DataRepair;
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::MembershipChangeHandle;
use crate::cluster::promotion::run_auto_promotion;
use crate::cluster::version::{ClusterVersionHandle, VersionPolicy};
use crate::config::{ClusterState, Config};
use crate::decision_log::DecisionLogger;
use crate::disk::scrub::MemberFiles;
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
use crate::peer::known_members::DirIdRegistry;
use crate::peer::member_list::StoredMemberList;
use crate::peer::rejected::RejectedPeers;
use crate::peer::{Transport, TransportState};
use crate::peer_port::PeerPortState;
use crate::shared::handle::ReplicaHandle;
use crate::shared::quota::{self, Quota};
use crate::shared::status::SharedStatus;
use crate::shared::unsent::UnsentResponses;
use crate::shared::views::PublishedView;
use crate::shared::watch::WatchHandle;
use crate::shared::workers::Workers;
use crate::startup::bootstrap::{bootstrap_member, duplicate_cluster};
use crate::startup::join::join;
use crate::startup::rke2::Rke2Dir;
use crate::startup::{assemble, data_dir, recovery_flags, versions};
use consensus::{DirId, NodeId, StateMachine};
use etcd_member::{Housekeeping, Publisher, Startup, StartupState};
use etcd_storage::layout::Layout;
use etcd_storage::{AwaitedSnapshot, DirIdsFile, MembershipFile, OpenOutcome, OpenedMemberDir};
use etcd_wire::bootstrap::FIRST_TERM;
use journal::{Journal, Source};
use keyspace::{ReadValues, WatchDispatcher, WatchServerSettings};
use runtime::clock::{Clock, format_timestamp, random_u64, wall};
use runtime::integrity;
use runtime::panic_watch::PanicWatch;
use runtime::scrub::ScrubHandle;
use runtime::second_loop::{SpawnedLoopHandle, loops_have_own_threads};
use runtime::task::spawn;
use shutdown::{shut_down_gracefully, transfer_and_drain};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use storage::repair::Component;
use storage::scrub::Mirror;
use storage::{Disk, Lock, Log, repair};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tracing::{info, warn};

/// Go etcd's commit interval. A copy of an idle member's `member/snap/db` is as recent as with Go etcd.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(100);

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
}

impl Server {
    /// Starts a member and returns once it is listening. Several members may run in one process.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let (ready_tx, ready) = watch::channel(false);
        let (exited_tx, exited) = oneshot::channel();
        let (started_tx, started) = oneshot::channel();
        let runner = MemberRunner { config: Arc::new(config), started: started_tx, ready: ready_tx, commands: commands_rx };
        let thread = runner.spawn(exited_tx).map_err(StartError::Thread)?;
        match started.await {
            Ok(Ok(info)) => Ok(Server { commands, ready, exited: Some(exited), thread: Some(thread), info }),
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

    /// Simulates killing the process, for tests. Sockets close abruptly, and writes not yet submitted to the disk are lost.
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
    /// Runs the member on a new thread. Not an `async fn`, which would be compiled in the calling crate together with its
    /// callees.
    fn spawn(self, exited: oneshot::Sender<Result<(), FatalError>>) -> io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name(self.config.name.clone()).spawn(move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(8).build() {
                Ok(runtime) => runtime,
                Err(error) => {
                    let _ = self.started.send(Err(StartError::Thread(error)));
                    return;
                }
            };
            let (stopped, threads) = runtime.block_on(self.run());
            // Closes all sockets and drops the disk threads' senders, which makes those threads exit.
            runtime.shutdown_background();
            let panicked = threads.into_iter().filter_map(|thread| thread.join().err()).count() > 0;
            // Corruption can also make the database panic.
            let panicked = panicked && !matches!(stopped, Err(FatalError::Damaged(_)));
            let _ = exited.send(if panicked { Err(FatalError::Panicked) } else { stopped });
        })
    }

    async fn run(self) -> (Result<(), FatalError>, DiskThreads) {
        let MemberRunner { config, mut started, ready, commands } = self;
        let repairs = repair::history(&Layout::of(&config.data_dir).disk(Disk::private));
        let initialized = tokio::select! {
            initialized = initialize(&config) => initialized,
            // The caller cancelled the start.
            () = started.closed() => return (Ok(()), DiskThreads::new()),
        };
        match initialized {
            Ok(parts) => {
                let _ = started.send(Ok(StartInfo {
                    id: parts.me.0,
                    cluster: parts.cluster,
                    client_addresses: parts.client_addresses.clone(),
                }));
                let (integrity, journal) = (parts.status.integrity().clone(), parts.journal.clone());
                spawn(integrity.monitor(parts.root.clone(), repairs, move |event, text| journal.warn(event, text)));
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
    let disk = Layout::of(&config.data_dir).disk(Disk::private);
    let (source, event) = (Source::Member(config.name.clone()), journal::Event::StartFailed { error: error.to_string() });
    let line = journal::encode(&source, &event, &format!("{source} failed to start: {error}"));
    if let Err(io_error) = Journal::append_offline(&disk, &format_timestamp(wall().0), &line) {
        warn!(%io_error, "could not write to the journal");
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
    status: SharedStatus,
    handle: ReplicaHandle,
    membership: MembershipChangeHandle,
    version: ClusterVersionHandle,
    watches: WatchHandle,
    listeners: Listeners,
    threads: DiskThreads,
    quota: Arc<Quota>,
    journal: DecisionLogger,
    rke2: Option<Rke2Dir>,
    data_repair: Option<tokio::task::JoinHandle<FatalError>>,
    scrub: ScrubHandle,
    root: Disk,
}

/// Runs all startup steps that precede participation in the cluster.
async fn initialize(config: &Arc<Config>) -> Result<RunningMemberParts, StartError> {
    // Bind the ports first: if two members are configured with the same ports, the conflict shows before either touches its data.
    let panic_watch = PanicWatch::default();
    let listeners = Listeners::bind(config, &panic_watch).await?;
    let client = HttpClient::new(listeners.connector(), config.dial_timeout());
    versions::check_first_start(config, &client).await?;
    let (opened, disk, mirrors) = data_dir::open(config)?;
    let (store, joined) = match opened {
        OpenOutcome::Member(mut store) => {
            recovery_flags::apply(config, &mut store, &disk, &client).await?;
            (*store, None)
        }
        OpenOutcome::Blank(blank) if config.initial_cluster_state == ClusterState::Existing => {
            let (store, cluster) = join(blank, config, &client).await?;
            (store, Some(cluster))
        }
        OpenOutcome::Blank(blank) => (bootstrap_member(blank, config, &client, listeners.start_gate()).await?, None),
    };
    recovery_flags::record(config, &disk)?;
    // An empty keyspace does not know the current peers yet.
    let member_list = MembershipFile::read(&disk).filter(|_| store.machine.members().len() == 0);
    let configuration = assemble::recover(&store, member_list.as_ref())?;
    let cluster = joined.unwrap_or_else(|| configuration.clone());
    let OpenedMemberDir { identity, recovered, log, machine, awaited_snapshot, data_file_dir: dir, journal, lock } = store;
    let clock = Clock::new();
    let me = identity.member();
    let metrics = Arc::new(Metrics::new(me).with_slow_warnings(config.warning_request_duration, config.warning_apply_duration));
    metrics.set_feature_gates(&config.reported_feature_gates);
    let rejected_peers = RejectedPeers::default();
    let (file, dir_ids) = DirIdsFile::open(&disk, me, DirId::new(random_u64()).expect("random value is nonzero"))?;
    let shared = Arc::new(TransportState {
        identity: Identity::new(
            me,
            identity.cluster(),
            random_u64(),
            (&cluster.urls_of(me), machine.applied().index),
            &config.listen_peer_urls,
        ),
        has_data: recovered.terms.last().is_some_and(|&(_, term)| term > FIRST_TERM) || recovered.base.epoch > FIRST_TERM,
        has_legacy_peer: Arc::default(),
        known_members: DirIdRegistry::new(cluster.names(), file, dir_ids, rejected_peers.clone()),
        rejected_peers,
        dial_timeout: config.dial_timeout(),
        election_timeout: config.election_timeout,
        client,
        metrics: metrics.clone(),
        priority: watch::Sender::new(replica::PriorityAnnouncement::not_ready(config.leader_priority)),
        removed: Notify::new(),
        panic_watch,
    });
    // As in etcd, skip the check on a newly bootstrapped member, which has no data yet.
    if config.initial_corrupt_check && machine.revision() > 1 {
        let members: Vec<_> = machine.members().cloned().collect();
        let checked = corruption::check_at_start(&machine, &members, &shared, config.request_timeout()).await;
        // A read error also causes a hash mismatch. The replica reports it before serving, which starts a repair.
        if machine.values().is_intact() {
            checked?;
        }
    }
    mirrors.iter().for_each(Mirror::load);
    let codec = EtcdCodec::new(me, wall().0, shared.has_legacy_peer.clone());
    let disk = StorageWithoutKeyspace {
        log,
        snapshots: SnapshotTransfers::new(dir, machine.values().file().clone()),
        journal,
        lock,
        root: disk,
        awaited_snapshot,
        member_list,
        mirrors,
    };
    let (protocol, replica) = assemble::member(config, &recovered, machine, &configuration, codec, random_u64(), clock);
    let status = SharedStatus::new(replica.status(), replica.machine().revision());
    let cluster_id = identity.cluster();
    connect(config, UnconnectedMemberParts { disk, cluster_id, protocol, replica, cluster, clock, status, shared }, listeners)
}

/// The parts of a member, before they are connected to each other.
struct UnconnectedMemberParts {
    disk: StorageWithoutKeyspace,
    cluster_id: u64,
    protocol: ProtocolRunner,
    replica: Replica,
    cluster: StoredMemberList,
    clock: Clock,
    status: SharedStatus,
    shared: Arc<TransportState>,
}

/// The state recovered from disk, apart from the state machine.
struct StorageWithoutKeyspace {
    log: Log,
    snapshots: SnapshotTransfers,
    journal: Journal,
    lock: Lock,
    mirrors: Vec<Mirror>,
    root: Disk,
    awaited_snapshot: Option<AwaitedSnapshot>,
    member_list: Option<MembershipFile>,
}

/// Wires the parts together, starts their threads and opens the listeners.
fn connect(config: &Arc<Config>, parts: UnconnectedMemberParts, listeners: Listeners) -> Result<RunningMemberParts, StartError> {
    let UnconnectedMemberParts { disk: on_disk, cluster_id, protocol, replica, cluster, clock, status, shared } = parts;
    let rke2 = if on_disk.awaited_snapshot.is_some() { None } else { Rke2Dir::prepare(config)? };
    let metrics = shared.metrics.clone();
    let me = shared.identity.me;
    let (peer_events, peers) = mpsc::unbounded_channel();
    let (disk_events, disk) = mpsc::unbounded_channel();
    let (requests_tx, requests) = mpsc::unbounded_channel();
    let handle = ReplicaHandle::new(requests_tx);
    let (watches, watch_commands) = WatchHandle::new();

    let StorageWithoutKeyspace { log, snapshots, journal, lock, root, awaited_snapshot, member_list, mirrors } = on_disk;
    let lock = Arc::new(lock);
    let reads = disk::reads::start(&config.name, log.reader(), disk_events.clone()).map_err(StartError::Thread)?;
    let data = disk::data::start(&config.name, journal, lock.clone(), disk_events.clone(), metrics.clone())
        .map_err(StartError::Thread)?;
    let log = disk::log::start(&config.name, log, root.clone(), lock.clone(), disk_events.clone(), metrics.clone())
        .map_err(StartError::Thread)?;

    shared.known_members.set_writer(log.commands.clone());
    let transport = Transport::start(shared, cluster.others(me), &peer_events);
    if let Some(MembershipFile { position, members, removed }) = member_list {
        transport.set_membership(&StoredMemberList::of(members), removed.into_iter().map(NodeId), position.index);
    }
    let snapshots = Arc::new(snapshots);
    let data_repair = awaited_snapshot.map(|awaited| {
        let (transport, snapshots, status) = (transport.clone(), snapshots.clone(), status.clone());
        DataRepair { awaited, voters: cluster.configuration().voters, transport, snapshots, status, lock }.start()
    });
    let lessor = LeaseQueryForwarder::new(handle.clone(), status.clone(), transport.clone(), config.request_timeout());
    let membership = MembershipChangeHandle {
        handle: handle.clone(),
        shared_status: status.clone(),
        transport: transport.clone(),
        learners_max: config.max_learners,
        strict: config.strict_reconfig_check,
        request_timeout: config.request_timeout(),
    };
    // A restored member has keys, but only the bootstrap entries.
    let is_new = !transport.shared.has_data && replica.machine().revision() == 1;
    let is_joining = config.initial_cluster_state == ClusterState::Existing;
    let policy = VersionPolicy { target: config.target_cluster_version, is_new, is_joining };
    let version =
        ClusterVersionHandle { handle: handle.clone(), status: status.clone(), shared: transport.shared.clone(), policy };
    let peer_port = PeerPortState::new(
        transport.clone(),
        membership.clone(),
        version.clone(),
        snapshots.clone(),
        status.clone(),
        lessor.clone(),
    );
    let quota = Arc::new(Quota::new(config.quota_backend_bytes));
    if let Some(bytes) = config.quota_backend_bytes {
        metrics.quota(bytes);
    }
    let unsent = UnsentResponses::new(config.unsent_bytes_max);
    let authenticator = Arc::new(Authenticator::new(config.auth_token.clone(), config.auth_token_ttl, replica.machine().auth()));
    let views = Arc::<PublishedView>::default();
    let workers = Arc::new(Workers::new(&config.name).map_err(StartError::Thread)?);
    let dependencies = ClientServiceDependencies {
        views: views.clone(),
        workers: workers.clone(),
        handle: handle.clone(),
        membership: membership.clone(),
        version: version.clone(),
        watches: watches.clone(),
        status: status.clone(),
        lessor,
        snapshotting: snapshots.clone(),
        metrics: metrics.clone(),
        quota: quota.clone(),
        unsent: unsent.clone(),
        rejected_peers: transport.shared.rejected_peers.clone(),
        authenticator: authenticator.clone(),
    };
    let client_port = ClientServiceContext::new(config.clone(), me, cluster_id, dependencies);
    let client_addresses = listeners.client_addresses();
    listeners.open(peer_port, client_port);

    let dispatcher = {
        let options =
            WatchServerSettings { progress_interval: config.watch_progress_notify_interval, ..WatchServerSettings::default() };
        WatchDispatcher::new(replica.machine().revision(), options, random_u64())
    };
    let journal = DecisionLogger::new(me, status.clone(), transport.clone(), data.commands.clone());
    journal.record_start(cluster_id, config.election_timeout);
    let integrity = status.integrity().clone();
    let files = MemberFiles { root: root.clone(), mirrors, snapshots: snapshots.clone(), log: log.commands.clone(), integrity };
    let scrub = start_scrub(config, files, transport.shared.clone(), journal.clone()).map_err(StartError::Thread)?;
    let options = etcd_member::Options {
        compact_log_entries: config.snapshot_count,
        jitter_seed: Some(random_u64()),
        idle_flush_delay: Some(IDLE_FLUSH_DELAY),
        ..etcd_member::Options::default()
    };
    let startup =
        if data_repair.is_some() { Startup::repairing(me) } else { Startup::new(me, replica.status().committed.index, &options) };
    let publisher = Publisher::new(&options);
    let housekeeping = Housekeeping::new(dispatcher, replica.machine().applied(), options);
    let streams = Streams::new(watch_commands, metrics.clone());
    let ((to_protocol, from_replica), (to_replica, from_protocol)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let outputs = ProtocolOutputs {
        me,
        replica: to_replica,
        transport: transport.clone(),
        log: log.commands,
        reads: reads.commands.clone(),
        snapshots: snapshots.clone(),
        peers: peer_events,
        status: status.clone(),
        metrics: metrics.clone(),
        journal: journal.clone(),
    };
    let protocol = (ProtocolLoop::new(protocol, clock, outputs), ProtocolInputs { peers, disk, replica: from_replica });
    let outputs = ReplicaOutputs {
        me,
        lease_checkpoints: config.lease_checkpoints,
        protocol: to_protocol,
        data: data.commands,
        root: root.clone(),
        reads: reads.commands,
        snapshots,
        disk: disk_events,
        panic_watch: transport.shared.panic_watch.clone(),
        workers,
        views,
        status: status.clone(),
        metrics,
        quota: quota.clone(),
        unsent,
        authenticator,
        journal: journal.clone(),
    };
    let task = ReplicaLoop::new(replica, housekeeping, startup, publisher, clock, streams, outputs);
    let (stopped_tx, replica_stopped) = oneshot::channel();
    let task = async move { drop(stopped_tx.send(task.run(ReplicaInputs { protocol: from_protocol, requests }).await)) };
    let replica = if loops_have_own_threads(config.threads) {
        SpawnedLoopHandle::on_thread(format!("{}-replica", config.name), Box::new(|| Box::pin(task)))
            .map_err(StartError::Thread)?
    } else {
        SpawnedLoopHandle::from_task(&spawn(task))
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
        status,
        handle,
        membership,
        version,
        watches,
        listeners,
        threads,
        quota,
        journal,
        rke2,
        data_repair,
        root,
        scrub,
    })
}

fn start_scrub(
    config: &Config,
    files: MemberFiles,
    shared: Arc<TransportState>,
    journal: DecisionLogger,
) -> io::Result<ScrubHandle> {
    let (integrity, record) = (files.integrity.clone(), move |event, text| journal.record(event, text));
    runtime::scrub::start(config.scrub, integrity, record, move |scrubber| {
        files.scrub(scrubber, shared.known_members.member_count() == 1)
    })
}

impl RunningMemberParts {
    async fn run(
        self,
        config: Arc<Config>,
        ready: watch::Sender<bool>,
        mut commands: mpsc::UnboundedReceiver<MemberCommand>,
    ) -> (Result<(), FatalError>, DiskThreads) {
        let RunningMemberParts {
            me,
            cluster,
            client_addresses,
            protocol: (protocol, inputs),
            replica,
            mut replica_stopped,
            transport,
            status,
            handle,
            membership,
            version,
            watches,
            listeners,
            threads,
            quota,
            journal,
            rke2,
            data_repair,
            root,
            scrub: _scrub,
        } = self;
        info!(local_member_id = %me, cluster_id = format_args!("{cluster:x}"), name = config.name, "starting etcd server");
        info!(local_member_id = %me, "now serving peer/client/metrics");
        let shared = transport.shared.clone();
        let panic_watch = &shared.panic_watch;
        let mut protocol = tokio::spawn(protocol.run(inputs));
        if !config.downgrade_check_time.is_zero() {
            spawn(panic_watch.task(version.clone().monitor_downgrade(config.downgrade_check_time)));
        }
        spawn(panic_watch.task(version.monitor_version()));
        spawn(panic_watch.task(quota::maintain_alarm(handle.clone(), quota, me, config.alarm_clear_delay)));
        spawn(panic_watch.task(run_auto_promotion(membership, journal.clone())));
        if let Some(retention) = config.auto_compaction {
            spawn(panic_watch.task(compactor::run(handle.clone(), status.clone(), retention)));
        }
        let schedule = CheckSchedule {
            compaction_interval: config.compact_hash_check_time,
            full_interval: config.corrupt_check_time,
            timeout: config.request_timeout(),
        };
        spawn(panic_watch.task(corruption::monitor(handle.clone(), status.clone(), shared.clone(), schedule)));
        let config = Arc::new(config.with_bound_ports(&client_addresses));
        let announcing = spawn(panic_watch.task(announce(handle.clone(), shared.clone(), status.clone(), config.clone(), ready)));
        let stopped = tokio::select! {
            stopped = &mut protocol => Err(stopped.unwrap_or(FatalError::Panicked)),
            stopped = &mut replica_stopped => Err(stopped.unwrap_or(FatalError::Panicked)),
            () = shared.removed.notified() => Err(FatalError::Removed),
            () = duplicate_cluster(&config, &handle, &shared.rejected_peers) => Err(FatalError::DuplicateCluster),
            Some(error) = async { Some(rke2.as_ref()?.maintain_excerpt(&handle, &status).await) } => Err(error),
            Some(stopped) = async { Some(data_repair?.await) } => Err(stopped.unwrap_or(FatalError::Panicked)),
            () = panic_watch.panicked() => Err(FatalError::Panicked),
            damage = status.integrity().damaged() => {
                let (event, text) = integrity::found(&damage);
                journal.warn(event, text);
                announcing.abort();
                tokio::select! {
                    _ = &mut protocol => {}
                    _ = &mut replica_stopped => {}
                    // A corrupt entry is harmless once the data file covers it.
                    () = shut_down_gracefully(&handle, &watches, &status, &listeners), if damage.component == Component::Log => {}
                    () = transfer_and_drain(&handle, &watches, &status, &listeners), if damage.component != Component::Log => {}
                }
                Err(damage.into())
            }
            command = commands.recv() => match command {
                Some(MemberCommand::Stop) => {
                    journal.record(journal::Event::StopRequested, "received a shutdown request".to_owned());
                    announcing.abort();
                    tokio::select! {
                        stopped = &mut protocol => Err(stopped.unwrap_or(FatalError::Panicked)),
                        stopped = &mut replica_stopped => Err(stopped.unwrap_or(FatalError::Panicked)),
                        () = shut_down_gracefully(&handle, &watches, &status, &listeners) => Ok(()),
                        _ = killed(&mut commands) => Ok(()),
                    }
                }
                Some(MemberCommand::Kill) | None => Ok(()),
            },
        };
        protocol.abort();
        drop(replica);
        // RKE2 may stop a removed member before it exits by itself.
        if let Some(rke2) = rke2.filter(|_| transport.is_removed(me) || matches!(stopped, Err(FatalError::Removed))) {
            rke2.write_tombstone();
        }
        if let Err(reason @ FatalError::DataFileReplaced) = &stopped {
            journal.record(journal::Event::StopRequested, format!("restarts: {reason}"));
        } else if let Err(error) = &stopped {
            journal.record(journal::Event::Failed { error: error.to_string() }, format!("stopped on a fatal error: {error}"));
        }
        if let Err(FatalError::Damaged(damage)) = &stopped
            && let Err(reason) = status.integrity().prepare_restart(&root, damage)
        {
            return (Err(FatalError::Unrepaired(reason)), threads);
        }
        (stopped, threads)
    }
}

/// Publishes this member's attributes, then logs the readiness message that scripts wait for.
async fn announce(
    handle: ReplicaHandle,
    shared: Arc<TransportState>,
    status: SharedStatus,
    config: Arc<Config>,
    ready: watch::Sender<bool>,
) {
    if status.startup() == StartupState::Repairing {
        return std::future::pending().await;
    }
    publish(handle, shared, config.clone()).await;
    status.serving().await;
    for url in &config.listen_client_urls {
        let security = if url.is_secure() { "securely" } else { "insecurely; this is strongly discouraged!" };
        info!(address = url.as_str(), "ready to serve client requests");
        info!(address = url.as_str(), "serving client traffic {security}");
    }
    ready.send_replace(true);
}

/// Completes on a kill command, or when the command channel closes.
async fn killed(commands: &mut mpsc::UnboundedReceiver<MemberCommand>) {
    while let Some(command) = commands.recv().await {
        if command == MemberCommand::Kill {
            return;
        }
    }
}

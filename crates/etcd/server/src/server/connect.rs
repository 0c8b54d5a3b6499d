//! Connects the parts of a member and starts their threads.

use super::running::RunningMemberParts;
use crate::auth::Authenticator;
use crate::cluster::data_repair::DataRepair;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::MembershipChangeHandle;
use crate::cluster::space::SpaceController;
use crate::cluster::version::{ClusterVersionHandle, VersionPolicy};
use crate::config::{ClusterState, Config};
use crate::decision_log::DecisionLogger;
use crate::disk::scrub::MemberFiles;
use crate::disk::{self, SnapshotTransfers};
use crate::error::StartError;
use crate::listen::{ClientServiceContext, ClientServiceDependencies, Listeners};
use crate::loops::protocol::{ProtocolInputs, ProtocolLoop, ProtocolOutputs};
use crate::loops::replica::{ReplicaInputs, ReplicaLoop, ReplicaOutputs};
use crate::loops::types::{ProtocolRunner, Replica};
use crate::loops::watch_streams::Streams;
use crate::peer::member_list::StoredMemberList;
use crate::peer::{Transport, TransportState};
use crate::peer_port::PeerPortState;
use crate::shared::handle::ReplicaHandle;
use crate::shared::quota::Quota;
use crate::shared::status::SharedStatus;
use crate::shared::top::MemberUsage;
use crate::shared::unsent::UnsentResponses;
use crate::shared::views::PublishedView;
use crate::shared::watch::WatchHandle;
use crate::shared::workers::Workers;
use crate::startup::rke2::Rke2Dir;
use consensus::{NodeId, StateMachine};
use etcd_member::{Housekeeping, Publisher, Startup};
use etcd_storage::{AwaitedSnapshot, MembershipFile};
use journal::Journal;
use keyspace::{WatchDispatcher, WatchServerSettings};
use runtime::clock::{Clock, random_u64};
use runtime::replica_queue;
use runtime::scrub::ScrubHandle;
use runtime::second_loop::{SpawnedLoopHandle, loops_have_own_threads};
use runtime::space::SpaceMonitor;
use runtime::task::spawn;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::scrub::Mirror;
use storage::{Disk, Lock, Log};
use tokio::sync::{mpsc, oneshot};
use usage::{KeySyntax, Usage};

/// Go etcd's commit interval. A copy of an idle member's `member/snap/db` is as recent as with Go etcd.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(100);

/// The parts of a member, before they are connected to each other.
pub(super) struct UnconnectedMemberParts {
    pub disk: StorageWithoutKeyspace,
    pub cluster_id: u64,
    pub protocol: ProtocolRunner,
    pub replica: Replica,
    pub cluster: StoredMemberList,
    pub clock: Clock,
    pub status: SharedStatus,
    pub shared: Arc<TransportState>,
}

/// The state recovered from disk, apart from the state machine.
pub(super) struct StorageWithoutKeyspace {
    pub log: Log,
    pub snapshots: SnapshotTransfers,
    pub journal: Journal,
    pub lock: Lock,
    pub mirrors: Vec<Mirror>,
    pub space: SpaceMonitor,
    pub root: Disk,
    pub awaited_snapshot: Option<AwaitedSnapshot>,
    pub member_list: Option<MembershipFile>,
}

/// Wires the parts together, starts their threads and opens the listeners.
pub(super) fn connect(
    config: &Arc<Config>,
    parts: UnconnectedMemberParts,
    listeners: Listeners,
) -> Result<RunningMemberParts, StartError> {
    let UnconnectedMemberParts { disk: on_disk, cluster_id, protocol, replica, cluster, clock, status, shared } = parts;
    let rke2 = if on_disk.awaited_snapshot.is_some() { None } else { Rke2Dir::prepare(config)? };
    let metrics = shared.metrics.clone();
    let me = shared.identity.me;
    let (peer_events, peers) = mpsc::unbounded_channel();
    let (disk_events, disk) = mpsc::unbounded_channel();
    let (requests_tx, requests) = mpsc::unbounded_channel();
    let handle = ReplicaHandle::new(requests_tx);
    let (watches, watch_commands) = WatchHandle::new();

    let StorageWithoutKeyspace { log, snapshots, journal, lock, root, awaited_snapshot, member_list, mirrors, space } = on_disk;
    let lock = Arc::new(lock);
    let reads = disk::reads::start(&config.name, log.reader(), disk_events.clone()).map_err(StartError::Thread)?;
    let data = disk::data::start(&config.name, journal, lock.clone(), disk_events.clone(), metrics.clone(), space.clone())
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
    let quota = Arc::new(Quota::new(config.quota_backend_bytes));
    let views = Arc::<PublishedView>::default();
    let workers = Arc::new(Workers::new(&config.name).map_err(StartError::Thread)?);
    let usage = Arc::new(MemberUsage {
        usage: Usage::new(KeySyntax::Bytes, config.quota_backend_bytes),
        started: std::time::Instant::now(),
        handle: handle.clone(),
        views: views.clone(),
        workers: workers.clone(),
        status: status.clone(),
        quota: quota.clone(),
    });
    let diagnosis = Diagnosis::start(config, &handle, &status, &transport, &usage, cluster.members());
    let peer_port = PeerPortState::new(
        transport.clone(),
        membership.clone(),
        version.clone(),
        snapshots.clone(),
        status.clone(),
        lessor.clone(),
        diagnosis.clone(),
    );
    if let Some(bytes) = config.quota_backend_bytes {
        metrics.quota(bytes);
    }
    let unsent = UnsentResponses::new(config.unsent_bytes_max);
    let authenticator = Arc::new(Authenticator::new(config.auth_token.clone(), config.auth_token_ttl, replica.machine().auth()));
    let dependencies = ClientServiceDependencies {
        usage,
        views: views.clone(),
        workers: workers.clone(),
        handle: handle.clone(),
        membership: membership.clone(),
        version: version.clone(),
        watches: watches.clone(),
        status: status.clone(),
        lessor,
        diagnosis,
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
    let space_journal = journal.clone();
    let space_guard =
        space.start(integrity.clone(), move |event, text| space_journal.warn(event, text)).map_err(StartError::Thread)?;
    let space_controller = SpaceController::new(
        handle.clone(),
        status.clone(),
        transport.clone(),
        quota.clone(),
        space.clone(),
        config.alarm_clear_delay,
    );
    let files = MemberFiles { root: root.clone(), mirrors, snapshots: snapshots.clone(), log: log.commands.clone(), integrity };
    let scrub = start_scrub(config, files, transport.shared.clone(), journal.clone()).map_err(StartError::Thread)?;
    let options = etcd_member::Options {
        compact_log_entries: config.snapshot_count,
        jitter_seed: Some(random_u64()),
        idle_flush_delay: Some(IDLE_FLUSH_DELAY),
        ..etcd_member::Options::default()
    };
    let startup = if data_repair.is_some() { Startup::repairing(me) } else { Startup::new(me, replica.status().committed.index) };
    let publisher = Publisher::default();
    let housekeeping = Housekeeping::new(dispatcher, replica.machine().applied(), options);
    let streams = Streams::new(watch_commands, metrics.clone());
    let ((to_protocol, from_replica), (to_replica, from_protocol)) = (replica_queue::channel(), mpsc::unbounded_channel());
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
        request_timeout: config.request_timeout(),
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
        quota,
        space,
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
        space_controller,
        space_guard,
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

//! Connects the parts of a member and starts their threads.

use super::running::RunningMemberParts;
use crate::cluster::availability::AvailabilityMonitor;
use crate::cluster::backup::{self, BackupSource, Site};
use crate::cluster::data_repair::DataRepair;
use crate::cluster::handles::{ClientQueues, MemberHandles};
use crate::cluster::space::SpaceController;
use crate::config::Config;
use crate::decision_log::DecisionLogger;
use crate::disk::scrub::MemberFiles;
use crate::disk::{
    self, DataCommand, DiskThreadsEvent, LogCommand, ReadCommand, SnapshotTransfers,
};
use crate::error::{FatalError, StartError};
use crate::listen::{ClientServiceContext, Listeners};
use crate::loops::messages::{MessageFromProtocol, MessageFromReplica};
use crate::loops::protocol::{EtcdProtocolIo, ProtocolInputs, ProtocolOutputs};
use crate::loops::replica::{ReplicaInputs, ReplicaLoop, ReplicaOutputs};
use crate::loops::types::{ProtocolRunner, Replica};
use crate::loops::watch_streams::Streams;
use crate::peer::inbox::PeerEvent;
use crate::peer::member_list::StoredMemberList;
use crate::peer::{Transport, TransportState};
use crate::peer_port::PeerPortState;
use crate::request_log::audit::AuditLog;
use crate::shared::status::SharedStatus;
use crate::startup::rke2::Rke2Dir;
use archive::{Backup, BackupGuard, MemberDirs};
use consensus::{NodeId, Position, StateMachine};
use etcd_member::{Housekeeping, Publisher, Startup};
use etcd_storage::{AwaitedSnapshot, MembershipFile, PendingRestore};
use journal::Journal;
use keyspace::{WatchDispatcher, WatchServerSettings};
use runtime::clock::{Clock, random_u64};
use runtime::peers_file::PeersFile;
use runtime::replica_queue;
use runtime::scrub::ScrubHandle;
use runtime::space::{SpaceMonitor, SpaceMonitorGuard};
use runtime::task::spawn;
use runtime::threads::{StopGuard, spawn_parallel};
use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::LogReader;
use storage::scrub::Mirror;
use storage::{Disk, Lock, Log};
use tokio::sync::{mpsc, oneshot};

/// Go etcd's commit interval. A copy of an idle member's `member/snap/db` is as recent as with Go
/// etcd.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(100);

/// The parts of a member, before they are connected to each other.
pub(super) struct UnconnectedMemberParts {
    pub disk: StorageWithoutKeyspace,
    pub protocol: ProtocolRunner,
    pub replica: Replica,
    pub cluster: StoredMemberList,
    pub clock: Clock,
    pub status: SharedStatus,
    pub shared: Arc<TransportState>,
    pub audit: Option<Arc<AuditLog>>,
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
    pub restore: Option<PendingRestore>,
    pub awaited_snapshot: Option<AwaitedSnapshot>,
    pub member_list: Option<MembershipFile>,
}

/// What the loops and the background tasks are built from.
struct Wiring<'a> {
    config: &'a Config,
    me: NodeId,
    clock: Clock,
    member: MemberHandles,
    journal: DecisionLogger,
    root: Disk,
    space: SpaceMonitor,
    log: Sender<LogCommand>,
    data: Sender<DataCommand>,
    reads: Sender<ReadCommand>,
    disk_events: mpsc::UnboundedSender<DiskThreadsEvent>,
    backup: Option<Backup>,
}

/// Wires the parts together, starts their threads and opens the listeners.
pub(super) fn connect(
    config: &Arc<Config>,
    parts: UnconnectedMemberParts,
    listeners: Listeners,
) -> Result<RunningMemberParts, StartError> {
    let rke2 = if parts.disk.awaited_snapshot.is_some() { None } else { Rke2Dir::prepare(config)? };
    start(config, parts, listeners, rke2).map_err(StartError::Thread)
}

fn start(
    config: &Arc<Config>,
    parts: UnconnectedMemberParts,
    listeners: Listeners,
    rke2: Option<Rke2Dir>,
) -> io::Result<RunningMemberParts> {
    let UnconnectedMemberParts {
        disk,
        mut protocol,
        replica,
        cluster,
        clock,
        status,
        shared,
        audit,
    } = parts;
    let StorageWithoutKeyspace {
        log,
        snapshots,
        journal,
        lock,
        root,
        restore,
        awaited_snapshot,
        member_list,
        mirrors,
        space,
    } = disk;
    let me = shared.identity.me;
    let cluster_id = shared.identity.cluster;
    let metrics = &shared.metrics;
    let lock = Arc::new(lock);
    let snapshots = Arc::new(snapshots);

    let (disk_events, disk) = mpsc::unbounded_channel();
    let log_reader = log.reader();
    let backup = config.backup.clone().map(Backup::new);
    let reads = disk::reads::start(&config.name, log.reader(), disk_events.clone())?;
    let data = disk::data::start(
        &config.name,
        journal,
        lock.clone(),
        disk_events.clone(),
        metrics.clone(),
        space.clone(),
    )?;
    let log = disk::log::start(
        &config.name,
        log,
        root.clone(),
        lock.clone(),
        disk_events.clone(),
        metrics.clone(),
    )?;
    let (peers_file, peers_thread) =
        PeersFile::open(&root, protocol.consensus_mut(), lock.clone())?;
    status.set_forgotten(protocol.consensus().peer_memory().has_forgotten);
    let threads = vec![log.handle, data.handle, reads.handle, peers_thread];
    let log = log.commands;
    let data = data.commands;
    let reads = reads.commands;

    let (peer_events, peers) = mpsc::unbounded_channel();
    shared.known_members.set_writer(log.clone());
    let transport = Transport::start(shared, cluster.others(me), &peer_events);
    if let Some(MembershipFile { position, members, removed }) = member_list {
        transport.set_membership(
            &StoredMemberList::of(members),
            removed.into_iter().map(NodeId),
            position.index,
        );
    }
    let data_repair = awaited_snapshot.map(|awaited| {
        let transport = transport.clone();
        let snapshots = snapshots.clone();
        let status = status.clone();
        DataRepair {
            awaited,
            voters: cluster.configuration().voters,
            transport,
            snapshots,
            status,
            lock,
        }
        .start()
    });

    let (member, clients) = MemberHandles::start(
        config,
        replica.machine(),
        cluster.members(),
        status,
        transport,
        snapshots,
        audit,
    )?;
    let client_addresses = listeners.client_addresses();
    listeners.open(PeerPortState::new(&member), ClientServiceContext::new(config.clone(), &member));

    let journal =
        DecisionLogger::new(me, member.status.clone(), member.transport.clone(), data.clone());
    journal.record_start(cluster_id, config.election_timeout);
    let wiring = Wiring {
        config,
        me,
        clock,
        member,
        journal,
        root,
        space,
        log,
        data,
        reads,
        disk_events,
        backup,
    };
    let (space_guard, space_controller) = wiring.start_space_monitor()?;
    let scrub = wiring.start_scrub(mirrors)?;
    let backup = wiring.start_backup(log_reader)?;

    let (to_protocol, from_replica) = replica_queue::channel();
    let (to_replica, from_protocol) = mpsc::unbounded_channel();
    let protocol = EtcdProtocolIo::new(
        protocol,
        peers_file,
        clock,
        wiring.protocol_outputs(to_replica, peer_events),
    );
    let (replica, replica_stopped) =
        wiring.start_replica(replica, data_repair.is_some(), clients, to_protocol, from_protocol);

    let Wiring { member, journal, root, .. } = wiring;
    spawn(member.transport.shared.panic_watch.task(AvailabilityMonitor::new(&member).run(clock)));
    Ok(RunningMemberParts {
        me,
        cluster: cluster_id,
        client_addresses,
        protocol: (protocol, ProtocolInputs { peers, disk, replica: from_replica }),
        replica,
        replica_stopped,
        transport: member.transport,
        status: member.status,
        handle: member.replica,
        membership: member.membership,
        version: member.version,
        watches: member.watches,
        listeners,
        threads,
        space_controller,
        space_guard,
        journal,
        rke2,
        data_repair,
        root,
        restore,
        scrub,
        backup,
    })
}

impl Wiring<'_> {
    fn start_space_monitor(&self) -> io::Result<(SpaceMonitorGuard, SpaceController)> {
        let member = &self.member;
        let journal = self.journal.clone();
        let guard =
            self.space.start(member.status.integrity().space_reporter(), move |event, text| {
                journal.warn(event, text)
            })?;
        Ok((guard, SpaceController::new(member, self.space.clone(), self.config.alarm_clear_delay)))
    }

    fn start_scrub(&self, mirrors: Vec<Mirror>) -> io::Result<ScrubHandle> {
        let integrity = self.member.status.integrity().clone();
        let snapshots = self.member.snapshots.clone();
        let mut files = MemberFiles {
            root: self.root.clone(),
            mirrors,
            snapshots,
            log: self.log.clone(),
            integrity: integrity.clone(),
            data_dir: self.config.data_dir.clone(),
            is_only_copy: false,
        };
        let shared = self.member.transport.shared.clone();
        let journal = self.journal.clone();
        let record = move |event, text| journal.record(event, text);
        runtime::scrub::start(self.config.scrub, integrity, record, move |scrubber| {
            files.scrub(scrubber, shared.known_members.member_count() == 1)
        })
    }

    fn start_backup(&self, log: LogReader) -> io::Result<Option<BackupGuard>> {
        let (Some(backup), member) = (&self.backup, &self.member) else { return Ok(None) };
        let facts = backup.clone();
        let needs = backup.clone();
        let status = member.status.clone();
        member.status.integrity().report_backup(move || facts.facts());
        // A disk that is running full takes precedence.
        let needs = move || {
            let position = needs.needed_from()?;
            if status.trims_log() { None } else { Some(position.index) }
        };
        let _ = self.log.send(LogCommand::KeepForBackup(Box::new(needs)));

        let log_base = Arc::new(Mutex::new(Position::ZERO));
        let _ = self.log.send(LogCommand::PublishBase(log_base.clone()));

        let source = BackupSource {
            lineage: self.config.managed.as_ref().map(|managed| managed.lineage),
            log,
            log_base,
            snapshots: member.snapshots.clone(),
            replica: member.replica.clone(),
            status: member.status.clone(),
            site: Site::new(self.config, self.me),
            transport: Arc::downgrade(&member.transport.shared),
            started_with_data: member.status.revision() > 1,
            runtime: tokio::runtime::Handle::current(),
        };
        let data =
            [self.config.data_dir.clone()].into_iter().chain(self.config.wal_dir.clone()).collect();
        backup
            .start(
                source,
                MemberDirs { state_file: self.config.data_dir.join(backup::STATE_FILE), data },
            )
            .map(Some)
    }

    fn protocol_outputs(
        &self,
        replica: mpsc::UnboundedSender<MessageFromProtocol>,
        peers: mpsc::UnboundedSender<PeerEvent>,
    ) -> ProtocolOutputs {
        ProtocolOutputs {
            me: self.me,
            replica,
            transport: self.member.transport.clone(),
            log: self.log.clone(),
            reads: self.reads.clone(),
            snapshots: self.member.snapshots.clone(),
            peers,
            status: self.member.status.clone(),
            metrics: self.member.metrics.clone(),
            journal: self.journal.clone(),
        }
    }

    /// Starts the replica loop. The receiver gets the error that stops it.
    fn start_replica(
        &self,
        replica: Replica,
        is_repairing: bool,
        clients: ClientQueues,
        to_protocol: replica_queue::Sender<MessageFromReplica>,
        from_protocol: mpsc::UnboundedReceiver<MessageFromProtocol>,
    ) -> (StopGuard, oneshot::Receiver<FatalError>) {
        let Wiring { config, me, clock, .. } = *self;
        let defaults = WatchServerSettings::default();
        let settings = WatchServerSettings {
            progress_interval: config.watch_progress_notify_interval,
            buffer_bytes_total: config.memory_limit.share(16, defaults.buffer_bytes_total),
            revision_bytes_max: config.memory_limit.share(16, defaults.revision_bytes_max),
            ..defaults
        };
        let dispatcher = WatchDispatcher::new(replica.machine().revision(), settings, random_u64());
        let defaults = etcd_member::Options::default();
        let options = etcd_member::Options {
            compact_log_entries: config.snapshot_count,
            jitter_seed: Some(random_u64()),
            idle_flush_delay: Some(IDLE_FLUSH_DELAY),
            throttle_sweep_bytes: config.memory_limit.share(64, defaults.throttle_sweep_bytes),
            reject_writes_bytes: config
                .memory_limit
                .share(16, defaults.reject_writes_bytes)
                .max(2 * defaults.flush_bytes),
            ..defaults
        };

        let startup = if is_repairing {
            Startup::repairing(me)
        } else {
            Startup::new(me, replica.status().committed.index)
        };
        let publisher = Publisher::default();
        let housekeeping = Housekeeping::new(dispatcher, replica.machine().applied(), options);
        let streams = Streams::new(
            clients.watches,
            config.response_stall_timeout,
            self.member.metrics.clone(),
        );
        let outputs = self.replica_outputs(to_protocol);
        let audit = self.member.audit.clone();
        let task = ReplicaLoop::new(
            replica,
            housekeeping,
            startup,
            publisher,
            clock,
            streams,
            outputs,
            audit,
        );
        let inputs = ReplicaInputs { protocol: from_protocol, requests: clients.requests };

        let (stopped_tx, stopped) = oneshot::channel();
        let task = async move { drop(stopped_tx.send(task.run(inputs).await)) };
        let (guard, task) = StopGuard::new(Box::pin(task));
        spawn_parallel(task);
        (guard, stopped)
    }

    fn replica_outputs(
        &self,
        protocol: replica_queue::Sender<MessageFromReplica>,
    ) -> ReplicaOutputs {
        let member = &self.member;
        ReplicaOutputs {
            me: self.me,
            lease_checkpoints: self.config.lease_checkpoints,
            request_timeout: self.config.request_timeout(),
            protocol,
            data: self.data.clone(),
            root: self.root.clone(),
            reads: self.reads.clone(),
            disk: self.disk_events.clone(),
            space: self.space.clone(),
            journal: self.journal.clone(),
            panic_watch: member.transport.shared.panic_watch.clone(),
            snapshots: member.snapshots.clone(),
            workers: member.workers.clone(),
            views: member.views.clone(),
            status: member.status.clone(),
            metrics: member.metrics.clone(),
            quota: member.quota.clone(),
            authenticator: member.authenticator.clone(),
            backup: self.backup.as_ref().map(Backup::recorder),
        }
    }
}

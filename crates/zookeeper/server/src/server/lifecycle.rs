//! Server startup and shutdown.
//!
//! ```text
//!   start: bind ports, open directories, load the newest snapshot ──▶ start both loops, accept peers and clients ──▶ ready
//!   stop:  transfer leadership, stop accepting, flush replies, join the disk threads
//! ```

use super::backup;
use super::ports::Ports;
use super::{former_standalone, managed, rewrite, scrub, standalone_peers};
use crate::admin::SnapshotNodes;
use crate::admin_log::Actor;
use crate::assemble::{self, repair_policy, storage_options, tree_settings};
use crate::audit::AuditLog;
use crate::clients::Clients;
use crate::config::Config;
use crate::disk::{self, SnapshotTransfers, TreeFactory, UploadedSnapshotImporter};
use crate::error::{FatalError, StartError};
use crate::four_letter_words::{self, report};
use crate::health_facts;
use crate::journal::DecisionLog;
use crate::membership::{self, Memberships, was_used_by_java};
use crate::net::address::listen;
use crate::peer::identity::{PeerIdentities, Retained};
use crate::protocol_loop::{self, ProtocolLoopParts, StoredRecords};
use crate::reconfig::skip_read_only_files;
use crate::replica_loop::ReplicaLoop;
use crate::replica_state::ReplicaThreadState;
use crate::status::SharedStatus;
use archive::{Backup, BackupGuard};
use consensus::Position;
use journal::{Event, Source};
use replica::ShutdownStep;
use runtime::busy::log_if_slow;
use runtime::clock::{Clock, format_timestamp, wall};
use runtime::integrity;
use runtime::replica_queue;
use runtime::space::SpaceMonitor;
use runtime::task::{spawn, spawn_local};
use runtime::threads::{ServerThreads, StopGuard, allow_helpers};
use std::future::Future;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;
use std::time::Duration;
use storage::scrub::Mirror;
use storage::{Disk, repair};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::LocalSet;
use tokio::time::sleep;
use tracing::{info, warn};
use zookeeper_member::replica_loop::shutdown_plan;
use zookeeper_member::{AuditResult, Connections};
use zookeeper_storage::{OpenedStoreParts, Warning, journal_add, open_and_repair};

const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of blocking threads: tokio's default. Each snapshot transfer occupies one.
const BLOCKING_THREADS_MAX: usize = 512;
/// Maximum time that an exiting server waits for blocking tasks, such as DNS lookups.
const BLOCKING_TASKS_TIMEOUT: Duration = Duration::from_secs(1);

/// A request for a short report of the server's current activity.
type ActivityReportRequest = oneshot::Sender<String>;

/// Incoming requests for an activity report.
pub(super) type ActivityReportRequests = mpsc::UnboundedReceiver<ActivityReportRequest>;

/// The server's ends of the channels to its handle.
pub(super) struct Control {
    /// Carries the bound client addresses once the server listens.
    pub(super) started: oneshot::Sender<Vec<SocketAddr>>,
    pub(super) ready: watch::Sender<bool>,
    /// A message requests a graceful shutdown. Closing the channel stops the server immediately.
    pub(super) stop: oneshot::Receiver<()>,
    pub(super) reports: ActivityReportRequests,
}

/// The outer error is a failure to start, the inner one a failure while running.
pub(super) type Exit = Result<Result<(), FatalError>, StartError>;

/// Runs a server until it exits. The caller's thread becomes its main thread.
pub(super) fn run(config: Config, control: Control) -> Exit {
    let server_threads = ServerThreads::start("zk", config.threads, BLOCKING_THREADS_MAX)
        .map_err(StartError::Thread)?;
    // Its end closes all sockets and drops the disk threads' senders, which makes those threads
    // exit.
    let (stopped, threads) =
        server_threads.block_on(run_main_task(config, control), BLOCKING_TASKS_TIMEOUT)?;

    let panicked = threads.into_iter().filter_map(|thread| thread.join().err()).count() > 0;
    Ok(if panicked { Err(FatalError::Panicked) } else { stopped })
}

async fn run_main_task(
    config: Config,
    control: Control,
) -> Result<StopResultAndThreads, StartError> {
    if config.test_disk.is_some() {
        warn!("using a lossy disk (tests only): unsynced writes are lost when the process exits");
    }

    let disk = config.test_disk.unwrap_or(Disk::real);
    let log_dir = Some(config.data_log_dir.as_path()).filter(|&dir| dir != config.data_dir);
    let space = SpaceMonitor::new(&config.data_dir, log_dir);
    let data = space.protect_data(disk(&config.data_dir));
    // Use one `Disk` per directory, because a `Disk` may keep state beyond the files.
    let log = log_dir.map_or_else(|| data.clone(), |dir| space.protect_log(disk(dir)));

    let data_disk = data.clone();
    let id = config.id;
    let audit = config.audit.as_ref().map(AuditLog::open).transpose()?.map(Rc::new);
    let local = LocalSet::new();
    let result =
        local.run_until(start_and_serve(data, log, space, config, control, audit.as_ref())).await;
    drop(local);

    result.inspect_err(|error| {
        if let Some(audit) = &audit {
            audit.record_start(AuditResult::Failure);
        }
        // Record the error in the journal, alongside the other causes of outages.
        let source = Source::Server(id.to_string());
        let event = Event::StartFailed { error: error.to_string() };
        let text = journal::encode(&source, &event, &format!("{source} failed to start: {error}"));
        if let Err(journal_error) = journal_add(&data_disk, &format_timestamp(wall().0), &text) {
            warn!(%journal_error, "failed to write to the journal");
        }
    })
}

/// The server's result, and the disk threads to join.
type StopResultAndThreads = (Result<(), FatalError>, Vec<JoinHandle<()>>);

async fn start_and_serve(
    data: Disk,
    log: Disk,
    space: SpaceMonitor,
    mut config: Config,
    control: Control,
    audit: Option<&Rc<AuditLog>>,
) -> Result<StopResultAndThreads, StartError> {
    let Control { mut started, ready, stop, reports } = control;
    // Bind the ports first: if two servers are configured with the same ports, the conflict shows
    // before either touches its data.
    let ports = tokio::select! {
        ports = Ports::bind(&config) => ports?,
        // Binding may retry indefinitely, so give up if the caller cancels the start.
        () = started.closed() => return Ok((Ok(()), Vec::new())),
    };

    skip_read_only_files(&mut config);
    let config = Rc::new(config);
    let factory = TreeFactory::new(&config, tree_settings(&config));
    let mirror = Mirror::new(data, scrub::METADATA);
    let data = mirror.disk();
    let data_disk = mirror.disk();
    let repairs = repair::history(&data);

    let retained = Retained::inspect(&config);
    let was_java_member = was_used_by_java(&config.data_dir, &config.data_log_dir);
    let is_restored = zookeeper_storage::is_restored(&config.data_dir);
    let activity = format!("reading the log in {}", config.data_log_dir.display());
    let store = log_if_slow(activity, || {
        open_and_repair(data, log, storage_options(&config), repair_policy(&config), || {
            factory.initial_snapshot()
        })
    });
    let mut store = store?;
    for warning in &store.warnings {
        warn!("{warning}");
    }
    let log_dir = Some(&config.data_log_dir).filter(|&dir| *dir != config.data_dir);
    for loose in log_dir
        .into_iter()
        .chain([&config.data_dir])
        .flat_map(|dir| zookeeper_storage::restrict_permissions(dir))
    {
        warn!("{loose}");
    }

    let has_history = store.recovered.repair_bound.unwrap_or(store.recovered.last) > Position::ZERO
        || store.recovered.hard_state.epoch > 0;
    let epoch_floor = if is_restored && has_history {
        Some(begin_on_restored_data(&data_disk, store.recovered.hard_state.epoch).await?)
    } else {
        disk::origin::mark_current(&config.data_dir);
        None
    };

    // Java leaves the stored membership as it is, even if it makes a standalone server a member.
    let may_have_been_standalone = !config.is_standalone() && !was_java_member;
    let standalone_data = if may_have_been_standalone {
        former_standalone::inspect(&data_disk, &store.recovered)?
    } else {
        None
    };

    let end = store.recovered.last.max(Position::new(store.recovered.hard_state.current, 0));
    let mut identities = PeerIdentities::new(&config, data_disk.clone());
    if let Some(data) = standalone_data {
        // A former member keeps its founders, so that it can return to peers that have waited for
        // it.
        identities.load(Retained::Everything, end)?;
        identities.mark_standalone(data)?;
    } else if !config.is_standalone() {
        identities.load(if has_history { retained } else { Retained::Nothing }, end)?;
        if has_history
            && membership::splits_off(
                &data_disk,
                &config.configuration(),
                config.reconfig.is_some(),
            )?
        {
            identities.set_leaving(Some(end))?;
        }
    } else if has_history
        && former_standalone::leaves_ensemble(&data_disk, &store.recovered, is_restored)?
    {
        identities.load(Retained::Everything, end)?;
        identities.set_leaving(Some(end))?;
    }

    let accepts_loss =
        store.warnings.iter().any(|warning| matches!(warning, Warning::LossAccepted));
    let open_records = |dir_id| {
        StoredRecords::open(
            data_disk.clone(),
            dir_id,
            retained == Retained::Everything,
            accepts_loss,
        )
    };
    let dir_id = if config.is_standalone() { None } else { identities.dir_id() };
    let (mut records, records_thread) =
        dir_id.map(open_records).transpose().map_err(StartError::Thread)?.unzip();
    if is_restored && let Some(records) = &mut records {
        records.end_divergence();
    }
    if let Some(recorded) = records.as_ref().and_then(|records| records.position_of(config.me())) {
        identities.check_rollback(recorded, end)?;
    }

    let mut memberships = Memberships::open(
        data_disk.clone(),
        config.ensemble.clone(),
        has_history,
        config.reconfig.is_some(),
    )?;
    if standalone_data.is_some() {
        identities.set_leaving(None)?;
    }
    if epoch_floor.is_some() {
        memberships.separate_from_original()?;
    }
    if config.reconfig.is_none() && !has_history {
        for id in standalone_peers::find(&config).await {
            warn!(
                "server {} runs standalone: to keep its data, no leader is elected until it \
                 restarts as a member",
                id.0
            );
            memberships.require_former_standalone(id)?;
        }
    } else if config.reconfig.is_none() && standalone_data.is_some() {
        memberships.require_former_standalone(config.me())?;
    }

    if !accepts_loss {
        backup::guard_empty_start(&config, &mut store.recovered).await?;
    }

    mirror.load();
    let replayed = store.recovered.last;
    let RunningServerParts {
        core,
        replica_loop,
        protocol,
        clients,
        client_addresses,
        mut threads,
        journal,
        log_commands,
        backup: _backup,
    } = assemble(
        &config,
        (memberships, identities, records),
        factory,
        (store, space.clone(), epoch_floor),
        ports,
        ready,
        reports,
    )?;
    threads.extend(records_thread);
    let _scrub =
        scrub::start(&core, mirror, log_commands, journal.clone()).map_err(StartError::Thread)?;

    if let Some(audit) = audit {
        info!("ZooKeeper audit is enabled.");
        audit.record_start(AuditResult::Success);
        clients.enable_audit(audit, replayed);
    }

    let record = move |event, text| {
        warn!("{text}");
        journal.record(event, text);
    };
    let space_guard = space
        .start(core.shared.integrity().space_reporter(), record.clone())
        .map_err(StartError::Thread)?;

    let _ = started.send(client_addresses);
    spawn_local(core.panic_watch.task(managed::run(core.clone())));
    if !config.is_standalone() {
        spawn_local(
            core.panic_watch.task(super::unused_marker::discard(core.clone(), data_disk.clone())),
        );
    }
    spawn_local(core.shared.integrity().clone().monitor(
        data_disk.clone(),
        repairs,
        record.clone(),
    ));

    // Run until a task fails, or until the server is told to stop.
    allow_helpers();
    let mut replica_loop = tokio::task::spawn_local(replica_loop);
    let stopped = tokio::select! {
        stopped = &mut replica_loop => Err(stopped.unwrap_or(FatalError::Panicked)),
        () = core.panic_watch.panicked() => Err(FatalError::Panicked),
        damage = core.shared.integrity().damaged() => {
            let (event, text) = integrity::found(&damage);
            record(event, text);
            tokio::select! {
                _ = &mut replica_loop => {}
                () = shut_down_gracefully(&core, &clients) => {}
            }
            Err(damage.into())
        }
        request = stop => if request.is_err() {
            Ok(())
        } else {
            core.record(Event::StopRequested, "received a shutdown request");
            tokio::select! {
                stopped = &mut replica_loop => Err(stopped.unwrap_or(FatalError::Panicked)),
                () = shut_down_gracefully(&core, &clients) => Ok(()),
            }
        }
    };

    drop(space_guard);
    drop(protocol);
    if stopped.is_ok() {
        replica_loop.abort();
        // Wait for the task to drop its senders to the disk threads.
        let _ = replica_loop.await;
    }

    if let Some(audit) = audit {
        audit.record(clients.update_connections(Connections::finish_audit));
        audit.record_stop();
    }

    if let Err(FatalError::Damaged(damage)) = &stopped
        && let Err(reason) = core.shared.integrity().prepare_restart(&data_disk, damage)
    {
        return Ok((Err(FatalError::Unrepaired(reason.to_string())), threads));
    }
    Ok((stopped, threads))
}

/// Keeps the evidence of the restore for later starts, and returns the epoch floor.
async fn begin_on_restored_data(data: &Disk, accepted_epoch: u64) -> Result<u64, StartError> {
    zookeeper_storage::mark_restored(data)?;
    let floor = disk::origin::next_epoch_floor(accepted_epoch).await;
    info!(
        "the data was restored or copied: unless this server finds a leader, it expires all \
         sessions and skips to epoch {floor}"
    );
    Ok(floor)
}

/// The running parts of a server.
struct RunningServerParts<T> {
    core: Rc<ReplicaThreadState>,
    replica_loop: T,
    protocol: StopGuard,
    clients: Rc<Clients>,
    client_addresses: Vec<SocketAddr>,
    threads: Vec<JoinHandle<()>>,
    journal: DecisionLog,
    log_commands: Sender<disk::LogCommand>,
    backup: Option<BackupGuard>,
}

/// Wires the components together and opens the ports.
fn assemble(
    config: &Rc<Config>,
    (memberships, identities, records): (Memberships, PeerIdentities, Option<StoredRecords>),
    factory: TreeFactory,
    (store, space, epoch_floor): (OpenedStoreParts, SpaceMonitor, Option<u64>),
    ports: Ports,
    ready: watch::Sender<bool>,
    reports: ActivityReportRequests,
) -> Result<RunningServerParts<impl Future<Output = FatalError> + use<>>, StartError> {
    let clock = Clock::new();
    let activity = format!("reading the newest snapshot in {}", config.data_dir.display());
    let mut tree = log_if_slow(activity, || assemble::load_tree(&store, &factory))
        .map_err(|error| StartError::Data(error.to_string()))?;
    let OpenedStoreParts { recovered, log, newest, snapshots, journal, lock, .. } = store;
    crate::reconfig::check_recovered(config, &recovered, &tree)?;

    tree.set_restored(epoch_floor.is_some());
    let (mut protocol, replica) = assemble::member(config, &memberships, recovered, tree, clock);
    protocol.consensus_mut().set_epoch_floor(epoch_floor.unwrap_or(0));
    let status = Arc::new(SharedStatus::new(config.ensemble.clone(), protocol.consensus()));
    let core = ReplicaThreadState::new(
        config.clone(),
        clock,
        replica,
        status.clone(),
        UploadedSnapshotImporter::new(snapshots.clone(), factory.clone(), config.memory_limit),
    );

    let (disk_events, disk) = mpsc::unbounded_channel();
    let reader = log.reader();
    let backup = config.backup.clone().map(Backup::new);
    let backup_guard = backup
        .as_ref()
        .map(|backup| backup::start(backup, &core, reader.clone()))
        .transpose()
        .map_err(StartError::Thread)?;

    let log = disk::log::start(
        log,
        lock,
        disk_events.clone(),
        status.recorders.sync.clone(),
        status.timeline.clone(),
        config.sync_timeout(),
        space,
    )
    .map_err(StartError::Thread)?;
    if let Some(backup) = &backup {
        // This must precede the purge at startup.
        let _ = log.commands.send(disk::log::LogCommand::KeepForBackup(backup.clone()));
    }

    let schedule = |command: fn() -> disk::log::LogCommand, interval| {
        spawn_local(core.panic_watch.task(disk::log::send_periodically(
            log.commands.clone(),
            command,
            interval,
        )));
    };
    schedule(|| disk::log::LogCommand::Maintain, disk::log::MAINTENANCE_INTERVAL);
    spawn_local(core.panic_watch.task(rewrite::run(core.clone(), log.commands.clone())));
    if let Some(interval) = config.purge_interval {
        schedule(|| disk::log::LogCommand::Purge, interval);
    }

    let data =
        disk::data::start(reader, snapshots.clone(), journal, log.commands.clone(), disk_events)
            .map_err(StartError::Thread)?;

    let election_ports = listen(ports.election)?;
    let clients = Clients::new(core.clone(), four_letter_words::execute);
    SnapshotNodes::install(&clients);
    if let Some(bytes) = clients.core().config().memory_limit.bytes {
        clients.update_connections(|connections| connections.limit_memory(bytes));
    }
    let client_addresses = ports.clients.open(&clients)?;
    spawn_local(core.panic_watch.task(serve_activity_reports(clients.clone(), reports)));

    spawn_local(core.panic_watch.task(health_facts::run(clients.clone())));
    let (to_protocol, from_replica) = replica_queue::channel();
    let (to_replica, from_protocol) = mpsc::unbounded_channel();
    let journal = DecisionLog::start(config, status.clone(), data.commands.clone());

    let parts = ProtocolLoopParts {
        config: Config::clone(config),
        clock,
        protocol,
        memberships,
        identities,
        records,
        latest_snapshot: newest,
        election_ports,
        quorum_ports: ports.quorum,
        disk,
        from_replica,
        to_replica,
        log: log.commands.clone(),
        data: data.commands,
        snapshot_transfers: SnapshotTransfers::new(snapshots, factory),
        status,
        journal: journal.clone(),
        panic_watch: core.panic_watch.clone(),
    };

    let (protocol, task) = StopGuard::new(Box::pin(protocol_loop::run(parts)));
    spawn(core.panic_watch.task(task));

    let replica_loop = ReplicaLoop::new(
        core.clone(),
        clients.clone(),
        to_protocol,
        journal.clone(),
        ready,
        backup.as_ref().map(Backup::recorder),
    )
    .run(from_protocol);
    Ok(RunningServerParts {
        core,
        replica_loop,
        protocol,
        clients,
        client_addresses,
        threads: vec![log.handle, data.handle],
        log_commands: log.commands,
        journal,
        backup: backup_guard,
    })
}

async fn serve_activity_reports(clients: Rc<Clients>, mut requests: ActivityReportRequests) {
    while let Some(request) = requests.recv().await {
        // Skip the report if the caller has stopped waiting.
        if !request.is_closed() {
            clients.count_relayed();
            let _ = request.send(report(&clients));
        }
    }
}

/// Transfers leadership and flushes pending replies, so that neither peers nor clients have to time
/// out.
async fn shut_down_gracefully(core: &ReplicaThreadState, clients: &Clients) {
    let execute = |step| async move {
        match step {
            ShutdownStep::TransferLeadership => {
                Actor::default().log("transfer leadership before shutdown", "started");
                if let Ok(outcome) = core.transfer_leadership().await {
                    info!(?outcome, "leadership transfer finished");
                }
            }
            ShutdownStep::DrainClients => {
                clients.stop();
                while !clients.is_drained() {
                    sleep(DRAIN_POLL_INTERVAL).await;
                }
            }
            ShutdownStep::Flush | ShutdownStep::Exit => {}
        }
    };
    runtime::shutdown::run(
        shutdown_plan(core.config().is_standalone(), core.config().tick),
        || core.status(),
        execute,
    )
    .await;
}

//! Runs a member's background tasks until it stops.

use super::shutdown::shut_down_gracefully;
use super::{DiskThreads, MemberCommand};
use crate::cluster::announce::publish;
use crate::cluster::compactor;
use crate::cluster::corruption::{self, CheckSchedule};
use crate::cluster::managed;
use crate::cluster::membership::MembershipChangeHandle;
use crate::cluster::promotion::run_auto_promotion;
use crate::cluster::space::SpaceController;
use crate::cluster::version::ClusterVersionHandle;
use crate::config::Config;
use crate::decision_log::DecisionLogger;
use crate::error::FatalError;
use crate::listen::Listeners;
use crate::loops::protocol::{EtcdProtocolIo, ProtocolInputs};
use crate::peer::{Transport, TransportState};
use crate::shared::handle::ReplicaHandle;
use crate::shared::status::SharedStatus;
use crate::shared::watch::WatchHandle;
use crate::startup::bootstrap::duplicate_cluster;
use crate::startup::rke2::{Rke2Dir, write_tombstone};
use crate::startup::{diverged, superseded};
use consensus::NodeId;
use etcd_member::StartupState;
use etcd_member::iteration::shutdown_plan;
use etcd_storage::PendingRestore;
use runtime::integrity;
use runtime::scrub::ScrubHandle;
use runtime::space::SpaceMonitorGuard;
use runtime::task::spawn;
use runtime::threads::{StopGuard, allow_helpers};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::Disk;
use storage::repair::Component;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::info;

/// The running parts of a member.
pub(super) struct RunningMemberParts {
    pub me: NodeId,
    pub cluster: u64,
    pub client_addresses: Vec<SocketAddr>,
    pub protocol: (EtcdProtocolIo, ProtocolInputs),
    pub replica: StopGuard,
    /// Receives the error that stopped the replica.
    pub replica_stopped: oneshot::Receiver<FatalError>,
    pub transport: Arc<Transport>,
    pub status: SharedStatus,
    pub handle: ReplicaHandle,
    pub membership: MembershipChangeHandle,
    pub version: ClusterVersionHandle,
    pub watches: WatchHandle,
    pub listeners: Listeners,
    pub threads: DiskThreads,
    pub space_controller: SpaceController,
    pub space_guard: SpaceMonitorGuard,
    pub journal: DecisionLogger,
    pub rke2: Option<Rke2Dir>,
    pub data_repair: Option<tokio::task::JoinHandle<FatalError>>,
    pub scrub: ScrubHandle,
    pub backup: Option<archive::BackupGuard>,
    pub root: Disk,
    pub restore: Option<PendingRestore>,
}

impl RunningMemberParts {
    pub(super) async fn run(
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
            space_controller,
            space_guard,
            journal,
            rke2,
            data_repair,
            root,
            restore,
            scrub: _scrub,
            backup: _backup,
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
        let space_controller = tokio::spawn(space_controller.run());
        spawn(panic_watch.task(managed::run(config.clone(), membership.clone())));
        spawn(panic_watch.task(run_auto_promotion(membership, journal.clone())));
        if let Some(retention) = config.auto_compaction {
            spawn(panic_watch.task(compactor::run(handle.clone(), status.clone(), retention)));
        }

        let schedule = CheckSchedule {
            compaction_interval: config.compact_hash_check_time,
            full_interval: config.corrupt_check_time,
            timeout: config.request_timeout(),
        };
        spawn(panic_watch.task(corruption::monitor(
            handle.clone(),
            status.clone(),
            shared.clone(),
            schedule,
        )));

        let config = Arc::new(config.with_bound_ports(&client_addresses));
        let announcing = spawn(panic_watch.task(announce(
            handle.clone(),
            shared.clone(),
            status.clone(),
            config.clone(),
            root.clone(),
            restore,
            ready,
        )));

        // Run until a task fails, or until the member is told to stop.
        allow_helpers();
        let mut stopped = tokio::select! {
            stopped = &mut protocol => Err(stopped.unwrap_or(FatalError::Panicked)),
            stopped = &mut replica_stopped => Err(stopped.unwrap_or(FatalError::Panicked)),
            () = shared.removed.notified() => Err(FatalError::Removed),
            // `quorate pod` decides this from the pods' reports.
            error = superseded::detect(&transport, &handle, &root), if config.managed.is_none() => Err(error),
            () = duplicate_cluster(&config, &handle, &shared.rejected_peers) => Err(FatalError::DuplicateCluster),
            Some(error) = async { Some(rke2.as_ref()?.maintain_excerpt(&handle, &status).await) } => Err(error),
            Some(stopped) = async { Some(data_repair?.await) } => Err(stopped.unwrap_or(FatalError::Panicked)),
            stopped = space_controller => Err(stopped.map_or(FatalError::Panicked, |()| FatalError::DataFileDiscarded)),
            () = panic_watch.panicked() => Err(FatalError::Panicked),
            damage = status.integrity().damaged() => {
                let (event, text) = integrity::found(&damage);
                journal.warn(event, text);
                announcing.abort();
                tokio::select! {
                    _ = &mut protocol => {}
                    _ = &mut replica_stopped => {}
                    // A corrupt entry is harmless once the data file covers it.
                    () = shut_down_gracefully(&handle, &watches, &status, &listeners, shutdown_plan(Duration::ZERO, damage.component == Component::Log)) => {}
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
                        () = shut_down_gracefully(&handle, &watches, &status, &listeners, shutdown_plan(config.request_timeout(), true)) => Ok(()),
                        _ = killed(&mut commands) => Ok(()),
                    }
                }
                Some(MemberCommand::Kill) | None => Ok(()),
            },
        };

        drop(space_guard);
        protocol.abort();
        drop(replica);

        if matches!(stopped, Err(FatalError::DataFileDiscarded))
            && let Err(error) = etcd_storage::discard_data_file(&root)
        {
            stopped = Err(error.into());
        }

        if let Err(FatalError::Diverged(evidence)) = stopped {
            stopped = Err(diverged::mark(&root, evidence));
        }

        // RKE2 may stop a removed member before it exits by itself.
        if transport.is_removed(me)
            || matches!(stopped, Err(FatalError::Removed | FatalError::Superseded(_)))
        {
            write_tombstone(&config);
        }

        if let Err(reason @ (FatalError::DataFileReplaced | FatalError::DataFileDiscarded)) =
            &stopped
        {
            journal.record(journal::Event::StopRequested, format!("restarts: {reason}"));
        } else if let Err(error) = &stopped {
            journal.record(
                journal::Event::Failed { error: error.to_string() },
                format!("stopped on a fatal error: {error}"),
            );
        }

        if let Err(FatalError::Damaged(damage)) = &stopped
            && let Err(reason) = status.integrity().prepare_restart(&root, damage)
        {
            return (Err(FatalError::Unrepaired(reason.to_string())), threads);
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
    root: Disk,
    restore: Option<PendingRestore>,
    ready: watch::Sender<bool>,
) {
    if status.startup() == StartupState::Repairing {
        return std::future::pending().await;
    }

    publish(handle, shared, config.clone(), root, restore).await;
    status.serving().await;

    for url in &config.listen_client_urls {
        let security =
            if url.is_secure() { "securely" } else { "insecurely; this is strongly discouraged!" };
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

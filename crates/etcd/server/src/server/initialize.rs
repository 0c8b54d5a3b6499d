//! Binds the ports, opens the data directory, and bootstraps or recovers the member.

use super::connect::{StorageWithoutKeyspace, UnconnectedMemberParts, connect};
use super::running::RunningMemberParts;
use crate::cluster::corruption;
use crate::config::{ClusterState, Config};
use crate::disk::SnapshotTransfers;
use crate::error::StartError;
use crate::listen::Listeners;
use crate::loops::codec::EtcdCodec;
use crate::metrics::Metrics;
use crate::peer::TransportState;
use crate::peer::http::HttpClient;
use crate::peer::identity::Identity;
use crate::peer::known_members::DirIdRegistry;
use crate::peer::rejected::RejectedPeers;
use crate::request_log::RequestLog;
use crate::request_log::audit::AuditLog;
use crate::shared::status::SharedStatus;
use crate::startup::bootstrap::bootstrap_member;
use crate::startup::join::join;
use crate::startup::superseded;
use crate::startup::{assemble, copied, data_dir, diverged, recovery_flags, versions};
use consensus::{DirId, StateMachine};
use etcd_member::StorageCondition;
use etcd_storage::{DirIdsFile, MembershipFile, OpenOutcome, OpenedMemberDir, PendingRestore};
use etcd_wire::bootstrap::FIRST_TERM;
use runtime::clock::{Clock, random_u64, wall};
use runtime::panic_watch::PanicWatch;
use std::sync::Arc;
use storage::scrub::Mirror;
use tokio::sync::{Notify, watch};

/// Runs all startup steps that precede participation in the cluster. The caller must close `audit`.
pub(super) async fn initialize(
    config: &Arc<Config>,
    audit: &mut Option<Arc<AuditLog>>,
) -> Result<RunningMemberParts, StartError> {
    // Bind the ports first: if two members are configured with the same ports, the conflict shows
    // before either touches its data.
    let panic_watch = PanicWatch::default();
    let listeners = Listeners::bind(config, &panic_watch).await?;

    let client = HttpClient::new(listeners.connector(), config.dial_timeout());
    let go_release = versions::check_first_start(config, &client).await?;

    let (opened, disk, mirrors, space) = data_dir::open(config, go_release)?;
    if let Some(output) = &config.audit_log {
        let failed = |source| StartError::AuditLog { output: output.to_string(), source };
        *audit = Some(AuditLog::open(output, &config.name).map_err(failed)?);
    }

    let (store, joined) = match opened {
        OpenOutcome::Member(mut store) => {
            recovery_flags::apply(config, &mut store, &disk, &client).await?;
            superseded::check_marker(config, &disk)?;
            copied::skip_revisions(config, &mut store)?;
            (*store, None)
        }
        OpenOutcome::Blank(blank) if config.initial_cluster_state == ClusterState::Existing => {
            let (store, cluster) = join(blank, config, &client).await?;
            (store, Some(cluster))
        }
        OpenOutcome::Blank(blank) => {
            (bootstrap_member(blank, config, &client, listeners.start_gate()).await?, None)
        }
    };
    recovery_flags::record(config, &disk)?;
    copied::mark_original(config);
    let has_diverged = diverged::check_marker(&disk)?;

    // An empty keyspace does not know the current peers yet.
    let member_list =
        if store.machine.members().len() == 0 { MembershipFile::read(&disk) } else { None };
    let configuration = assemble::recover(&store, member_list.as_ref())?;
    let cluster = joined.unwrap_or_else(|| configuration.clone());
    let OpenedMemberDir {
        identity,
        recovered,
        log,
        machine,
        awaited_snapshot,
        data_file_dir: dir,
        journal,
        lock,
    } = store;

    let clock = Clock::new();
    let me = identity.member();
    let request_log =
        RequestLog::new(config.warning_request_duration, config.warning_apply_duration);
    let metrics =
        Arc::new(Metrics::new(me).with_request_log(request_log).with_audit_counters(audit.clone()));
    metrics.set_feature_gates(&config.reported_feature_gates);
    if let Some(bytes) = config.quota_backend_bytes {
        metrics.quota(bytes);
    }

    let rejected_peers = RejectedPeers::default();
    let (file, dir_ids) =
        DirIdsFile::open(&disk, me, DirId::new(random_u64()).expect("random value is nonzero"))?;
    let shared = Arc::new(TransportState {
        identity: Identity::new(
            me,
            identity.cluster(),
            random_u64(),
            (&cluster.urls_of(me), machine.applied().index),
            &config.listen_peer_urls,
        ),
        has_data: recovered.terms.last().is_some_and(|&(_, term)| term > FIRST_TERM)
            || recovered.base.epoch > FIRST_TERM,
        has_legacy_peer: Arc::default(),
        known_members: DirIdRegistry::new(cluster.names(), file, dir_ids, rejected_peers.clone()),
        rejected_peers,
        dial_timeout: config.dial_timeout(),
        election_timeout: config.election_timeout,
        client,
        metrics: metrics.clone(),
        priority: watch::Sender::new(replica::PriorityAnnouncement::not_ready(
            config.leader_priority,
        )),
        condition: watch::Sender::new(StorageCondition {
            is_repairing: awaited_snapshot.is_some() || recovered.lost.is_some(),
            ..StorageCondition::default()
        }),
        removed: Notify::new(),
        unlisted_callers: watch::Sender::default(),
        superseded_by: watch::Sender::default(),
        panic_watch,
    });

    // As in etcd, skip the check on a newly bootstrapped member, which has no data yet.
    if config.initial_corrupt_check && !has_diverged && machine.revision() > 1 {
        let members: Vec<_> = machine.members().cloned().collect();
        // After a failed read, this checks nothing. The replica then starts a repair.
        corruption::check_at_start(&machine, &members, &shared, config.request_timeout()).await?;
    }

    mirrors.iter().for_each(Mirror::load);
    let codec = EtcdCodec::new(me, wall().0, shared.has_legacy_peer.clone());
    let disk = StorageWithoutKeyspace {
        restore: PendingRestore::read(&config.data_dir, &machine),
        log,
        snapshots: SnapshotTransfers::new(dir, machine.values().file().clone()),
        journal,
        lock,
        root: disk,
        awaited_snapshot,
        member_list,
        mirrors,
        space,
    };

    let (mut protocol, replica) =
        assemble::member(config, &recovered, machine, &configuration, codec, random_u64(), clock);
    // A discarded data file needs a snapshot even if the log is complete.
    if disk.awaited_snapshot.is_some() {
        protocol.consensus_mut().become_witness();
    }

    let status = SharedStatus::new(replica.status(), replica.machine().revision());
    if has_diverged {
        protocol.consensus_mut().resume_diverged();
        status.set_diverged();
    }

    let parts = UnconnectedMemberParts {
        disk,
        protocol,
        replica,
        cluster,
        clock,
        status,
        shared,
        audit: audit.clone(),
    };
    connect(config, parts, listeners)
}

//! The handles through which the ports and the background tasks use a running member.

use super::diagnosis::Diagnosis;
use super::lessor::LeaseQueryForwarder;
use super::membership::MembershipChangeHandle;
use super::version::{ClusterVersionHandle, VersionPolicy};
use crate::auth::Authenticator;
use crate::config::{ClusterState, Config};
use crate::disk::SnapshotTransfers;
use crate::metrics::Metrics;
use crate::peer::Transport;
use crate::request_log::audit::AuditLog;
use crate::shared::handle::{ReplicaHandle, ReplicaRequest};
use crate::shared::quota::Quota;
use crate::shared::status::SharedStatus;
use crate::shared::top::MemberUsage;
use crate::shared::views::PublishedView;
use crate::shared::watch::{WatchHandle, WatchReceivers};
use crate::shared::workers::Workers;
use etcd_storage::Machine;
use keyspace::Member;
use std::io;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;
use usage::{KeySyntax, Usage};

pub(crate) struct MemberHandles {
    pub(crate) replica: ReplicaHandle,
    pub(crate) watches: WatchHandle,
    pub(crate) status: SharedStatus,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    pub(crate) membership: MembershipChangeHandle,
    pub(crate) version: ClusterVersionHandle,
    pub(crate) lessor: LeaseQueryForwarder,
    pub(crate) diagnosis: Arc<Diagnosis>,
    pub(crate) usage: Arc<MemberUsage>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) audit: Option<Arc<AuditLog>>,
}

/// The replica's end of the handles.
pub(crate) struct ClientQueues {
    pub(crate) requests: mpsc::UnboundedReceiver<ReplicaRequest>,
    pub(crate) watches: WatchReceivers,
}

impl MemberHandles {
    /// Creates the handles, and starts the workers and the diagnosis.
    pub(crate) fn start(
        config: &Arc<Config>,
        machine: &Machine,
        members: Vec<Member>,
        status: SharedStatus,
        transport: Arc<Transport>,
        snapshots: Arc<SnapshotTransfers>,
        audit: Option<Arc<AuditLog>>,
    ) -> io::Result<(MemberHandles, ClientQueues)> {
        let (requests_tx, requests) = mpsc::unbounded_channel();
        let (watches, watch_commands) = WatchHandle::new();
        let replica = ReplicaHandle::new(requests_tx);
        let shared = &transport.shared;
        let views = Arc::new(PublishedView::new(config.threads));
        let workers = Arc::new(Workers::new(&config.name)?);
        let quota = Arc::new(Quota::new(config.quota_backend_bytes));

        let usage = Arc::new(MemberUsage {
            usage: Usage::new(KeySyntax::Bytes, config.quota_backend_bytes),
            started: Instant::now(),
            handle: replica.clone(),
            views: views.clone(),
            workers: workers.clone(),
            status: status.clone(),
            quota: quota.clone(),
        });

        let policy = VersionPolicy {
            target: config.target_cluster_version,
            // A restored member has keys, but only the bootstrap entries.
            is_new: !shared.has_data && machine.revision() == 1,
            is_joining: config.initial_cluster_state == ClusterState::Existing,
        };

        let handles = MemberHandles {
            membership: MembershipChangeHandle {
                handle: replica.clone(),
                shared_status: status.clone(),
                transport: transport.clone(),
                learners_max: config.max_learners,
                strict: config.strict_reconfig_check,
                request_timeout: config.request_timeout(),
            },
            version: ClusterVersionHandle {
                handle: replica.clone(),
                status: status.clone(),
                shared: shared.clone(),
                policy,
            },
            lessor: LeaseQueryForwarder::new(
                replica.clone(),
                status.clone(),
                transport.clone(),
                config.request_timeout(),
            ),
            diagnosis: Diagnosis::start(config, &replica, &status, &transport, &usage, members),
            authenticator: Arc::new(Authenticator::new(
                config.auth_token.clone(),
                config.auth_token_ttl,
                machine.auth(),
            )),
            metrics: shared.metrics.clone(),
            replica,
            watches,
            status,
            views,
            workers,
            transport,
            snapshots,
            usage,
            quota,
            audit,
        };
        Ok((handles, ClientQueues { requests, watches: watch_commands }))
    }
}

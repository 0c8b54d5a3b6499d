//! Health checks of this member and its cluster.

use crate::cluster::diagnosis::alarm_name;
use crate::listen::context::ClientServiceContext;
use crate::listen::reads::unchecked;
use bytes::Bytes;
use consensus::Role;
use etcd_member::StartupState;
use etcd_wire::health::{DATA_CORRUPTION, LINEARIZABLE_READ, NON_LEARNER, SERIALIZABLE_READ};
use etcd_wire::json::Health;
use keyspace::{AlarmKind, KeyspaceResponse, Query, RangeRequest};
use tonic::Status;

/// An individual health check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HealthCheck {
    /// No CORRUPT alarm.
    DataCorruption,
    /// A read from local state succeeds.
    SerializableRead,
    /// A quorum-confirmed read succeeds, and writes complete. They share a check, so that the list
    /// of checks is etcd's.
    LinearizableRead,
    /// The member is a voter. Learners reject most client requests.
    NonLearner,
}

/// The reason why a check failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckFailure {
    #[error("alarm activated: CORRUPT")]
    Corrupt,
    #[error("{}", .0.message())]
    LocalRead(Status),
    /// `hints` are the [`peer_rejection_hints`].
    #[error("{}{hints}", .status.message())]
    QuorumRead { status: Status, hints: String },
    #[error("writes time out at this member; run `quorate status` to find the cause")]
    WritesTimeOut,
    #[error("not supported for learner")]
    Learner,
}

/// Liveness checks, for `/livez`.
pub(super) const LIVE: [HealthCheck; 1] = [HealthCheck::SerializableRead];
/// Readiness checks, for `/readyz`.
pub(super) const READY: [HealthCheck; 4] = [
    HealthCheck::DataCorruption,
    HealthCheck::SerializableRead,
    HealthCheck::LinearizableRead,
    HealthCheck::NonLearner,
];

impl HealthCheck {
    /// The name used in URL paths and responses.
    pub(super) fn name(self) -> &'static str {
        match self {
            HealthCheck::DataCorruption => DATA_CORRUPTION,
            HealthCheck::SerializableRead => SERIALIZABLE_READ,
            HealthCheck::LinearizableRead => LINEARIZABLE_READ,
            HealthCheck::NonLearner => NON_LEARNER,
        }
    }

    pub(super) async fn run(self, ctx: &ClientServiceContext) -> Result<(), CheckFailure> {
        match self {
            HealthCheck::DataCorruption => match alarms(ctx).await {
                Ok(alarms) if alarms.contains(&AlarmKind::Corrupt) => Err(CheckFailure::Corrupt),
                Ok(_) => Ok(()),
                Err(status) => Err(CheckFailure::LocalRead(status)),
            },
            HealthCheck::SerializableRead => read(ctx, true).await.map_err(CheckFailure::LocalRead),
            HealthCheck::LinearizableRead => {
                read(ctx, false).await.map_err(|status| CheckFailure::QuorumRead {
                    status,
                    hints: peer_rejection_hints(ctx),
                })?;
                check_writes(ctx).await
            }
            HealthCheck::NonLearner if matches!(ctx.status.status().role, Role::Learner { .. }) => {
                Err(CheckFailure::Learner)
            }
            HealthCheck::NonLearner => Ok(()),
        }
    }
}

/// Formats the reasons for rejecting peers, which may explain why this member has no leader
/// although its peers are running.
pub(super) fn peer_rejection_hints(ctx: &ClientServiceContext) -> String {
    ctx.rejected_peers.all().into_iter().map(|(_, reason)| format!("; {reason}")).collect()
}

/// Evaluates `/health`.
pub(super) async fn check_health(
    ctx: &ClientServiceContext,
    excluded: &[&str],
    serializable: bool,
) -> Health {
    match alarms(ctx).await {
        Ok(alarms) => {
            if let Some(alarm) =
                alarms.into_iter().find(|&alarm| !excluded.contains(&alarm_name(alarm)))
            {
                return Health::unhealthy(format!("ALARM {}", alarm_name(alarm)));
            }
        }
        Err(status) => return Health::unhealthy(format!("RANGE ERROR:{}", status.message())),
    }

    if !serializable && ctx.status.status().leader.is_none() {
        return Health::unhealthy(format!("RAFT NO LEADER{}", peer_rejection_hints(ctx)));
    }

    // The serializable check is a liveness probe, and must pass without a quorum.
    let startup = ctx.status.startup();
    if let Some(reason) = startup.not_ready_reason()
        && (!serializable || startup == StartupState::Replaying)
    {
        return Health::unhealthy(reason);
    }

    if let Err(status) = read(ctx, serializable).await {
        return Health::unhealthy(format!("RANGE ERROR:{}", status.message()));
    }
    if !serializable && let Err(failure) = check_writes(ctx).await {
        return Health::unhealthy(failure.to_string());
    }
    Health::healthy()
}

async fn check_writes(ctx: &ClientServiceContext) -> Result<(), CheckFailure> {
    if ctx.diagnosis.completes_writes().await { Ok(()) } else { Err(CheckFailure::WritesTimeOut) }
}

async fn alarms(ctx: &ClientServiceContext) -> Result<Vec<AlarmKind>, Status> {
    match unchecked::read_on_replica(ctx, Query::Status, true).await? {
        KeyspaceResponse::Status(status) => {
            Ok(status.alarms.into_iter().map(|alarm| alarm.alarm).collect())
        }
        _ => Ok(Vec::new()),
    }
}

/// Probes the read path with a key that is not expected to exist.
async fn read(ctx: &ClientServiceContext, serializable: bool) -> Result<(), Status> {
    let request = RangeRequest {
        key: Bytes::from_static(b"\0"),
        keys_only: true,
        limit: 1,
        ..RangeRequest::default()
    };
    unchecked::read_on_replica(ctx, Query::Range(request), serializable).await.map(drop)
}

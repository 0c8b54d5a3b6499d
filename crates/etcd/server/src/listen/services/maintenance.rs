//! etcdserverpb.Maintenance: status, alarms, checksums, snapshots and leadership transfer.

use super::downgrade;
use crate::cluster::diagnosis::alarm_name;
use crate::disk::BoltSnapshotReader;
use crate::listen::access::OngoingAccess;
use crate::listen::caller::CallerContext;
use crate::listen::context::{
    ClientServiceContext, VoterRequirement, known_error, replica_error_status, unexpected_response,
};
use crate::listen::reads::unchecked;
use consensus::{NodeId, Role};
use etcd_member::ChecksumScope;
use etcd_member::StartupState;
use etcd_migrate::export::ExportError;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::SERIALIZABLE_SNAPSHOT;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::maintenance_server::Maintenance;
use etcd_wire::version::{SERVER, recorded_storage_version, storage_version};
use futures_util::stream::{self, Stream, StreamExt};
use keyspace::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, KeyspaceResponse, PermissionQuery, Query,
};
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

/// Snapshot bytes per message, as in etcd (snapshotSendBufferSize).
const CHUNK_BYTES: usize = 32 << 10;

/// Minimum reported database size. No etcd database is smaller, and etcdctl 3.6 divides by the
/// size.
const PAGE_BYTES: i64 = 4096;

/// The Maintenance service.
#[derive(Clone)]
pub(super) struct MaintenanceService(pub(super) Arc<ClientServiceContext>);

impl Maintenance for MaintenanceService {
    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::AnyMember)?;
        ctx.require_cluster_info("Status").await?;

        let startup = ctx.status.startup();
        let KeyspaceResponse::Status(machine) =
            unchecked::read_on_replica(ctx, Query::Status, true).await?
        else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        let status = ctx.status.status();

        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push(KnownError::NoLeader.text().to_owned());
        }
        errors.extend(startup.not_ready_reason().map(str::to_owned));
        if startup == StartupState::Joining && ctx.status.integrity().status().repairing {
            errors.push(
                "this member is repairing its storage: it does not lead until it has recovered its \
                 lost entries".to_owned(),
            );
        }
        if status.role == Role::Leader {
            errors.extend(ctx.status.overdue_promotion());
        }
        errors.extend(
            machine.alarms.iter().map(|alarm| {
                format!("memberID:{} alarm:{} ", alarm.member, alarm_name(alarm.alarm))
            }),
        );

        Ok(Response::new(pb::StatusResponse {
            header: Some(ctx.header().at(machine.revision)),
            version: SERVER.to_owned(),
            storage_version: storage_version(machine.cluster_version.as_deref()).to_string(),
            downgrade_info: Some(downgrade::info(&machine.downgrade)),
            db_size: signed(machine.db_size).max(PAGE_BYTES),
            // Never 0, because tools divide by it.
            db_size_quota: ctx.config.quota_backend_bytes.map_or(i64::MAX, signed),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.committed.index,
            raft_term: status.epoch,
            raft_applied_index: machine.applied.index,
            errors,
            db_size_in_use: signed(machine.db_size_in_use),
            is_learner: matches!(status.role, Role::Learner { .. }),
        }))
    }

    async fn alarm(
        &self,
        request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let request = alarm_request(request.get_ref())?;
        if request.action == AlarmAction::Get {
            ctx.require_cluster_info("Alarm").await?;
        } else {
            ctx.require(PermissionQuery::Root).await?;
        }
        let KeyspaceResponse::Alarm(alarms) = ctx.submit(Command::Alarm(request)).await? else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        let alarms = alarms.into_iter().map(|Alarm { alarm, member }| pb::AlarmMember {
            member_id: member,
            alarm: kind(alarm).into(),
        });
        let header = Some(ctx.header().at(ctx.status.revision()));
        Ok(Response::new(pb::AlarmResponse { header, alarms: alarms.collect() }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let revision = request.get_ref().revision;
        let KeyspaceResponse::HashKv(response) =
            unchecked::checksum(ctx, ChecksumScope::History(revision)).await?
        else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        Ok(Response::new(pb::HashKvResponse {
            header: Some(ctx.header().at(response.revision)),
            hash: response.hash,
            compact_revision: response.compact_revision,
            hash_revision: response.hash_revision,
        }))
    }

    /// Waits for pending compaction, and starts releasing the free space. etcd's guide says to
    /// compact, defragment and disarm the alarm; the space must be free by then, or the alarm would
    /// be raised again.
    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let _timer = ctx.metrics.time_defrag();
        info!("starting defragment");
        let result =
            ctx.handle.defragment().await.map_err(|reason| replica_error_status(reason, false));
        result.inspect_err(|status| warn!(error = status.message(), "failed to defragment"))?;
        info!("finished defragment");
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    /// Hashes the equivalent of a Go member's entire database (see `etcd_wire::buckets`).
    async fn hash(
        &self,
        request: Request<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let KeyspaceResponse::HashKv(response) =
            unchecked::checksum(ctx, ChecksumScope::Backend).await?
        else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        Ok(Response::new(pb::HashResponse {
            header: Some(ctx.header().at(response.revision)),
            hash: response.hash,
        }))
    }

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<BoxStream<pb::SnapshotResponse>>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit_finite_stream(request.metadata(), VoterRequirement::AnyMember)?;
        ctx.require(PermissionQuery::Root).await?;
        let mut access = OngoingAccess::new(ctx);

        if !request.metadata().contains_key(SERIALIZABLE_SNAPSHOT) {
            confirm_snapshot(&self.0).await?;
        }
        ctx.handle.flush().await;
        let snapshot =
            ctx.snapshotting.export().await.map_err(|error| export_error_status(&error))?;
        info!(total_bytes = snapshot.remaining_bytes(), "sending database snapshot to client");

        let check = move |chunk| {
            access.check_after_change(&Query::CheckPermission(PermissionQuery::Root)).and(chunk)
        };
        Ok(Response::new(Box::pin(snapshot_chunks(snapshot).map(check))))
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        downgrade::handle(&CallerContext::for_request(&self.0, &request), request)
            .await
            .map(Response::new)
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let target = NodeId(request.get_ref().target_id);
        if ctx.status.status().role != Role::Leader {
            return Err(known_error(KnownError::NotLeader));
        }
        info!(local_member_id = %ctx.member_id, transferee_member_id = %target, "leadership transfer starting");
        ctx.handle
            .transfer(Some(target))
            .await
            .map_err(|error| replica_error_status(error, false))?;
        info!(old_leader_member_id = %ctx.member_id, new_leader_member_id = %target, "leadership transfer finished");
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }
}

/// Streams the snapshot in chunks, followed by its checksum (etcd: maintenanceServer.Snapshot).
fn snapshot_chunks(
    snapshot: BoltSnapshotReader,
) -> impl Stream<Item = Result<pb::SnapshotResponse, Status>> {
    stream::try_unfold(Some(snapshot), |reader| async move {
        let Some(mut snapshot) = reader else {
            info!("successfully sent database snapshot to client");
            return Ok(None);
        };
        let version = recorded_storage_version(snapshot.cluster().cluster_version.as_deref());
        let version = version.map(|version| version.to_string()).unwrap_or_default();
        let chunk =
            snapshot.next_chunk(CHUNK_BYTES).await.map_err(|error| export_error_status(&error))?;
        let (blob, reader) = if chunk.is_empty() {
            (snapshot.checksum().await.map_err(|error| export_error_status(&error))?, None)
        } else {
            (chunk, Some(snapshot))
        };
        let remaining_bytes = reader.as_ref().map_or(0, BoltSnapshotReader::remaining_bytes);
        Ok(Some((
            pb::SnapshotResponse {
                remaining_bytes,
                blob,
                version,
                ..pb::SnapshotResponse::default()
            },
            reader,
        )))
    })
}

/// Waits until this member has all acknowledged writes. etcd always sends its local state, which is
/// arbitrarily old in a partition.
///
/// The survivor of a quorum loss sends what it has, because Kubespray's recovery takes its
/// snapshot.
async fn confirm_snapshot(ctx: &ClientServiceContext) -> Result<(), Status> {
    if ctx.status.status().leader.is_none() && !ctx.diagnosis.others_may_have_quorum().await {
        return Ok(());
    }
    let Err(error) = ctx.wait_read_index().await else { return Ok(()) };
    if ctx.diagnosis.others_may_have_quorum().await {
        Err(unconfirmed_snapshot_status(&error))
    } else {
        Ok(())
    }
}

/// The code is one that clients do not retry, so that the operator sees the advice.
fn unconfirmed_snapshot_status(cause: &Status) -> Status {
    Status::failed_precondition(format!(
        "no quorum confirmed that this member has all acknowledged writes ({}). Take the snapshot \
         from another member. If the quorum is lost, save this member's data with `quorate \
         snapshot save --consistency s`",
        cause.message()
    ))
}

fn export_error_status(error: &ExportError) -> Status {
    warn!("failed to export a snapshot for a client: {error}");
    Status::internal(format!("quorate: cannot create snapshot: {error}"))
}

fn alarm_request(request: &pb::AlarmRequest) -> Result<AlarmRequest, Status> {
    let action = match request.action {
        0 => AlarmAction::Get,
        1 => AlarmAction::Activate,
        2 => AlarmAction::Deactivate,
        other => {
            return Err(Status::invalid_argument(format!("quorate: invalid alarm action {other}")));
        }
    };
    let alarm = match request.alarm {
        0 => AlarmKind::None,
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        other => {
            return Err(Status::invalid_argument(format!("quorate: invalid alarm type {other}")));
        }
    };
    Ok(AlarmRequest { action, member: request.member_id, alarm })
}

fn kind(alarm: AlarmKind) -> pb::AlarmType {
    match alarm {
        AlarmKind::None => pb::AlarmType::None,
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

//! etcdserverpb.Maintenance: status, alarms, checksums, snapshots and leadership transfer.

use crate::disk::BoltSnapshotReader;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement, known, mixed_up, no_answer};
use crate::shared::handle::Operation;
use consensus::{NodeId, Role};
use etcd_member::ChecksumScope;
use etcd_migrate::export::ExportError;
use etcd_wire::error::KnownError;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::maintenance_server::Maintenance;
use etcd_wire::version::SERVER;
use futures_util::stream::{self, Stream};
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Answer, Command, PermissionQuery, Query};
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

/// Snapshot bytes per message, as in etcd (snapshotSendBufferSize).
const PIECE_BYTES: usize = 32 << 10;

/// Minimum reported database size. No etcd database is smaller, and etcdctl 3.6 divides by the size.
const PAGE_BYTES: i64 = 4096;

/// The Maintenance service.
#[derive(Clone)]
pub(super) struct MaintenanceService(pub(super) Arc<ClientServiceContext>);

impl Maintenance for MaintenanceService {
    async fn status(&self, request: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Anyone)?;
        port.require(PermissionQuery::LoggedIn).await?;
        let startup = port.board.startup();
        let Answer::Status(machine) = port.read(Query::Status, true).await? else { return Err(mixed_up(&Answer::Done)) };
        let status = port.board.status();
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push(KnownError::NoLeader.text().to_owned());
        }
        errors.extend(startup.not_ready().map(str::to_owned));
        errors.extend(port.board.overdue_promotion().filter(|_| status.role == Role::Leader));
        errors.extend(machine.alarms.iter().map(|alarm| format!("memberID:{} alarm:{} ", alarm.member, name(alarm.alarm))));
        Ok(Response::new(pb::StatusResponse {
            header: Some(port.header().at(machine.revision)),
            version: SERVER.to_owned(),
            db_size: signed(machine.db_size).max(PAGE_BYTES),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.committed.index,
            raft_term: status.epoch,
            raft_applied_index: machine.applied.index,
            errors,
            db_size_in_use: signed(machine.db_size_in_use),
            is_learner: matches!(status.role, Role::Learner { .. }),
            ..pb::StatusResponse::default()
        }))
    }

    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let request = alarm_request(request.get_ref())?;
        port.require(if request.action == AlarmAction::Get { PermissionQuery::LoggedIn } else { PermissionQuery::Root }).await?;
        let Answer::Alarm(alarms) = port.ask(Operation::Write(Command::Alarm(request))).await? else {
            return Err(mixed_up(&Answer::Done));
        };
        let alarms =
            alarms.into_iter().map(|Alarm { alarm, member }| pb::AlarmMember { member_id: member, alarm: kind(alarm).into() });
        let header = Some(port.header().at(port.board.revision()));
        Ok(Response::new(pb::AlarmResponse { header, alarms: alarms.collect() }))
    }

    async fn hash_kv(&self, request: Request<pb::HashKvRequest>) -> Result<Response<pb::HashKvResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
        let revision = request.get_ref().revision;
        let Answer::HashKv(answer) = port.ask(Operation::Checksum(ChecksumScope::History(revision))).await? else {
            return Err(mixed_up(&Answer::Done));
        };
        Ok(Response::new(pb::HashKvResponse {
            header: Some(port.header().at(answer.revision)),
            hash: answer.hash,
            compact_revision: answer.compact_revision,
            ..pb::HashKvResponse::default()
        }))
    }

    /// Only waits for pending compaction, since freed space is reused automatically. etcd's guide says to compact, defragment and
    /// disarm the alarm; the space must be free by then, or the alarm would be raised again.
    async fn defragment(&self, request: Request<pb::DefragmentRequest>) -> Result<Response<pb::DefragmentResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
        port.handle.swept().await;
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    /// Hashes the equivalent of a Go member's entire database (see `etcd_wire::buckets`).
    async fn hash(&self, request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
        let Answer::HashKv(answer) = port.ask(Operation::Checksum(ChecksumScope::Everything)).await? else {
            return Err(mixed_up(&Answer::Done));
        };
        Ok(Response::new(pb::HashResponse { header: Some(port.header().at(answer.revision)), hash: answer.hash }))
    }

    async fn snapshot(&self, request: Request<pb::SnapshotRequest>) -> Result<Response<BoxStream<pb::SnapshotResponse>>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit_answers(request.metadata(), VoterRequirement::Anyone)?;
        port.require(PermissionQuery::Root).await?;
        // Include all acknowledged writes. Without a quorum, fall back to local state, which is what etcd always uses.
        if port.board.status().leader.is_some()
            && let Err(why) = port.confirm(0).await
        {
            warn!("read index failed; the client's snapshot may be stale: {}", why.message());
        }
        port.handle.settle().await;
        let snapshot = port.snapshotting.export().await.map_err(|why| unsaved(&why))?;
        info!("sending a snapshot of {} bytes to a client", snapshot.remaining_bytes());
        Ok(Response::new(Box::pin(pieces(snapshot))))
    }

    async fn move_leader(&self, request: Request<pb::MoveLeaderRequest>) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
        let target = NodeId(request.get_ref().target_id);
        if port.board.status().role != Role::Leader {
            return Err(known(KnownError::NotLeader));
        }
        port.handle.transfer(Some(target)).await.map_err(|why| no_answer(why, false))?;
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }
}

/// Streams the snapshot in chunks, followed by its checksum (etcd: maintenanceServer.Snapshot).
fn pieces(snapshot: BoltSnapshotReader) -> impl Stream<Item = Result<pb::SnapshotResponse, Status>> {
    stream::try_unfold(Some(snapshot), |left| async move {
        let Some(mut snapshot) = left else { return Ok(None) };
        let piece = snapshot.next_piece(PIECE_BYTES).await.map_err(|why| unsaved(&why))?;
        let (blob, left) = if piece.is_empty() {
            (snapshot.checksum().await.map_err(|why| unsaved(&why))?, None)
        } else {
            (piece, Some(snapshot))
        };
        let remaining_bytes = left.as_ref().map_or(0, BoltSnapshotReader::remaining_bytes);
        Ok(Some((pb::SnapshotResponse { remaining_bytes, blob, ..pb::SnapshotResponse::default() }, left)))
    })
}

fn unsaved(why: &ExportError) -> Status {
    warn!("failed to export a snapshot for a client: {why}");
    Status::internal(format!("quorate: cannot create snapshot: {why}"))
}

fn alarm_request(request: &pb::AlarmRequest) -> Result<AlarmRequest, Status> {
    let action = match request.action {
        0 => AlarmAction::Get,
        1 => AlarmAction::Activate,
        2 => AlarmAction::Deactivate,
        other => return Err(Status::invalid_argument(format!("quorate: invalid alarm action {other}"))),
    };
    let alarm = match request.alarm {
        0 => AlarmKind::None,
        1 => AlarmKind::NoSpace,
        2 => AlarmKind::Corrupt,
        other => return Err(Status::invalid_argument(format!("quorate: invalid alarm type {other}"))),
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

/// The alarm's name as etcd prints it.
pub(crate) fn name(alarm: AlarmKind) -> &'static str {
    match alarm {
        AlarmKind::None => "NONE",
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

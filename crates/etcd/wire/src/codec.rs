//! Converts between commands and the bytes of log entries.
//!
//! | entry | data | meaning |
//! |---|---|---|
//! | normal | empty | no-op: a new leader's first entry |
//! | normal | InternalRaftRequest | a request, with its id in the header |
//! | normal | v2 Request | member attributes or the cluster version, as written by 3.5; or a v2 client's write |
//! | configuration | raftpb.ConfChange | a membership change ([`crate::conf_change`]) |
//!
//! A request *is* the command, so a follower forwards exactly the bytes that the leader appends. In
//! a mixed cluster, the leader adds a [`stamp`].

mod auth;
mod deep;
mod put;
mod release;
mod skip;

pub use release::stamp;

use crate::conf_change::ConfChange;
use crate::json::Attributes;
use crate::pb::etcdserverpb::{
    self as pb, AlarmType, InternalRaftRequest, RequestHeader, alarm_request,
};
use crate::pb::membershippb;
use crate::{Malformed, v2};
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId};
use keyspace::{
    AlarmAction, AlarmKind, AlarmRequest, Caller, Command, DowngradeState, LeaseCheckpoint,
    LeaseGrantRequest,
};
use prost::Message as _;

/// A decoded log entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DecodedEntry {
    /// The id of the originating request, if any.
    pub id: Option<u64>,
    /// `None` for a no-op.
    pub command: Option<Command>,
}

/// Returns the kind of entry that carries `command`.
pub fn kind(command: &Command) -> EntryKind {
    match command.inner() {
        Command::Member(_) => EntryKind::Configuration,
        _ => EntryKind::Command,
    }
}

/// Encodes entry data as Go etcd 3.6 would for request `id`. etcd 3.5 and newer can apply it.
///
/// Panics on [`Command::Unsupported`], which is never proposed.
pub fn encode(id: u64, command: &Command) -> Bytes {
    let (caller, command) = match command {
        Command::AsRelease(release, command) => {
            return release::with_stamp(&encode(id, command), *release);
        }
        Command::AsUser(caller, command) => (Some(caller), &**command),
        command => (None, command),
    };
    match command {
        Command::Put(request) => put::encode(id, caller, request),
        Command::Member(change) => ConfChange { id, change: change.clone() }.encode(),
        Command::SkipRevisions { to } => skip::encode(id, *to),
        _ => request(id, caller, command).encode_to_vec().into(),
    }
}

/// Like [`encode`], but member attributes and the cluster version are v2 requests. etcd 3.4 needs
/// that, and etcd 3.7 panics on it.
pub fn encode_legacy(id: u64, command: &Command) -> Bytes {
    match command {
        Command::MemberAttributes { id: member, name, client_urls } => {
            let attributes = Attributes { name: name.clone(), client_urls: client_urls.clone() };
            v2::attributes(id, NodeId(*member), &attributes)
        }
        Command::ClusterVersion(version) => v2::version(id, version),
        _ => encode(id, command),
    }
}

fn request(id: u64, caller: Option<&Caller>, command: &Command) -> InternalRaftRequest {
    let Caller { user, revision } = caller.cloned().unwrap_or_default();
    let header = Some(RequestHeader { id, username: user, auth_revision: revision });
    let mut request = InternalRaftRequest { header, ..InternalRaftRequest::default() };
    match command {
        Command::DeleteRange(delete) => request.delete_range = Some(delete.into()),
        Command::Txn(txn) => request.txn = Some(txn.into()),
        Command::Range(range) => request.range = Some(range.into()),
        Command::Compact(compact) => request.compaction = Some(compact.into()),
        Command::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
            request.lease_grant = Some(pb::LeaseGrantRequest { id: *id, ttl: *ttl });
        }
        Command::LeaseRevoke { id } => {
            request.lease_revoke = Some(pb::LeaseRevokeRequest { id: *id })
        }
        Command::LeaseCheckpoint(checkpoints) => {
            let checkpoints = checkpoints.iter().map(|&LeaseCheckpoint { id, remaining_ttl }| {
                pb::LeaseCheckpoint { id, remaining_ttl }
            });
            request.lease_checkpoint =
                Some(pb::LeaseCheckpointRequest { checkpoints: checkpoints.collect() });
        }
        Command::Alarm(alarm) => request.alarm = Some(alarm.into()),
        Command::Downgrade(DowngradeState { enabled, version }) => {
            let info =
                membershippb::DowngradeInfoSetRequest { enabled: *enabled, ver: version.clone() };
            request.downgrade_info_set = Some(info);
        }
        Command::Auth(auth_request) => auth::encode(auth_request, &mut request),
        Command::MemberAttributes { id, name, client_urls } => {
            let member_attributes = Some(membershippb::Attributes {
                name: name.clone(),
                client_urls: client_urls.clone(),
            });
            request.cluster_member_attr_set = Some(membershippb::ClusterMemberAttrSetRequest {
                member_id: *id,
                member_attributes,
            });
        }
        Command::ClusterVersion(version) => {
            request.cluster_version_set =
                Some(membershippb::ClusterVersionSetRequest { ver: version.clone() });
        }
        Command::Put(_)
        | Command::Member(_)
        | Command::SkipRevisions { .. }
        | Command::AsUser(..)
        | Command::AsRelease(..) => {
            unreachable!("{command:?} is handled by encode()")
        }
        Command::Unsupported(name) => panic!("unsupported command {name} must not be proposed"),
    }
    request
}

/// Decodes a log entry.
///
/// An error is fatal: a member that skips an entry which the others apply diverges from them. A
/// request that is safe to skip, because it changes no v3 state at any Go member, decodes to
/// [`Command::Unsupported`].
pub fn decode(entry: &Entry) -> Result<DecodedEntry, Malformed> {
    decode_data(entry.kind, &entry.data)
}

/// Decodes the data of a log entry or a forwarded proposal.
pub fn decode_data(kind: EntryKind, data: &Bytes) -> Result<DecodedEntry, Malformed> {
    match kind {
        EntryKind::Command if data.is_empty() => Ok(DecodedEntry::default()),
        EntryKind::Command => {
            let Some((release, request)) = release::split(data) else {
                return decode_request(data);
            };
            let DecodedEntry { id, command } = decode_request(&request)?;
            Ok(DecodedEntry {
                id,
                command: command.map(|command| Command::AsRelease(release, Box::new(command))),
            })
        }
        EntryKind::Configuration => {
            let (id, change) = ConfChange::decode(data)?;
            Ok(DecodedEntry { id: nonzero_id(id), command: change.map(Command::Member) })
        }
    }
}

fn decode_request(data: &Bytes) -> Result<DecodedEntry, Malformed> {
    if let Some((id, caller, request)) = put::decode(data) {
        return Ok(DecodedEntry {
            id: nonzero_id(id),
            command: Some(with_caller(caller, Command::Put(request))),
        });
    }
    // As in etcd, fall back to a v2 request. A v2 request never parses as an InternalRaftRequest
    // (see its definition).
    match InternalRaftRequest::decode(data.clone()) {
        Ok(InternalRaftRequest { v2: Some(request), .. }) => decode_v2(
            &v2::Request::parse(request.encode_to_vec().into()).ok_or(Malformed::UnknownRequest)?,
        ),
        Ok(request) => {
            let id = match request.id {
                0 => request.header.as_ref().map_or(0, |header| header.id),
                id => id,
            };
            if let Some(skip) = skip::decode(&request, data) {
                return Ok(DecodedEntry { id: nonzero_id(id), command: Some(skip) });
            }
            let caller = auth::caller(request.header.as_ref());
            Ok(DecodedEntry {
                id: nonzero_id(id),
                command: command(id, request)?.map(|command| with_caller(caller, command)),
            })
        }
        Err(source) => {
            if let Ok(Some((header, txn))) = deep::decode(data) {
                let command = with_caller(auth::caller(Some(&header)), Command::Txn(txn));
                return Ok(DecodedEntry { id: nonzero_id(header.id), command: Some(command) });
            }
            let malformed = Malformed::Protobuf { message_type: "InternalRaftRequest", source };
            decode_v2(&v2::Request::parse(data.clone()).ok_or(malformed)?)
        }
    }
}

fn decode_v2(request: &v2::Request) -> Result<DecodedEntry, Malformed> {
    Ok(DecodedEntry { id: nonzero_id(request.id), command: request.command()? })
}

/// Request id 0 means none.
fn nonzero_id(id: u64) -> Option<u64> {
    if id == 0 { None } else { Some(id) }
}

/// Extracts the command from a request. Returns `None` for a no-op.
fn command(id: u64, mut request: InternalRaftRequest) -> Result<Option<Command>, Malformed> {
    Ok(Some(if let Some(put) = request.put.take() {
        Command::Put(put.into())
    } else if let Some(txn) = request.txn.take() {
        Command::Txn(txn.into())
    } else if let Some(delete) = request.delete_range.take() {
        Command::DeleteRange(delete.into())
    } else if let Some(range) = request.range.take() {
        Command::Range(range.into())
    } else if let Some(compact) = request.compaction.take() {
        Command::Compact(compact.into())
    } else if let Some(pb::LeaseGrantRequest { id, ttl }) = request.lease_grant.take() {
        Command::LeaseGrant(LeaseGrantRequest { id, ttl })
    } else if let Some(pb::LeaseRevokeRequest { id }) = request.lease_revoke.take() {
        Command::LeaseRevoke { id }
    } else if let Some(pb::LeaseCheckpointRequest { checkpoints }) = request.lease_checkpoint.take()
    {
        let checkpoints = checkpoints
            .into_iter()
            .map(|pb::LeaseCheckpoint { id, remaining_ttl }| LeaseCheckpoint { id, remaining_ttl });
        Command::LeaseCheckpoint(checkpoints.collect())
    } else if let Some(alarm) = request.alarm.take() {
        // Go members do not validate an alarm request before they propose it.
        let unknown = || {
            Command::Unsupported(format!(
                "alarm request with action {} and type {}",
                alarm.action, alarm.alarm
            ))
        };
        alarm_command(&alarm).map_or_else(unknown, Command::Alarm)
    } else if let Some(membershippb::ClusterVersionSetRequest { ver }) =
        request.cluster_version_set.take()
    {
        Command::ClusterVersion(ver)
    } else if let Some(set) = request.cluster_member_attr_set.take() {
        let membershippb::Attributes { name, client_urls } =
            set.member_attributes.unwrap_or_default();
        Command::MemberAttributes { id: set.member_id, name, client_urls }
    } else if let Some(membershippb::DowngradeInfoSetRequest { enabled, ver }) =
        request.downgrade_info_set.take()
    {
        Command::Downgrade(DowngradeState { enabled, version: ver })
    } else if let Some(auth_request) = auth::decode(id, &mut request) {
        Command::Auth(auth_request)
    } else if request.downgrade_version_test.is_some() {
        return Ok(None);
    } else {
        return Err(Malformed::UnknownRequest);
    }))
}

fn with_caller(caller: Option<Caller>, command: Command) -> Command {
    match caller {
        Some(caller) => Command::AsUser(caller, Box::new(command)),
        None => command,
    }
}

/// Returns `None` if the action or the type is unknown.
fn alarm_command(request: &pb::AlarmRequest) -> Option<AlarmRequest> {
    Some(AlarmRequest {
        action: match request.action.try_into().ok()? {
            alarm_request::AlarmAction::Get => AlarmAction::Get,
            alarm_request::AlarmAction::Activate => AlarmAction::Activate,
            alarm_request::AlarmAction::Deactivate => AlarmAction::Deactivate,
        },
        member: request.member_id,
        alarm: match request.alarm.try_into().ok()? {
            AlarmType::None => AlarmKind::None,
            AlarmType::Nospace => AlarmKind::NoSpace,
            AlarmType::Corrupt => AlarmKind::Corrupt,
        },
    })
}

impl From<&AlarmRequest> for pb::AlarmRequest {
    fn from(request: &AlarmRequest) -> Self {
        let action = match request.action {
            AlarmAction::Get => alarm_request::AlarmAction::Get,
            AlarmAction::Activate => alarm_request::AlarmAction::Activate,
            AlarmAction::Deactivate => alarm_request::AlarmAction::Deactivate,
        };
        let alarm = match request.alarm {
            AlarmKind::None => AlarmType::None,
            AlarmKind::NoSpace => AlarmType::Nospace,
            AlarmKind::Corrupt => AlarmType::Corrupt,
        };
        pb::AlarmRequest { action: action.into(), member_id: request.member, alarm: alarm.into() }
    }
}

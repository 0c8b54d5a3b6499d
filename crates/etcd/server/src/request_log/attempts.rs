//! Describes a call from its request message, for the audit log: the call was rejected, timed out,
//! or needs no log entry.

use super::changes::{Change, requested};
use bytes::Bytes;
use etcd_wire::pb::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use etcd_wire::version::UPGRADE_ACTION;
use keyspace::{
    AlarmAction, AlarmKind, AlarmRequest, AuthRequest, Command, DowngradeState, LeaseGrantRequest,
    Member, MemberChange,
};

/// The actions that a call requests. Empty for a read. A malformed message is treated as an empty
/// one.
pub(crate) fn attempted(method: &str, message: &Bytes) -> Vec<Change> {
    let of_leader = |operation, leader: Option<election::LeaderKey>| {
        Change::new(operation).text("key", leader.unwrap_or_default().key)
    };
    vec![match method {
        "Snapshot" => Change::new("snapshot"),
        "Defragment" => Change::new("defragment"),
        "MoveLeader" => {
            Change::new("move_leader").member(decode::<pb::MoveLeaderRequest>(message).target_id)
        }
        "Authenticate" => Change::new("authenticate")
            .text("target_user", decode::<pb::AuthenticateRequest>(message).name),
        "Lock" => {
            let lock::LockRequest { name, lease } = decode(message);
            Change::new("lock").text("key", name).lease(lease)
        }
        "Campaign" => {
            let election::CampaignRequest { name, lease, .. } = decode(message);
            Change::new("campaign").text("key", name).lease(lease)
        }
        "Unlock" => Change::new("delete").text("key", decode::<lock::UnlockRequest>(message).key),
        "Proclaim" => of_leader("put", decode::<election::ProclaimRequest>(message).leader),
        "Resign" => of_leader("delete", decode::<election::ResignRequest>(message).leader),
        _ => return command(method, message).as_ref().map(requested).unwrap_or_default(),
    }]
}

/// Describes a call that requests no action.
pub(crate) fn read(method: &str, message: &Bytes) -> Change {
    let range = if matches!(method, "Range" | "RangeStream") {
        decode(message)
    } else {
        pb::RangeRequest::default()
    };
    Change::new("read").range(&range.key, &range.range_end)
}

/// The command that a call would propose, as far as the audit log shows it.
fn command(method: &str, message: &Bytes) -> Option<Command> {
    Some(match method {
        "Put" => Command::Put(decode::<pb::PutRequest>(message).into()),
        "DeleteRange" => Command::DeleteRange(decode::<pb::DeleteRangeRequest>(message).into()),
        "Txn" => Command::Txn(decode::<pb::TxnRequest>(message).into()),
        "Compact" => Command::Compact(decode::<pb::CompactionRequest>(message).into()),
        "LeaseGrant" => {
            let pb::LeaseGrantRequest { id, ttl } = decode(message);
            Command::LeaseGrant(LeaseGrantRequest { id, ttl })
        }
        "LeaseRevoke" => Command::LeaseRevoke { id: decode::<pb::LeaseRevokeRequest>(message).id },
        "MemberAdd" => {
            let pb::MemberAddRequest { peer_ur_ls: peer_urls, is_learner } = decode(message);
            Command::Member(MemberChange::Add(Member {
                peer_urls,
                is_learner,
                ..Member::default()
            }))
        }
        "MemberUpdate" => {
            let pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls } = decode(message);
            Command::Member(MemberChange::Update { id, peer_urls, is_learner: false })
        }
        "MemberRemove" => Command::Member(MemberChange::Remove {
            id: decode::<pb::MemberRemoveRequest>(message).id,
        }),
        "MemberPromote" => Command::Member(MemberChange::Promote {
            id: decode::<pb::MemberPromoteRequest>(message).id,
        }),
        "Alarm" => {
            let pb::AlarmRequest { action, member_id: member, alarm } = decode(message);
            let action = variant(
                [AlarmAction::Get, AlarmAction::Activate, AlarmAction::Deactivate],
                action,
            )?;
            let alarm = variant([AlarmKind::None, AlarmKind::NoSpace, AlarmKind::Corrupt], alarm)?;
            Command::Alarm(AlarmRequest { action, member, alarm })
        }
        "Downgrade" => {
            let pb::DowngradeRequest { action, version } = decode(message);
            if action == UPGRADE_ACTION {
                return Some(Command::ClusterVersion(version));
            }
            // etcd's actions are validate, enable and cancel.
            let enabled = variant([None, Some(true), Some(false)], action).flatten()?;
            Command::Downgrade(DowngradeState { enabled, version })
        }
        _ => Command::Auth(auth_request(method, message)?),
    })
}

fn auth_request(method: &str, message: &Bytes) -> Option<AuthRequest> {
    Some(match method {
        "AuthEnable" => AuthRequest::Enable,
        "AuthDisable" => AuthRequest::Disable,
        "UserAdd" => AuthRequest::UserAdd {
            name: decode::<pb::AuthUserAddRequest>(message).name.into(),
            password: None,
            no_password: false,
        },
        "UserDelete" => AuthRequest::UserDelete {
            name: decode::<pb::AuthUserDeleteRequest>(message).name.into(),
        },
        "UserChangePassword" => AuthRequest::UserChangePassword {
            name: decode::<pb::AuthUserChangePasswordRequest>(message).name.into(),
            password: None,
        },
        "UserGrantRole" => {
            let pb::AuthUserGrantRoleRequest { user, role } = decode(message);
            AuthRequest::UserGrantRole { user: user.into(), role: role.into() }
        }
        "UserRevokeRole" => {
            let pb::AuthUserRevokeRoleRequest { name, role } = decode(message);
            AuthRequest::UserRevokeRole { user: name.into(), role: role.into() }
        }
        "RoleAdd" => {
            AuthRequest::RoleAdd { name: decode::<pb::AuthRoleAddRequest>(message).name.into() }
        }
        "RoleDelete" => AuthRequest::RoleDelete {
            name: decode::<pb::AuthRoleDeleteRequest>(message).role.into(),
        },
        "RoleGrantPermission" => {
            let pb::AuthRoleGrantPermissionRequest { name, perm } = decode(message);
            AuthRequest::RoleGrantPermission { name: name.into(), permission: perm.map(Into::into) }
        }
        "RoleRevokePermission" => {
            let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = decode(message);
            AuthRequest::RoleRevokePermission { name: role.into(), key, range_end }
        }
        _ => return None,
    })
}

fn variant<T>(variants: [T; 3], number: i32) -> Option<T> {
    variants.into_iter().nth(usize::try_from(number).ok()?)
}

fn decode<M: prost::Message + Default>(message: &Bytes) -> M {
    M::decode(message.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn cluster_version_upgrade_is_an_action() {
        let request = pb::DowngradeRequest { action: UPGRADE_ACTION, version: "3.6".to_owned() };
        let changes = attempted("Downgrade", &Bytes::from(request.encode_to_vec()));
        assert_eq!(
            changes.iter().map(|change| change.operation).collect::<Vec<_>>(),
            ["cluster_version"]
        );
    }
}

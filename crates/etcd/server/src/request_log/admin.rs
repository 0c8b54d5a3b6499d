//! The lines that every member logs when it applies an administrative command. Texts and field
//! names are etcd's.

use super::changes::upper_case;
use consensus::NodeId;
use keyspace::{AlarmAction, AuthRequest, Command, KeyspaceResponse, MemberChange};
use tracing::{info, warn};

/// Maximum number of bytes logged of a name or a key.
const TEXT_BYTES_MAX: usize = 256;

/// Whether [`log_applied`] may log the command.
pub(crate) fn is_administrative(command: &Command) -> bool {
    use Command::{Alarm, Auth, ClusterVersion, Compact, Downgrade, Member};
    matches!(
        command.inner(),
        Auth(_) | Member(_) | Alarm(_) | Compact(_) | ClusterVersion(_) | Downgrade(_)
    )
}

/// Logs a successful command.
pub(crate) fn log_applied(me: NodeId, command: &Command, response: &KeyspaceResponse) {
    match (command.inner(), response) {
        (Command::Auth(request), _) => log_auth(request),
        (Command::Member(change), _) => log_member(me, change),
        (Command::Alarm(request), KeyspaceResponse::Alarm(changed)) if !changed.is_empty() => {
            let alarm = upper_case(request.alarm);
            let from = NodeId(request.member);
            match request.action {
                AlarmAction::Activate => warn!(alarm, %from, "alarm raised"),
                AlarmAction::Deactivate => warn!(alarm, %from, "alarm disarmed"),
                AlarmAction::Get => {}
            }
        }
        (Command::Compact(request), _) => info!(revision = request.revision, "compact tree index"),
        (Command::ClusterVersion(to), _) => {
            info!(local_member_id = %me, to, "updated cluster version")
        }
        (Command::Downgrade(state), _) => {
            info!(enabled = state.enabled, target_version = state.version, "updated downgrade info")
        }
        _ => {}
    }
}

/// A name or a key, shortened for the log. The logger escapes control characters.
pub(crate) fn text(bytes: &[u8]) -> String {
    let (shown, omitted) = bytes.split_at(bytes.len().min(TEXT_BYTES_MAX));
    String::from_utf8_lossy(shown).into_owned() + if omitted.is_empty() { "" } else { "..." }
}

fn log_member(me: NodeId, change: &MemberChange) {
    let id = NodeId(change.member());
    match change {
        MemberChange::Add(member) | MemberChange::AddLearner { member, .. } => info!(
            local_member_id = %me,
            added_peer_id = %id,
            added_peer_peer_urls = member.peer_urls.join(","),
            added_peer_is_learner = member.is_learner,
            "added member"
        ),
        MemberChange::Update { peer_urls, .. } => {
            let urls = peer_urls.join(",");
            info!(local_member_id = %me, updated_remote_peer_id = %id, updated_remote_peer_urls = urls, "updated member");
        }
        MemberChange::Promote { .. } => {
            info!(local_member_id = %me, promoted_member_id = %id, "promote member")
        }
        MemberChange::Remove { .. } => {
            info!(local_member_id = %me, removed_remote_peer_id = %id, "removed member")
        }
    }
}

fn log_auth(request: &AuthRequest) {
    match request {
        AuthRequest::Enable => info!("enabled authentication"),
        AuthRequest::Disable => info!("disabled authentication"),
        AuthRequest::UserAdd { name, .. } => info!(user_name = text(name), "added a user"),
        AuthRequest::UserDelete { name } => info!(user_name = text(name), "deleted a user"),
        AuthRequest::UserChangePassword { name, .. } => {
            info!(user_name = text(name), "changed a password of a user")
        }
        AuthRequest::UserGrantRole { user, role } => {
            info!(user_name = text(user), added_role_name = text(role), "granted a role to a user");
        }
        AuthRequest::UserRevokeRole { user, role } => {
            info!(
                user_name = text(user),
                revoked_role_name = text(role),
                "revoked a role from a user"
            );
        }
        AuthRequest::RoleAdd { name } => info!(role_name = text(name), "created a role"),
        AuthRequest::RoleDelete { name } => info!(role_name = text(name), "deleted a role"),
        // etcd calls the role a user here.
        AuthRequest::RoleGrantPermission { name, permission: Some(permission) } => info!(
            user_name = text(name),
            permission_name = upper_case(permission.kind),
            key = text(&permission.key),
            range_end = text(&permission.range_end),
            "granted/updated a permission to a user"
        ),
        AuthRequest::RoleRevokePermission { name, key, range_end } => {
            info!(
                role_name = text(name),
                key = text(key),
                range_end = text(range_end),
                "revoked a permission on range"
            );
        }
        _ => {}
    }
}

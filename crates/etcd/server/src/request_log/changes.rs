//! Describes what a command changes, for the audit log.

use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_wire::transcode::redact_url;
use keyspace::{
    AlarmAction, AuthRequest, Command, DeleteRangeRequest, KeyspaceResponse, MemberChange, Op,
    OpResult, PutRequest, TxnRequest, TxnResult,
};
use serde_json::Value;
use std::borrow::Cow;

/// Maximum number of bytes recorded of a key or a name.
const TEXT_BYTES_MAX: usize = 4096;
/// Maximum number of records for a transaction that changed nothing. Its client may be
/// unauthenticated.
const ATTEMPTS_MAX: usize = 256;

/// An operation and its object. It holds copies, because a slice of a request would keep its values
/// alive.
pub(crate) struct Change {
    pub(super) operation: &'static str,
    pub(super) fields: Vec<(Cow<'static, str>, Value)>,
}

/// The changes that a command requests. Empty for reads and for bookkeeping.
pub(crate) fn requested(command: &Command) -> Vec<Change> {
    let change = match command.inner() {
        Command::Put(request) => put(request),
        Command::DeleteRange(request) => delete(request),
        Command::Txn(txn) => {
            let mut changes = Vec::new();
            add_requested(txn, &mut changes);
            return changes;
        }
        Command::Compact(request) => {
            Change::new("compact").field("compact_revision", request.revision)
        }
        Command::LeaseGrant(request) => {
            Change::new("lease_grant").lease(request.id).field("ttl", request.ttl)
        }
        Command::LeaseRevoke { id } => Change::new("lease_revoke").lease(*id),
        Command::Alarm(request) if request.action != AlarmAction::Get => {
            let operation = if request.action == AlarmAction::Activate {
                "alarm_raise"
            } else {
                "alarm_disarm"
            };
            Change::new(operation).member(request.member).field("alarm", upper_case(request.alarm))
        }
        Command::Member(change) => member(change),
        Command::ClusterVersion(version) => Change::new("cluster_version").text("version", version),
        Command::Downgrade(state) => {
            Change::new(if state.enabled { "downgrade_enable" } else { "downgrade_cancel" })
                .text("version", &state.version)
        }
        Command::Auth(request) => return Vec::from_iter(auth(request)),
        Command::Alarm(_)
        | Command::Range(_)
        | Command::LeaseCheckpoint(_)
        | Command::MemberAttributes { .. }
        | Command::SkipRevisions { .. }
        | Command::AsUser(..)
        | Command::AsRelease(..)
        | Command::Unsupported(_) => return Vec::new(),
    };
    vec![change]
}

/// The changes that a successful command made, apart from deleting a lease's keys.
pub(crate) fn executed(command: &Command, response: &KeyspaceResponse) -> Vec<Change> {
    match (command.inner(), response) {
        (_, KeyspaceResponse::Deferred(deferred)) => executed(command, deferred.partial()),
        (Command::DeleteRange(request), KeyspaceResponse::DeleteRange(result)) => {
            vec![delete(request).field("deleted", result.deleted)]
        }
        (Command::Txn(txn), KeyspaceResponse::Txn(result)) => {
            let mut changes = Vec::new();
            add_executed(txn, result, &mut changes);
            changes
        }
        _ => requested(command),
    }
}

/// The keyspace's revision after a command that can change keys.
pub(crate) fn revision(response: &KeyspaceResponse) -> Option<i64> {
    match response {
        KeyspaceResponse::Deferred(deferred) => revision(deferred.partial()),
        KeyspaceResponse::Put(result) => Some(result.revision),
        KeyspaceResponse::DeleteRange(result) => Some(result.revision),
        KeyspaceResponse::Txn(result) => Some(result.revision),
        KeyspaceResponse::LeaseRevoke { revision } => Some(*revision),
        _ => None,
    }
}

/// etcd's name for a kind of alarm or permission.
pub(super) fn upper_case(kind: impl std::fmt::Debug) -> String {
    format!("{kind:?}").to_uppercase()
}

fn add_requested(txn: &TxnRequest, changes: &mut Vec<Change>) {
    // Without comparisons, the failure branch cannot run.
    let failure: &[Op] = if txn.compare.is_empty() { &[] } else { &txn.failure };
    for op in txn.success.iter().chain(failure) {
        match op {
            _ if changes.len() == ATTEMPTS_MAX => return,
            Op::Put(request) => changes.push(put(request)),
            Op::DeleteRange(request) => changes.push(delete(request)),
            Op::Txn(txn) => add_requested(txn, changes),
            Op::Range(_) | Op::Empty => {}
        }
    }
}

fn add_executed(txn: &TxnRequest, result: &TxnResult, changes: &mut Vec<Change>) {
    let branch = if result.succeeded { &txn.success } else { &txn.failure };
    for executed in branch.iter().zip(&result.responses) {
        match executed {
            (Op::Put(request), _) => changes.push(put(request)),
            (Op::DeleteRange(request), OpResult::DeleteRange(result)) => {
                changes.push(delete(request).field("deleted", result.deleted))
            }
            (Op::Txn(txn), OpResult::Txn(result)) => add_executed(txn, result, changes),
            _ => {}
        }
    }
}

fn put(request: &PutRequest) -> Change {
    Change::new("put").text("key", &request.key).lease(request.lease)
}

fn delete(request: &DeleteRangeRequest) -> Change {
    Change::new("delete").range(&request.key, &request.range_end)
}

fn member(change: &MemberChange) -> Change {
    let described = match change {
        MemberChange::Add(member) | MemberChange::AddLearner { member, .. } => {
            Change::new("member_add")
                .text("peer_urls", join_urls(&member.peer_urls))
                .field("learner", member.is_learner && !member.becomes_voter)
        }
        MemberChange::Update { peer_urls, .. } => {
            Change::new("member_update").text("peer_urls", join_urls(peer_urls))
        }
        MemberChange::Promote { .. } => Change::new("member_promote"),
        MemberChange::Remove { .. } => Change::new("member_remove"),
    };
    described.member(change.member())
}

fn auth(request: &AuthRequest) -> Option<Change> {
    let of_user = |operation, name| Change::new(operation).text("target_user", name);
    let of_role = |operation, name| Change::new(operation).text("role", name);
    Some(match request {
        AuthRequest::Enable => Change::new("auth_enable"),
        AuthRequest::Disable => Change::new("auth_disable"),
        AuthRequest::UserAdd { name, .. } => of_user("user_add", name),
        AuthRequest::UserDelete { name } => of_user("user_delete", name),
        AuthRequest::UserChangePassword { name, .. } => of_user("user_change_password", name),
        AuthRequest::UserGrantRole { user, role } => {
            of_user("user_grant_role", user).text("role", role)
        }
        AuthRequest::UserRevokeRole { user, role } => {
            of_user("user_revoke_role", user).text("role", role)
        }
        AuthRequest::RoleAdd { name } => of_role("role_add", name),
        AuthRequest::RoleDelete { name } => of_role("role_delete", name),
        AuthRequest::RoleGrantPermission { name, permission: None } => {
            of_role("role_grant_permission", name)
        }
        AuthRequest::RoleGrantPermission { name, permission: Some(permission) } => {
            of_role("role_grant_permission", name)
                .range(&permission.key, &permission.range_end)
                .field("permission", upper_case(permission.kind))
        }
        AuthRequest::RoleRevokePermission { name, key, range_end } => {
            of_role("role_revoke_permission", name).range(key, range_end)
        }
        // An authentication may take several entries, and is recorded when its call ends.
        AuthRequest::Authenticate { .. }
        | AuthRequest::Status
        | AuthRequest::UserGet { .. }
        | AuthRequest::UserList
        | AuthRequest::RoleGet { .. }
        | AuthRequest::RoleList => return None,
    })
}

fn join_urls(urls: &[String]) -> Vec<u8> {
    urls.iter().map(|url| redact_url(url.as_bytes())).collect::<Vec<_>>().join(&b',')
}

impl Change {
    pub(crate) fn new(operation: &'static str) -> Change {
        Change { operation, fields: Vec::new() }
    }

    /// Adds a field, unless it is `None`.
    pub(crate) fn field(
        mut self,
        name: impl Into<Cow<'static, str>>,
        value: impl Into<Value>,
    ) -> Change {
        self.fields.extend(Some((name.into(), value.into())).filter(|(_, value)| !value.is_null()));
        self
    }

    /// Adds a key or a name, unless it is empty. If it is not UTF-8, `NAME_base64` has the exact
    /// bytes. If it is truncated, `NAME_bytes` has the full length.
    pub(crate) fn text(mut self, name: &'static str, bytes: impl AsRef<[u8]>) -> Change {
        let bytes = bytes.as_ref();
        let shown = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
        self = match String::from_utf8_lossy(shown) {
            Cow::Borrowed("") => self,
            Cow::Borrowed(text) => self.field(name, text),
            Cow::Owned(lossy) => self
                .field(name, lossy)
                .field(format!("{name}_base64"), BASE64_STANDARD.encode(shown)),
        };
        if shown.len() < bytes.len() {
            self.field(format!("{name}_bytes"), bytes.len())
        } else {
            self
        }
    }

    pub(crate) fn lease(self, id: i64) -> Change {
        self.field("lease", (id != 0).then(|| format!("{id:016x}")))
    }

    pub(super) fn range(self, key: &[u8], range_end: &[u8]) -> Change {
        self.text("key", key).text("range_end", range_end)
    }

    pub(super) fn member(self, id: u64) -> Change {
        self.field("target_member", (id != 0).then(|| format!("{id:x}")))
    }
}

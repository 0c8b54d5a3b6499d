//! Prints logged etcd requests, without their outcome and without passwords or tokens.

use super::author_of;
use crate::changes::record::{Printer, Record};
use anyhow::Result;
use consensus::Entry;
use etcd_migrate::Writes;
use keyspace::{AlarmAction, AuthRequest, Command, MemberChange};

/// The fields that all records of a request share.
pub(super) fn header(entry: &Entry, command: &Command, point: u64) -> Record {
    let index = Some(entry.position.index);
    Record { point, index, author: author_of(command), ..Record::default() }
}

/// Prints the puts and deletes of a request. Those of a transaction may be in either branch.
pub(super) fn print_writes(
    command: &Command,
    header: &Record,
    printer: &mut Printer,
) -> Result<()> {
    let writes = Writes::of(command);
    let detail = (!writes.compares.is_empty()).then(|| "conditional".to_owned());
    let header = Record { detail, ..header.clone() };

    for put in writes.puts {
        printer.print(&Record {
            operation: "put",
            key: Some(put.key.clone()),
            session: put.lease,
            value: (!put.ignore_value).then(|| put.value.clone()),
            ..header.clone()
        })?;
    }
    for delete in writes.deletes {
        printer.print(&Record {
            operation: "delete",
            key: Some(delete.key.clone()),
            range_end: delete.range_end.clone(),
            ..header.clone()
        })?;
    }
    Ok(())
}

/// Prints a request that changes anything but keys.
pub(super) fn print_without_keys(
    command: &Command,
    header: &Record,
    printer: &mut Printer,
) -> Result<()> {
    let Some((operation, detail)) = describe(command.inner()) else { return Ok(()) };
    let session = match command.inner() {
        Command::LeaseGrant(grant) => grant.id,
        Command::LeaseRevoke { id } => *id,
        _ => 0,
    };
    let detail = Some(detail).filter(|detail| !detail.is_empty());
    printer.print(&Record { operation, detail, session, ..header.clone() })
}

fn describe(command: &Command) -> Option<(&'static str, String)> {
    Some(match command {
        Command::Compact(compact) => ("compact", format!("revision {}", compact.revision)),
        Command::LeaseGrant(grant) => {
            ("lease-grant", format!("{:x}, TTL {} s", grant.id, grant.ttl))
        }
        Command::LeaseRevoke { id } => ("lease-revoke", format!("{id:x}")),
        Command::Alarm(request) => {
            let operation = match request.action {
                AlarmAction::Get => return None,
                AlarmAction::Activate => "alarm-activate",
                AlarmAction::Deactivate => "alarm-disarm",
            };
            (operation, format!("{:?} of member {:x}", request.alarm, request.member))
        }
        Command::Member(change) => {
            let operation = match change {
                MemberChange::Add(_) | MemberChange::AddLearner { .. } => "member-add",
                MemberChange::Promote { .. } => "member-promote",
                MemberChange::Update { .. } => "member-update",
                MemberChange::Remove { .. } => "member-remove",
            };
            (operation, format!("{:x}", change.member()))
        }
        Command::MemberAttributes { id, name, .. } => ("member-start", format!("{id:x} {name}")),
        Command::ClusterVersion(version) => ("version", version.clone()),
        Command::Downgrade(state) => ("downgrade", state.target().unwrap_or("canceled").to_owned()),
        Command::SkipRevisions { to } => ("skip-revisions", format!("to {to}")),
        Command::Auth(request) => describe_auth(request)?,
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Range(_)
        | Command::LeaseCheckpoint(_)
        | Command::AsUser(..)
        | Command::AsRelease(..)
        | Command::Unsupported(_) => return None,
    })
}

/// Returns `None` for a request that changes no user, role or permission.
pub(super) fn describe_auth(request: &AuthRequest) -> Option<(&'static str, String)> {
    let (operation, names) = match request {
        AuthRequest::Enable => ("auth-enable", vec![]),
        AuthRequest::Disable => ("auth-disable", vec![]),
        AuthRequest::UserAdd { name, .. } => ("user-add", vec![name]),
        AuthRequest::UserDelete { name } => ("user-delete", vec![name]),
        AuthRequest::UserChangePassword { name, .. } => ("user-passwd", vec![name]),
        AuthRequest::UserGrantRole { user, role } => ("user-grant", vec![user, role]),
        AuthRequest::UserRevokeRole { user, role } => ("user-revoke", vec![user, role]),
        AuthRequest::RoleAdd { name } => ("role-add", vec![name]),
        AuthRequest::RoleDelete { name } => ("role-delete", vec![name]),
        AuthRequest::RoleGrantPermission { name, permission } => {
            ("role-grant", [name].into_iter().chain(permission.iter().map(|it| &it.key)).collect())
        }
        AuthRequest::RoleRevokePermission { name, key, .. } => ("role-revoke", vec![name, key]),
        AuthRequest::Status
        | AuthRequest::Authenticate { .. }
        | AuthRequest::UserGet { .. }
        | AuthRequest::UserList
        | AuthRequest::RoleGet { .. }
        | AuthRequest::RoleList => return None,
    };
    let names: Vec<_> = names.into_iter().map(|name| cli::text::printable(name)).collect();
    Some((operation, names.join(" ")))
}

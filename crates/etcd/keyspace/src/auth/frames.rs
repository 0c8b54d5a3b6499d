//! Snapshot encoding of users and roles. See [`crate::snapshot`] for the layout. A default store
//! produces no frames.

use super::{AuthStore, PasswordHash, Permission, PermissionKind, Role, User};
use crate::restore::Frame;
use crate::snapshot::{frame, kind, put_bytes};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::RestoreError;

/// Appends the frames of a store.
pub(crate) fn encode(store: &AuthStore, out: &mut Vec<u8>) {
    if *store == AuthStore::default() {
        return;
    }
    frame(kind::AUTH, out, |out| {
        out.push(encode_optional_bool(store.enabled));
        out.extend(store.revision.to_le_bytes());
    });
    for (name, role) in &store.roles {
        frame(kind::ROLE, out, |out| {
            put_bytes(name, out);
            for Permission { kind, key, range_end } in role.permissions() {
                out.extend(kind.number().to_le_bytes());
                put_bytes(key, out);
                put_bytes(range_end, out);
            }
        });
    }
    for (name, user) in &store.users {
        frame(kind::USER, out, |out| {
            put_bytes(name, out);
            out.push(encode_optional_bool(user.no_password));
            put_bytes(&user.password.0, out);
            user.roles.iter().for_each(|role| put_bytes(role, out));
        });
    }
}

/// Decodes an auth, role or user frame into `store`.
pub(crate) fn decode(store: &mut AuthStore, frame: &mut Frame) -> Result<(), RestoreError> {
    match frame.kind {
        kind::AUTH => {
            store.enabled = read_optional_bool(frame)?;
            store.revision = frame.u64()?;
        }
        kind::ROLE => {
            let name = name(frame)?;
            frame.check(
                store.roles.last_key_value().is_none_or(|(last, _)| *last < name),
                "roles sorted by name",
            )?;
            let mut permissions = Vec::new();
            while !frame.is_empty() {
                let kind = PermissionKind::from_number(frame.u32()?.cast_signed());
                permissions.push(Permission {
                    kind,
                    key: read_owned(frame)?,
                    range_end: read_owned(frame)?,
                });
            }
            store.roles.insert(name, Role::new(permissions));
        }
        kind::USER => {
            let name = name(frame)?;
            frame.check(
                store.users.last_key_value().is_none_or(|(last, _)| *last < name),
                "users sorted by name",
            )?;
            let no_password = read_optional_bool(frame)?;
            let password = PasswordHash(read_owned(frame)?);
            let mut roles = Vec::new();
            while !frame.is_empty() {
                roles.push(read_owned(frame)?);
            }
            frame.check(roles.is_sorted(), "a user's roles sorted by name")?;
            store.users.insert(name, User { password, roles, no_password });
        }
        _ => frame.check(false, "an auth, role or user frame")?,
    }
    Ok(())
}

fn name(frame: &mut Frame) -> Result<Bytes, RestoreError> {
    let name = read_owned(frame)?;
    frame.check(!name.is_empty(), "a non-empty name")?;
    Ok(name)
}

/// Copies the bytes, since a slice would keep the entire snapshot chunk alive.
fn read_owned(frame: &mut Frame) -> Result<Bytes, RestoreError> {
    Ok(Bytes::copy_from_slice(&frame.bytes()?))
}

fn encode_optional_bool(flag: Option<bool>) -> u8 {
    flag.map_or(0, |value| 1 + u8::from(value))
}

fn read_optional_bool(frame: &mut Frame) -> Result<Option<bool>, RestoreError> {
    let number = frame.u8()?;
    frame.check(number <= 2, "an optional boolean (0, 1 or 2)")?;
    Ok((number > 0).then_some(number == 2))
}

impl PermissionKind {
    /// The protobuf enum value.
    pub fn number(self) -> i32 {
        match self {
            PermissionKind::Read => 0,
            PermissionKind::Write => 1,
            PermissionKind::ReadWrite => 2,
            PermissionKind::Undefined(number) => number,
        }
    }

    /// Converts from the protobuf enum value.
    pub fn from_number(number: i32) -> PermissionKind {
        match number {
            0 => PermissionKind::Read,
            1 => PermissionKind::Write,
            2 => PermissionKind::ReadWrite,
            other => PermissionKind::Undefined(other),
        }
    }
}

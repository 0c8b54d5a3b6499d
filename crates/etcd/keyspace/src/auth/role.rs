//! A role: a list of permissions, and the keys that they cover.

use super::spans::KeySpans;
use alloc::vec::Vec;
use bytes::Bytes;

/// The kind of a permission.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PermissionKind {
    /// To read.
    #[default]
    Read,
    /// To write.
    Write,
    /// Both.
    ReadWrite,
    /// A number that the protocol does not define. It permits nothing.
    Undefined(i32),
}

impl PermissionKind {
    fn reads(self) -> bool {
        matches!(self, PermissionKind::Read | PermissionKind::ReadWrite)
    }

    fn writes(self) -> bool {
        matches!(self, PermissionKind::Write | PermissionKind::ReadWrite)
    }
}

/// A permission to read or write a key or a range.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Permission {
    /// What.
    pub kind: PermissionKind,
    /// The key, or the first of the range.
    pub key: Bytes,
    /// Where the range ends; see [`crate::KeyRange`].
    pub range_end: Bytes,
}

impl Permission {
    /// Whether there are keys for which it could be. Older members took others, too, which permit nothing.
    pub(super) fn is_valid(&self) -> bool {
        let Permission { key, range_end, .. } = self;
        !key.is_empty() && (range_end.is_empty() || range_end[..] == *b"\0" || key < range_end)
    }
}

/// A role.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Role {
    permissions: Vec<Permission>,
    /// What they come to.
    reads: KeySpans,
    writes: KeySpans,
}

impl Role {
    /// A role with these permissions, in this order.
    pub fn new(permissions: Vec<Permission>) -> Role {
        let spans = |permits: fn(PermissionKind) -> bool| {
            KeySpans::of(permissions.iter().filter(|permission| permits(permission.kind) && permission.is_valid()))
        };
        Role { reads: spans(PermissionKind::reads), writes: spans(PermissionKind::writes), permissions }
    }

    /// What it permits, by key.
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }

    /// The permissions to read, or to write, in their order.
    pub(super) fn permitting(&self, to_write: bool) -> impl Iterator<Item = &Permission> {
        let permits = if to_write { PermissionKind::writes } else { PermissionKind::reads };
        self.permissions.iter().filter(move |permission| permits(permission.kind))
    }

    /// The keys that a user with this role may read, or write.
    pub(super) fn spans(&self, to_write: bool) -> &KeySpans {
        if to_write { &self.writes } else { &self.reads }
    }

    /// Adds a permission. It takes the place of one for the same range only if that is the first of its key, as in etcd; otherwise both stay.
    pub(super) fn grant(&mut self, permission: Permission) {
        let mut permissions = core::mem::take(&mut self.permissions);
        let first = permissions.partition_point(|other| other.key < permission.key);
        match permissions.get_mut(first) {
            Some(same) if same.key == permission.key && same.range_end == permission.range_end => same.kind = permission.kind,
            _ => {
                let behind = permissions.partition_point(|other| other.key <= permission.key);
                permissions.insert(behind, permission);
            }
        }
        *self = Role::new(permissions);
    }

    /// Takes away what is permitted for just this range; false if nothing was.
    pub(super) fn revoke(&mut self, key: &[u8], range_end: &[u8]) -> bool {
        let mut permissions = core::mem::take(&mut self.permissions);
        let before = permissions.len();
        permissions.retain(|permission| permission.key != key || permission.range_end != range_end);
        let revoked = permissions.len() < before;
        *self = Role::new(permissions);
        revoked
    }
}

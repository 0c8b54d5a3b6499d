//! A role: a list of permissions, and the keys that they cover.

use super::spans::KeySpans;
use alloc::vec::Vec;
use bytes::Bytes;

/// The kind of a permission.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PermissionKind {
    /// Read access.
    #[default]
    Read,
    /// Write access.
    Write,
    /// Read and write access.
    ReadWrite,
    /// An unknown protobuf enum value. Grants no access.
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
    /// The granted access.
    pub kind: PermissionKind,
    /// The key, or the start of the range.
    pub key: Bytes,
    /// The end of the range; see [`crate::KeyRange`].
    pub range_end: Bytes,
}

impl Permission {
    /// Whether the permission covers any key. Older members also accepted invalid ones, which grant
    /// nothing.
    pub(super) fn is_valid(&self) -> bool {
        let Permission { key, range_end, .. } = self;
        !key.is_empty() && (range_end.is_empty() || range_end[..] == *b"\0" || key < range_end)
    }
}

/// A role.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Role {
    permissions: Vec<Permission>,
    /// The merged key spans derived from `permissions`.
    reads: KeySpans,
    writes: KeySpans,
}

impl Role {
    /// A role with these permissions, in this order.
    pub fn new(permissions: Vec<Permission>) -> Role {
        let spans = |permits: fn(PermissionKind) -> bool| {
            KeySpans::from_permissions(
                permissions
                    .iter()
                    .filter(|permission| permits(permission.kind) && permission.is_valid()),
            )
        };
        Role {
            reads: spans(PermissionKind::reads),
            writes: spans(PermissionKind::writes),
            permissions,
        }
    }

    /// The permissions, sorted by key.
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }

    /// The permissions that grant write access if `is_write`, otherwise read access, in order.
    pub(super) fn permissions_for(&self, is_write: bool) -> impl Iterator<Item = &Permission> {
        let permits = if is_write { PermissionKind::writes } else { PermissionKind::reads };
        self.permissions.iter().filter(move |permission| permits(permission.kind))
    }

    /// The writable keys if `is_write`, otherwise the readable keys.
    pub(super) fn spans(&self, is_write: bool) -> &KeySpans {
        if is_write { &self.writes } else { &self.reads }
    }

    /// Adds a permission. As in etcd, it replaces one with the same range only if that is the first
    /// with its start key. Otherwise both are kept.
    pub(super) fn grant(&mut self, permission: Permission) {
        let mut permissions = core::mem::take(&mut self.permissions);
        let first = permissions.partition_point(|other| other.key < permission.key);
        match permissions.get_mut(first) {
            Some(existing)
                if existing.key == permission.key && existing.range_end == permission.range_end =>
            {
                existing.kind = permission.kind
            }
            _ => {
                let index = permissions.partition_point(|other| other.key <= permission.key);
                permissions.insert(index, permission);
            }
        }
        *self = Role::new(permissions);
    }

    /// Removes the permissions for exactly this range. Returns false if there were none.
    pub(super) fn revoke(&mut self, key: &[u8], range_end: &[u8]) -> bool {
        let mut permissions = core::mem::take(&mut self.permissions);
        let before = permissions.len();
        permissions.retain(|permission| permission.key != key || permission.range_end != range_end);
        let revoked = permissions.len() < before;
        *self = Role::new(permissions);
        revoked
    }
}

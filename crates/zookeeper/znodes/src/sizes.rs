//! The size of transactions on the wire and in the log. It matters because every reader has a size limit.

use crate::{Acl, Change, Id, paths};
use bytes::Bytes;

/// Size of a length or count field.
const INT: usize = 4;
/// The 32-byte transaction header plus the tree digest.
pub(crate) const ENVELOPE: usize = 32 + 12;
/// The type and length that precede each operation of a multi.
pub(crate) const PART: usize = 8;

impl Change {
    /// A tight upper bound on the encoded size of the record.
    pub fn weight(&self) -> usize {
        match self {
            Change::CreateSession { .. } | Change::Error { .. } => INT,
            Change::CloseSession { paths } => INT + paths.iter().map(|path| paths::weight(path)).sum::<usize>(),
            // Counts ephemeral, parent_cversion and ttl, although no variant has all three.
            Change::Create { path, data, acl, .. } => paths::weight(path) + of_data(data.as_ref()) + of_list(acl) + 1 + INT + 8,
            Change::Delete { path } => paths::weight(path),
            Change::SetData { path, data, .. } => paths::weight(path) + of_data(data.as_ref()) + INT,
            Change::SetAcl { path, acl, .. } => paths::weight(path) + of_list(acl) + INT,
            Change::Check { path, .. } => paths::weight(path) + INT,
            Change::Multi(parts) => INT + parts.iter().map(|(_, change)| PART + change.weight()).sum::<usize>(),
        }
    }
}

fn of_data(data: Option<&Bytes>) -> usize {
    INT + data.map_or(0, Bytes::len)
}

fn of_list(acl: &[Acl]) -> usize {
    INT + acl.iter().map(|entry| of_entry(&entry.id)).sum::<usize>()
}

/// Encoded size of one ACL entry.
pub(crate) fn of_entry(id: &Id) -> usize {
    INT + 2 * INT + id.scheme.len() + id.id.len()
}

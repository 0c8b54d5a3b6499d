//! The size of transactions on the wire and in the log. It matters because every reader has a size
//! limit.

use crate::{Acl, Change, Id, paths};
use bytes::Bytes;

/// Size of a length or count field.
const INT_BYTES: usize = 4;
/// The 32-byte transaction header plus the tree digest.
pub(crate) const TXN_OVERHEAD_BYTES: usize = 32 + 12;
/// The type and length that precede each operation of a multi.
pub(crate) const MULTI_OP_OVERHEAD_BYTES: usize = 8;

impl Change {
    /// A tight upper bound on the encoded size of the record.
    pub fn encoded_size(&self) -> usize {
        match self {
            Change::CreateSession { .. } | Change::Error { .. } => INT_BYTES,
            Change::CloseSession { paths } => {
                INT_BYTES + paths.iter().map(|path| paths::encoded_size(path)).sum::<usize>()
            }
            // Counts ephemeral, parent_cversion and ttl, although no variant has all three.
            Change::Create { path, data, acl, .. } => {
                paths::encoded_size(path)
                    + data_size(data.as_ref())
                    + acl_size(acl)
                    + 1
                    + INT_BYTES
                    + 8
            }
            Change::Delete { path } => paths::encoded_size(path),
            Change::SetData { path, data, .. } => {
                paths::encoded_size(path) + data_size(data.as_ref()) + INT_BYTES
            }
            Change::SetAcl { path, acl, .. } => {
                paths::encoded_size(path) + acl_size(acl) + INT_BYTES
            }
            Change::Check { path, .. } => paths::encoded_size(path) + INT_BYTES,
            Change::Multi(parts) => {
                INT_BYTES
                    + parts
                        .iter()
                        .map(|(_, change)| MULTI_OP_OVERHEAD_BYTES + change.encoded_size())
                        .sum::<usize>()
            }
        }
    }
}

fn data_size(data: Option<&Bytes>) -> usize {
    INT_BYTES + data.map_or(0, Bytes::len)
}

pub(crate) fn acl_size(acl: &[Acl]) -> usize {
    INT_BYTES + acl.iter().map(|entry| acl_entry_size(&entry.id)).sum::<usize>()
}

/// Encoded size of one ACL entry.
pub(crate) fn acl_entry_size(id: &Id) -> usize {
    INT_BYTES + 2 * INT_BYTES + id.scheme.len() + id.id.len()
}

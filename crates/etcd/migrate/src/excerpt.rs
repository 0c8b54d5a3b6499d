//! Encodes a few keys as an etcd database file, for programs that read them with Go etcd's `mvcc`
//! package.

use crate::bolt::Writer;
use etcd_wire::backend::KEY_BUCKET;
use keyspace::{KeyChange, KeyValue, Revision, etcd_row};
use std::io::{self, Cursor};

/// An empty bucket that distinguishes an excerpt from a backup.
pub(crate) const MARKER_BUCKET: &str = "quorate-excerpt";

/// Returns a database file that contains only `keys`, without their history and leases.
pub fn encode(keys: &[KeyValue]) -> io::Result<Vec<u8>> {
    let mut keys = keys.to_vec();
    keys.sort_by_key(|kv| kv.mod_revision);
    let mut writer = Writer::new(Cursor::new(Vec::new()))?;
    writer.bucket(KEY_BUCKET.as_bytes())?;
    for (sub, kv) in (0..).zip(keys) {
        let mut row = Vec::new();
        let length = etcd_row(
            Revision::new(kv.mod_revision, sub),
            &KeyChange::Put(KeyValue { lease: 0, ..kv }),
            &mut row,
        );
        writer.put(&row[..length], &row[length..])?;
    }
    writer.bucket(b"meta")?;
    // Readers treat index 0 as corruption.
    writer.put(b"consistent_index", &1u64.to_be_bytes())?;
    writer.bucket(MARKER_BUCKET.as_bytes())?;
    Ok(writer.finish()?.into_inner())
}

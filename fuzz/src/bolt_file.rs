//! For any bbolt file, iteration must yield ordered keys and terminate, or report corruption.

use bytes::Bytes;
use etcd_migrate::bolt::{BoltFile, Bucket, Value};

/// Maximum depth of nested buckets to visit.
const DEPTH_MAX: usize = 3;

pub(crate) fn run(data: &[u8]) {
    if let Ok(file) = BoltFile::open(data) {
        walk(&file, &file.root(), DEPTH_MAX);
    }
}

fn walk(file: &BoltFile<&[u8]>, bucket: &Bucket, depth: usize) {
    let mut rows = file.rows(bucket);
    let mut last = Bytes::new();
    while let Ok(Some(row)) = rows.next() {
        assert!(last < row.key, "{row:?} comes after {last:?}");
        last = row.key;
        match row.value {
            Value::Bucket(bucket) if depth > 0 => walk(file, &bucket, depth - 1),
            _ => {}
        }
    }
}

//! The status and hash of a file.

use super::{Fields, Format, Printer};
use crate::error::Result;
use cli::units::size;
use etcd_migrate::database::DatabaseStatus;
use etcd_migrate::snapshot_status::SnapshotStatus;
use keyspace::HashKv;

impl Printer {
    /// Prints the status as etcdctl 3.5 does, the last version with this command.
    pub(crate) fn snapshot_status(&self, status: &SnapshotStatus) -> Result {
        match self.format {
            Format::Json => self.json(format!("{{{}}}", status_json(status, status.rows))),
            Format::Fields => self.print(status_fields(status, status.rows)),
            _ => self.rows(
                ["hash", "revision", "total keys", "total size"],
                [status_cells(status, status.rows)],
            ),
        }
    }

    /// Prints the status as etcdutl 3.6 does.
    pub(crate) fn file_status(
        &self,
        DatabaseStatus { snapshot, keys, storage_version }: &DatabaseStatus,
    ) -> Result {
        let keys = *keys as u64;
        let version = storage_version.map(|version| version.to_string()).unwrap_or_default();
        match self.format {
            Format::Json => {
                self.json(format!(r#"{{{},"version":"{version}"}}"#, status_json(snapshot, keys)))
            }
            Format::Fields => self.print(status_fields(snapshot, keys).plain("Version", version)),
            _ => {
                let [hash, revision, keys, size] = status_cells(snapshot, keys);
                self.rows(
                    ["hash", "revision", "total keys", "total size", "version"],
                    [[hash, revision, keys, size, version]],
                )
            }
        }
    }

    pub(crate) fn file_hash(
        &self,
        &HashKv { hash, hash_revision, compact_revision, .. }: &HashKv,
    ) -> Result {
        let names = ["Hash", "Hash revision", "Compact revision"];
        let values =
            [hash.into(), hash_revision, compact_revision].map(|number| number.to_string());
        match self.format {
            Format::Json => {
                self.json(format!(r#"{{"hash":{hash},"hashRevision":{hash_revision},"compactRevision":{compact_revision}}}"#))
            }
            Format::Fields => {
                self.print(Fields::default().each(names.iter().zip(values), |fields, (name, value)| fields.plain(name, value)))
            }
            _ => self.rows(names, [values]),
        }
    }
}

fn status_json(SnapshotStatus { hash, revision, bytes, .. }: &SnapshotStatus, keys: u64) -> String {
    format!(r#""hash":{hash},"revision":{revision},"totalKey":{keys},"totalSize":{bytes}"#)
}

fn status_fields(status: &SnapshotStatus, keys: u64) -> Fields {
    Fields::default()
        .plain("Hash", status.hash)
        .plain("Revision", status.revision)
        .plain("Keys", keys)
        .plain("Size", status.bytes)
}

fn status_cells(status: &SnapshotStatus, keys: u64) -> [String; 4] {
    [
        format!("{:x}", status.hash),
        status.revision.to_string(),
        keys.to_string(),
        size(status.bytes),
    ]
}

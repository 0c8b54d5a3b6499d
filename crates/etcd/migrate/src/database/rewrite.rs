//! Replaces a Go member's database with a dense copy. The copy is synced and then renamed, so a
//! crash leaves either file intact.

use super::{
    Buckets, Database, DatabaseError, META_BUCKET, Meta, STORAGE_VERSION, io_error, storage_version,
};
use crate::bolt::Writer;
use etcd_wire::version::Version;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, fchown};

/// The last version whose databases have no `storageVersion` row. That row is the only schema
/// change up to 3.7.
const UNVERSIONED: Version = Version::V3_5;

impl Database {
    /// Removes the free pages. Returns the file sizes before and after.
    pub fn defragment(self) -> Result<(u64, u64), DatabaseError> {
        let buckets = self.go_buckets()?;
        buckets.rewrite(&buckets.meta()?)
    }

    /// Sets the storage version, and returns whether it changed. `force` accepts versions whose
    /// schema is unknown.
    pub fn set_storage_version(self, target: Version, force: bool) -> Result<bool, DatabaseError> {
        let buckets = self.go_buckets()?;
        let mut meta = buckets.meta()?;
        let current =
            storage_version(&meta).or(meta.contains_key(&b"term"[..]).then_some(UNVERSIONED));
        let current = current.ok_or(DatabaseError::NoStorageVersion)?;
        if current == target {
            return Ok(false);
        }
        if !force
            && let Some(unknown) = [current, target]
                .into_iter()
                .find(|version| !matches!(version.release(), (3, 5..=7)))
        {
            return Err(DatabaseError::UnknownVersion(unknown));
        }
        meta.remove(STORAGE_VERSION);
        if target > UNVERSIONED {
            meta.insert(STORAGE_VERSION.into(), target.to_string().into());
        }
        buckets.rewrite(&meta).map(|_| true)
    }

    fn go_buckets(&self) -> Result<Buckets<'_>, DatabaseError> {
        if self.is_quorate() {
            Err(DatabaseError::QuorateFormat(self.path.clone()))
        } else {
            Buckets::open(&self.path)
        }
    }
}

impl Buckets<'_> {
    fn rewrite(&self, meta: &Meta) -> Result<(u64, u64), DatabaseError> {
        let failed = &io_error("rewrite", self.path);
        let path = fs::canonicalize(self.path).map_err(failed)?;
        let directory = path.parent().expect("a file has a parent");
        let original = fs::metadata(&path).map_err(failed)?;
        // Go etcd deletes leftover files with this prefix at startup.
        let copy =
            tempfile::Builder::new().prefix("db.tmp.").tempfile_in(directory).map_err(failed)?;
        let file = copy.as_file();
        // No member may start on the copy before the rename is durable.
        file.lock().map_err(failed)?;
        // The member must still be able to open the file if root runs this command.
        let chown = fchown(file, Some(original.uid()), Some(original.gid()));
        // An owner outside the file's group cannot keep that group, but may still rewrite the file.
        if file.metadata().map_err(failed)?.uid() != original.uid() {
            chown.map_err(failed)?;
        }
        // A volume with fixed modes refuses this, and does not need it.
        let _ = file.set_permissions(original.permissions());
        let mut writer = Writer::new(file).map_err(failed)?;
        for name in self.names()? {
            writer.bucket(&name).map_err(failed)?;
            if name == META_BUCKET {
                meta.iter().try_for_each(|(key, value)| writer.put(key, value)).map_err(failed)?;
            } else {
                self.scan(&name, |key, value| writer.put(&key, &value).map_err(failed))?;
            }
        }
        writer.finish().and_then(File::sync_all).map_err(failed)?;
        let file = copy.persist(&path).map_err(|error| failed(error.error))?;
        File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)?;
        Ok((original.len(), file.metadata().map_err(failed)?.len()))
    }
}

//! Creates, recovers and replaces the files of a locked data directory.

use super::{Metadata, SnapshotFile, SnapshotHeader, SnapshotWriter};
use crate::NodeError;
use consensus::{DirId, HardState, NodeId, Persist, Position, Ticket};
use runtime::space::SpaceMonitor;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use storage::{
    Disk, DiskError, DiskOperation, Identity, Lock, Log, LogOptions, disk_error, list_dir,
    replace_file,
};

const LOCK: &str = "lock";
const METADATA: &str = "raft-node";
const METADATA_TEMP: &str = "raft-node.tmp";
/// Exists until the WAL is created, which distinguishes an interrupted first start from lost
/// metadata.
const METADATA_INITIAL: &str = "raft-node.new";
pub(crate) const DATA_LOST: &str = "data-lost";
pub(crate) const DIVERGED: &str = "diverged";
pub(crate) const REMOVED: &str = "removed";
pub(crate) const SUPERSEDED: &str = "superseded";
const MARKER_TEMP: &str = "marker.tmp";
const SNAPSHOT: &str = "snapshot";
pub(super) const SAVED_SNAPSHOT: &str = "snapshot.new";
pub(crate) const RECEIVED_SNAPSHOT: &str = "snapshot.received";

pub(crate) struct Directory {
    pub(crate) disk: Disk,
    pub(crate) space: SpaceMonitor,
    snapshot: Mutex<Option<SnapshotFile>>,
    _lock: Lock,
}

impl Directory {
    pub(crate) fn is_initialized(path: &Path) -> bool {
        path.join(METADATA).try_exists().unwrap_or(true)
    }

    pub(crate) fn data_lost(path: &Path, id: u64) -> NodeError {
        NodeError::DataLost(path.join(marker_name(DATA_LOST, id)))
    }

    pub(crate) fn diverged(path: &Path, id: u64) -> NodeError {
        NodeError::Diverged(path.join(marker_name(DIVERGED, id)))
    }

    pub(crate) fn superseded(path: &Path, id: u64) -> NodeError {
        NodeError::Superseded(path.join(marker_name(SUPERSEDED, id)))
    }

    /// Locks the directory. Returns no metadata if the member is new.
    pub(crate) fn open(path: &Path, id: u64) -> Result<(Directory, Option<Metadata>), NodeError> {
        let space = SpaceMonitor::new(path, None);
        let disk = space.protect_data(Disk::test_override().unwrap_or(Disk::real)(path));
        disk.create_dir("")
            .map_err(disk_error(&disk, DiskOperation::Create, ""))
            .map_err(NodeError::disk)?;
        let lock = disk.lock(LOCK).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                NodeError::AlreadyRunning(format!("another process uses {}", path.display()))
            }
            _ => NodeError::disk(disk_error(&disk, DiskOperation::Open, LOCK)(error)),
        })?;
        let directory = Directory { disk, space, snapshot: Mutex::default(), _lock: lock };

        let names = list_dir(&directory.disk, "").map_err(NodeError::disk)?.unwrap_or_default();
        let exists = |name: &str| names.iter().any(|existing| existing == name);
        if exists(&marker_name(REMOVED, id)) {
            return Err(NodeError::Removed);
        }
        if exists(&marker_name(SUPERSEDED, id)) {
            return Err(Directory::superseded(path, id));
        }
        if exists(&marker_name(DIVERGED, id)) {
            return Err(Directory::diverged(path, id));
        }

        let metadata = exists(METADATA).then(|| directory.read_metadata()).transpose()?;
        if exists(&marker_name(DATA_LOST, id)) {
            let rejected = directory.read(&marker_name(DATA_LOST, id))?;
            if metadata
                .as_ref()
                .and_then(Metadata::dir_id)
                .is_none_or(|dir_id| dir_id.to_string().as_bytes() == rejected)
            {
                return Err(Directory::data_lost(path, id));
            }
        }
        let Some(metadata) = metadata else {
            let used = ["log", storage::LOG_SUMMARY, SNAPSHOT]
                .into_iter()
                .find(|name| exists(name) && !exists(METADATA_INITIAL));
            return match used {
                Some(name) => Err(NodeError::Corrupt(format!(
                    "{} contains {name}, but no file {METADATA}",
                    path.display()
                ))),
                None => Ok((directory, None)),
            };
        };

        if exists(SNAPSHOT) {
            *directory.lock_snapshot() =
                Some(SnapshotFile::open(&directory.disk, SNAPSHOT, metadata.cluster())?);
        }
        Ok((directory, Some(metadata)))
    }

    pub(crate) fn create_log(&self, metadata: &Metadata) -> Result<Log, DiskError> {
        self.begin_creation(metadata)?;
        self.finish_creation(metadata, Position::ZERO, HardState::default())
    }

    /// Creates a member in `term` whose snapshot has the data of `backup`.
    pub(crate) fn create_from_backup(
        &self,
        metadata: &Metadata,
        backup: &SnapshotFile,
        term: u64,
    ) -> Result<(), NodeError> {
        self.begin_creation(metadata).map_err(NodeError::disk)?;

        let base = backup.header.position();
        let header =
            SnapshotHeader { term: base.epoch, index: base.index, roster: metadata.roster.clone() };
        let mut writer = SnapshotWriter::create(&self.disk, SNAPSHOT, metadata.cluster(), header)?;
        let mut reader = backup.reader();
        loop {
            let chunk = reader.next_chunk().map_err(NodeError::backup)?;
            if chunk.is_empty() {
                break;
            }
            writer.append(&chunk)?;
        }
        writer.finish()?;

        let hard_state = HardState { epoch: term, committed: base.index, ..HardState::default() };
        self.finish_creation(metadata, base, hard_state)
            .and_then(Log::close)
            .map_err(NodeError::disk)
    }

    pub(crate) fn recover_log(&self, metadata: &Metadata) -> Result<Log, NodeError> {
        let mut log = Log::open(&self.disk, LogOptions::default(), identity(metadata))
            .map_err(NodeError::recovery)?;
        if self.snapshot_position().index < log.base().index {
            let path = self.disk.describe(SNAPSHOT);
            return Err(NodeError::Corrupt(format!(
                "{path} is missing or too old: the WAL starts after entry {}",
                log.base().index
            )));
        }
        self.finish_interrupted_work(&mut log, metadata).map_err(NodeError::disk)?;
        Ok(log)
    }

    pub(crate) fn store_metadata(&self, metadata: &Metadata) -> Result<(), DiskError> {
        replace_file(&self.disk, METADATA_TEMP, METADATA, metadata.encode().as_bytes())
    }

    /// Makes later starts of member `id` fail, even if no peer is reachable then.
    pub(crate) fn mark(&self, marker: &str, id: u64, dir_id: Option<DirId>) {
        let content = dir_id.map(|dir_id| dir_id.to_string()).unwrap_or_default();
        if let Err(error) =
            replace_file(&self.disk, MARKER_TEMP, &marker_name(marker, id), content.as_bytes())
        {
            tracing::error!(member = id, %error, "cannot mark the directory; do not start this member again");
        }
    }

    /// May wait for the disk.
    pub(crate) fn snapshot(&self) -> Option<SnapshotFile> {
        self.lock_snapshot().clone()
    }

    pub(crate) fn snapshot_position(&self) -> Position {
        self.lock_snapshot().as_ref().map_or(Position::ZERO, |file| file.header.position())
    }

    /// Makes the synced file `name` the current snapshot, unless a newer one was installed in the
    /// meantime.
    pub(super) fn publish(&self, name: &str, file: &SnapshotFile) -> Result<(), DiskError> {
        let mut current = self.lock_snapshot();
        if current.as_ref().is_some_and(|current| current.header.index >= file.header.index) {
            return self.remove(name);
        }
        self.rename(name, SNAPSHOT)?;

        // Closing the replaced file frees its blocks, which must not delay the WAL's thread.
        let _replaced = current.replace(file.renamed(self.disk.describe(SNAPSHOT)));
        drop(current);
        Ok(())
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), DiskError> {
        match self.disk.remove(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(disk_error(&self.disk, DiskOperation::Remove, name)),
        }
    }

    /// Also removes what an interrupted creation has left.
    fn begin_creation(&self, metadata: &Metadata) -> Result<(), DiskError> {
        replace_file(&self.disk, METADATA_TEMP, METADATA_INITIAL, metadata.encode().as_bytes())?;
        self.remove(SNAPSHOT)?;
        storage::remove_segments(&self.disk)
    }

    fn finish_creation(
        &self,
        metadata: &Metadata,
        base: Position,
        hard_state: HardState,
    ) -> Result<Log, DiskError> {
        let log =
            Log::create(&self.disk, LogOptions::default(), identity(metadata), base, hard_state)?;
        self.rename(METADATA_INITIAL, METADATA)?;
        Ok(log)
    }

    fn finish_interrupted_work(&self, log: &mut Log, metadata: &Metadata) -> Result<(), DiskError> {
        self.remove(SAVED_SNAPSHOT)?;
        self.remove(RECEIVED_SNAPSHOT)?;
        // The last process may have renamed a file without making that durable.
        self.sync()?;
        if !log.contains(self.snapshot_position()) {
            log.reset_to(self.snapshot_position())?;
        }

        if let Some(change) =
            metadata.roster.proven_commit(log.hard_state().committed, |change| log.contains(change))
        {
            let hard_state = HardState { committed: change.index, ..log.hard_state() };
            log.write(&[Persist {
                ticket: Ticket::default(),
                hard_state: Some(hard_state),
                append: None,
            }])?;
        }
        log.sync()
    }

    fn read_metadata(&self) -> Result<Metadata, NodeError> {
        Metadata::decode(&self.read(METADATA)?, &self.disk.describe(METADATA))
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, NodeError> {
        let bytes = self.disk.open(name).and_then(|file| {
            let mut bytes = vec![0; file.len()?.min(16 << 20) as usize];
            file.read_at(0, &mut bytes).map(|_| bytes)
        });
        bytes.map_err(disk_error(&self.disk, DiskOperation::Read, name)).map_err(NodeError::disk)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename(from, to).map_err(disk_error(&self.disk, DiskOperation::Rename, from))?;
        self.sync()
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.disk.sync_dir("").map_err(disk_error(&self.disk, DiskOperation::Sync, ""))
    }

    fn lock_snapshot(&self) -> MutexGuard<'_, Option<SnapshotFile>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn marker_name(marker: &str, id: u64) -> String {
    format!("{marker}.{id}")
}

fn identity(metadata: &Metadata) -> Identity {
    Identity::of(metadata.cluster(), NodeId(metadata.id))
}

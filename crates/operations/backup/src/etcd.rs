//! Replays an etcd archive into a temporary data file, and exports it in Go etcd's format.

use crate::Export;
use anyhow::{Error, Result, anyhow};
use archive::{Loader, Machine, ProductError, Restored, StateHash};
use bytes::Bytes;
use consensus::{Entry, HardState, StateMachine};
use etcd_storage::layout::Layout;
use etcd_storage::{CleaningGoal, DataFileOptions, OpenOutcome, flush_and_clean, open_keyspace};
use keyspace::{
    KeyValue, LOST_REVISIONS_MAX, Query, RangeCursor, RangeRequest, ValueStore,
    revision_after_restore,
};
use runtime::clock::wall;
use std::path::{Path, PathBuf};
use storage::{Disk, Identity, LogOptions};

/// Size of the buffered changes that triggers a flush.
const FLUSH_BYTES: usize = 16 << 20;
/// Approximate size of a chunk of a range.
const CHUNK_BYTES: usize = 4 << 20;
/// Amount of work per step of a compaction or a hash.
const STEP_BUDGET: usize = 10_000;

/// Keeps the data file in this directory, which it replaces.
pub(crate) struct EtcdLoader(pub(crate) PathBuf);

pub(crate) struct EtcdMachine(etcd_storage::Machine);

impl Loader for EtcdLoader {
    type Machine = EtcdMachine;

    fn load(
        &mut self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<EtcdMachine, ProductError> {
        let _ = std::fs::remove_dir_all(&self.0);
        let disk = Layout::current(&self.0).disk(Disk::real);
        let sizes = DataFileOptions::default();
        let OpenOutcome::Blank(blank) = open_keyspace(disk, LogOptions::default(), sizes)? else {
            return Err(format!("cannot empty {}", self.0.display()).into());
        };
        Ok(EtcdMachine(blank.restore_keyspace(
            Identity([0; 16]),
            HardState::default(),
            chunks,
            sizes,
        )?))
    }
}

/// The revision of the snapshot file. It is the restored one, unless an earlier restore has taken
/// the archive far beyond that. The file then skips those revisions itself, so that even a member
/// with a wrong clock continues above them.
fn snapshot_revision<M>(restored: &Restored<M>) -> i64 {
    let point = restored.moment.point.cast_signed();
    let highest = restored.highest_point.cast_signed();
    if highest - point > LOST_REVISIONS_MAX / 2 { highest + 1 } else { point }
}

/// Makes the state end at the revision of its snapshot file.
pub(crate) fn skip_later_timelines(mut restored: Restored<EtcdMachine>) -> Restored<EtcdMachine> {
    let revision = snapshot_revision(&restored);
    restored.machine.0.skip_revisions(revision);
    restored
}

/// The `--bump-revision` with which Go's etcdutl restores the snapshot file above every revision
/// that a client may have seen.
pub(crate) fn revision_bump<M>(restored: &Restored<M>) -> i64 {
    revision_after_restore(restored.highest_point.cast_signed() + 1, wall())
        - snapshot_revision(restored)
}

impl EtcdMachine {
    pub(crate) fn open_range(&self, request: RangeRequest) -> Result<RangeCursor> {
        let (_, mut cursors) = self.0.read_view().begin_chunked(&Query::Range(request), 0)?;
        Ok(cursors.pop().expect("one cursor per range"))
    }

    pub(crate) fn next_chunk(&self, cursor: &mut RangeCursor) -> Result<Vec<KeyValue>> {
        self.0.read_view().next_chunk(cursor, CHUNK_BYTES).map_err(|error| match error {
            keyspace::KeyspaceError::Unreadable => {
                anyhow!("cannot read the temporary data file; check the disk of TMPDIR")
            }
            error => error.into(),
        })
    }

    fn flush(&mut self) -> Result<()> {
        while self.0.sweep(STEP_BUDGET) {}
        flush_and_clean(&mut self.0, CleaningGoal::Sparse).map(drop).map_err(Error::msg)
    }
}

impl Machine for EtcdMachine {
    fn apply(&mut self, entry: &Entry) -> Result<(), ProductError> {
        match etcd_wire::codec::decode(entry)?.command {
            // The client got the same error.
            Some(command) => {
                self.0.set_response_awaited(false);
                drop(self.0.apply(entry.position, command, &mut Vec::new()));
            }
            None => self.0.skip(entry.position),
        }
        if self.0.values().waiting_bytes() >= FLUSH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn point(&self) -> u64 {
        self.0.revision().cast_unsigned()
    }

    fn hash_like(&mut self, recorded: &StateHash) -> Result<Option<u64>, ProductError> {
        if self.0.status().compacted != recorded.compacted {
            return Ok(None);
        }
        let mut state = self.0.begin_hash(0)?;
        let hash = self.0.read_view().hash_step(&mut state, usize::MAX)?;
        self.0.end_hash(state);
        Ok(hash.map(|hash| hash.hash.into()))
    }
}

impl Export for EtcdMachine {
    fn export(mut self, dir: &Path) -> Result<PathBuf> {
        self.flush()?;
        let path = dir.join("snapshot.db");
        etcd_migrate::export::write_snapshot_file(self.0.values().file(), &path)
            .map_err(Error::msg)?;
        Ok(path)
    }
}

//! The member's side of the continuous backup: its WAL, and snapshots of its data file.

use crate::disk::SnapshotTransfers;
use crate::shared::handle::ReplicaHandle;
use crate::shared::status::SharedStatus;
use archive::{BaseSnapshot, LogLookup, Product, Result, Source, StateHash};
use consensus::{Entry, Position};
use etcd_storage::SnapshotStream;
use replica::SpaceLevel;
use runtime::integrity::Integrity;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use storage::LogReader;
use tokio::runtime::Handle;

/// The file in which a member remembers its archive.
pub(crate) const STATE_FILE: &str = "member/backup";
const CHUNK_BYTES: usize = 256 << 10;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Above the time for a part on the slowest link that S3's timeout allows.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// A snapshot with the time of its last read, or why it was closed.
type OpenSnapshot = Mutex<std::result::Result<(SnapshotStream, Instant), &'static str>>;

pub(crate) struct BackupSource {
    pub(crate) log: LogReader,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    pub(crate) replica: ReplicaHandle,
    pub(crate) status: SharedStatus,
    pub(crate) runtime: Handle,
}

impl BackupSource {
    fn entry(&self, index: u64) -> Result<Option<Entry>> {
        Ok(self.log.read(index, index, 0).map_err(|error| error.to_string())?.pop())
    }
}

impl Source for BackupSource {
    fn product(&self) -> Product {
        Product::Etcd
    }

    fn find(&self, position: Position) -> Result<LogLookup> {
        let Some(mut entry) = self.entry(position.index)? else {
            return Ok(match position.index.cmp(&self.log.base_index()) {
                std::cmp::Ordering::Less => LogLookup::Compacted,
                std::cmp::Ordering::Equal => LogLookup::Start,
                std::cmp::Ordering::Greater => LogLookup::Absent,
            });
        };
        if entry.position != position {
            return Ok(LogLookup::Absent);
        }
        while entry.data.is_empty() {
            let Some(previous) = self.entry(entry.position.index - 1)? else { return Ok(LogLookup::Start) };
            entry = previous;
        }
        Ok(LogLookup::Found(entry))
    }

    fn read(&self, after: Position, last: Position, bytes: usize) -> Result<Vec<Entry>> {
        self.log.read(after.index + 1, last.index, bytes).map_err(|error| error.to_string())
    }

    fn snapshot(&self) -> Result<BaseSnapshot> {
        self.runtime.block_on(self.replica.flush());
        let stream = self.snapshots.file().stream().map_err(|error| error.to_string())?;
        let (position, point) = (stream.head().applied, stream.head().revision.cast_unsigned());
        let open = Arc::new(Mutex::new(Ok((stream, Instant::now()))));
        self.runtime.spawn(close_if_harmful(Arc::downgrade(&open), self.status.integrity().clone()));
        let chunks = std::iter::from_fn(move || match &mut *open.lock().unwrap_or_else(PoisonError::into_inner) {
            Ok((stream, read_at)) => {
                *read_at = Instant::now();
                stream.next_chunk(CHUNK_BYTES).map_err(|error| error.to_string()).transpose()
            }
            Err(reason) => Some(Err(format!("the snapshot was ended, because {reason}"))),
        });
        Ok(BaseSnapshot { position, point, chunks: Box::new(chunks) })
    }

    fn hash(&self) -> Option<StateHash> {
        let hash = self.runtime.block_on(self.replica.hash_kv(0))?.ok()?;
        Some(StateHash { point: hash.hash_revision.cast_unsigned(), compacted: hash.compact_revision, value: hash.hash.into() })
    }
}

/// While a snapshot is open, the data file cannot reuse its free pages. The uploading thread cannot close it if the archive hangs.
async fn close_if_harmful(snapshot: Weak<OpenSnapshot>, integrity: Integrity) {
    let limit = if integrity.status().has_reached(SpaceLevel::Scarce) { SpaceLevel::Low } else { SpaceLevel::Scarce };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(snapshot) = snapshot.upgrade() else { return };
        let Ok(mut open) = snapshot.try_lock() else { continue };
        if open.as_ref().is_ok_and(|(_, read_at)| read_at.elapsed() > IDLE_TIMEOUT) {
            *open = Err("the archive has stalled");
        } else if integrity.status().has_reached(limit) {
            *open = Err("this member's disk is nearly full");
        }
    }
}

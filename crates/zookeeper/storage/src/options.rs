//! Storage options.

use consensus::Position;
use storage::ZeroFill;

/// File layout and recovery settings. They may change between restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Increment by which a log file is sparsely extended (`preAllocSize`). Default: 64 MiB.
    pub preallocate_bytes: u64,
    /// The step in which a log file is filled with zeros while syncs are small. Default: 32 KiB.
    pub zero_fill_bytes: u64,
    /// Maximum unsynced bytes, unless a single entry is larger. A valid record further than this
    /// past an invalid one proves that the invalid one was durable.
    /// [`Log::allow_batch`](crate::Log::allow_batch) raises it. Default: 1 MiB.
    pub batch_bytes: usize,
    /// Maximum size of the recent entries that recovery returns. Default: 16 MiB.
    pub tail_bytes: usize,
    /// Number of snapshots to retain, with the logs that they need (`autopurge.snapRetainCount`).
    /// `None` retains all. Default: 3.
    pub snapshot_retain_count: Option<usize>,
    /// Whether an empty directory is trusted as a new server's (`zookeeper.db.autocreate`). If not,
    /// an ensemble member requires an `initialize` file. Default: true.
    pub autocreate: bool,
    /// Whether a log without a snapshot is trusted as the complete history
    /// (`zookeeper.snapshot.trust.empty`). Default: false.
    pub trust_empty_snapshot: bool,
    /// Whether the server runs in standalone mode. Default: false.
    pub standalone: bool,
    /// The old log files that recovery reads and a purge keeps for a continuous backup. Default:
    /// none.
    pub backup: Option<BackupNeed>,
}

/// The part of the log that a continuous backup still needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupNeed {
    /// The first transaction to keep.
    pub from: Position,
    /// Maximum size of the log files that are kept only for the backup.
    pub bytes_max: u64,
}

impl BackupNeed {
    /// Keeps up to 1 GiB.
    pub fn new(from: Position) -> BackupNeed {
        BackupNeed { from, bytes_max: 1 << 30 }
    }
}

impl Default for Options {
    fn default() -> Options {
        Options {
            preallocate_bytes: 64 << 20,
            zero_fill_bytes: ZeroFill::DEFAULT_STEP_BYTES,
            batch_bytes: 1 << 20,
            tail_bytes: 16 << 20,
            snapshot_retain_count: Some(3),
            autocreate: true,
            trust_empty_snapshot: false,
            standalone: false,
            backup: None,
        }
    }
}

//! Storage options.

/// Settings for the file layout and for what may be trusted. They may differ at each start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// A log file grows by so many bytes at a time (`preAllocSize`). They read as zeros. 64 MiB.
    pub preallocate_bytes: u64,
    /// Zeros are really written so many bytes ahead, so that most syncs have no metadata to write. 512 KiB.
    pub step_bytes: u64,
    /// More than this is never left unsynced, but for a single entry: what lies further behind a broken record than this tells
    /// that the record was durable. 1 MiB.
    pub batch_bytes: usize,
    /// At most so many bytes of the newest entries are handed over at the start. 16 MiB.
    pub tail_bytes: usize,
    /// How many snapshots are kept, with the logs that they need (`autopurge.snapRetainCount`). `None`: all. 3.
    pub snapshots_kept: Option<usize>,
    /// An empty folder may be a new server's (`zookeeper.db.autocreate`). Otherwise a file `initialize` has to say so, unless this server stands
    /// alone. On.
    pub autocreate: bool,
    /// A log without any snapshot is taken for a server's whole history (`zookeeper.snapshot.trust.empty`). Off.
    pub trust_empty_snapshot: bool,
    /// This server stands alone. Off.
    pub alone: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            preallocate_bytes: 64 << 20,
            step_bytes: 512 << 10,
            batch_bytes: 1 << 20,
            tail_bytes: 16 << 20,
            snapshots_kept: Some(3),
            autocreate: true,
            trust_empty_snapshot: false,
            alone: false,
        }
    }
}

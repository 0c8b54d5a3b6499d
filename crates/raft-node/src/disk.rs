//! The data directory.
//!
//! ```text
//!   raft-node          the format version, the member's identity and its peers' addresses
//!   log/               the WAL, with its summary file beside it
//!   snapshot           the latest snapshot, replaced atomically
//!   journal            events for `quorate why`
//!   quorate.reserve/   space that is held back for a full disk
//!   data-lost.ID       rejects a start without data, or with the directory id in this file
//!   removed.ID         rejects every start
//!   superseded.ID      rejects every start, after a recovery without this member or a move of it
//!   lock               locked while the member runs
//! ```

mod backup;
mod directory;
mod metadata;
mod snapshot;
mod threads;

pub(crate) use backup::{open_backup, write_backup};
pub(crate) use directory::{
    DATA_LOST, DIVERGED, Directory, RECEIVED_SNAPSHOT, REMOVED, SUPERSEDED,
};
pub(crate) use metadata::{Metadata, PeerRejection};
pub(crate) use snapshot::{CHUNK_BYTES_MAX, SnapshotFile, SnapshotHeader, SnapshotWriter};
pub(crate) use threads::{
    CapturedSnapshot, DiskQueues, LogCommand, ReceivedSnapshot, SERIALIZER_EXIT_TIMEOUT,
};

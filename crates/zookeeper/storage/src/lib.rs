//! Reads and writes ZooKeeper's file formats, so a data directory can move from a Java server to
//! Quorate and back.
//!
//! ```text
//!   dataDir/
//!     myid                          the server id
//!     initialize                    created by the operator to allow an empty start (needed only if autocreate is off)
//!     quorate.accept-loss           created by the operator to go on although synced data is missing
//!     quorate.lock                  held by the process that has the directory open
//!     quorate.journal, ….old        recent events
//!     quorate.backup                keeps a purge from deleting logs that await the backup
//!     quorate.reserve/              space that is held back for a full disk
//!     repairs                       the history of repairs
//!     quorate.set-aside.<hex zxid>/ local data that a leader's history replaced
//!     quorate.alone                 the epoch that this server uses exclusively in standalone mode
//!     quorate.salvaged              restricts the output of a salvage to standalone mode
//!     version-2/
//!       snapshot.<hex zxid>         the tree as of that transaction, or slightly later (fuzzy)
//!       acceptedEpoch               the highest epoch that this server has accepted
//!       currentEpoch                the epoch of the last leader that it synchronized with
//!       currentEpoch.tmp            the pending currentEpoch, whose entries may already be in the log
//!       quorate.servers, ….copy     the current and previous memberships
//!       quorate.identity            the ensemble that the data belongs to
//!       quorate.origin              reveals that the data was copied or restored
//!       quorate.peers               what each server is known to have stored
//!   dataLogDir/version-2/           (defaults to dataDir/version-2)
//!       log.<hex zxid>              transactions starting at that zxid
//!       quorate.synced              the summary: evidence of what was durable
//! ```
//!
//! A separate dataLogDir has its own `quorate.lock`, `quorate.reserve` and `quorate.set-aside.*`.
//!
//! Like Java, this crate tolerates an error transaction that repeats the previous zxid, a zxid
//! counter that overflowed into the epoch, and corrupt log files older than the latest snapshot.
//!
//! [`open`] recovers these files and returns [`OpenedStoreParts`] for the caller to distribute: the
//! [`Log`] to the writer thread, [`LogReader`]s to code that fetches old entries, and [`Snapshots`]
//! to code that takes, sends and receives snapshots. Transactions are opaque to this crate, except
//! for their zxid.
//!
//! # Invariants
//!
//! - After [`Log::sync`] returns, earlier writes survive a power failure. Corruption is reported,
//!   within the limits of the format (see [`Log`]).
//! - The log is synced before `currentEpoch` is renamed into place, so an epoch's history is
//!   durable before the epoch becomes current.
//! - A leader's snapshot is installed together with the entries that follow it ([`merge`],
//!   [`Log::install`]), in this order: write, sync, log truncation, rename, directory sync, removal
//!   of old log files. A crash leaves the old state or the new one, and never loses acknowledged
//!   data.
//! - The log must cover the range from the newest valid snapshot to the newest snapshot, or
//!   [`open`] fails. [`open_and_repair`] then waits for a leader's history.
//!
//! # Corruption at startup
//!
//! - A snapshot is skipped if an older one and the log reach the same zxid.
//! - Transactions that a snapshot covers are not needed. In an ensemble, the log up to them is
//!   removed.
//! - Any other snapshot or transaction, or `currentEpoch`, needs a repair from the leader.
//! - `quorate.servers` is restored from its copy. A missing file forces a membership change.
//! - `quorate.synced` is rewritten, and corrupt lines of the journal are skipped.
//! - A corrupt `acceptedEpoch` stops the server, which could otherwise break a promise to a leader.
//!
//! Transactions and snapshots have ZooKeeper's Adler-32 checksums. `myid` has none.

mod damage;
mod directory;
mod epochs;
mod error;
mod identity;
mod install;
mod log;
mod membership;
mod observe;
mod options;
mod origin;
mod permissions;
mod snapshot;
mod standalone;
mod startup;
mod store;
mod summary;
mod survey;

pub use damage::read_damage;
pub use directory::{ACCEPT_LOSS, SALVAGED};
pub use error::{LogError, OpenError, Warning};
pub use identity::{read_identity, write_identity};
pub use install::{MergeError, merge};
pub use log::{CorruptRange, Log, LogReader, LogSurvey, ScrubTarget, SetAsideData, purge_unlocked};
pub use membership::{read_servers, servers_file, write_servers};
pub use observe::{Files, NamedFile};
pub use options::{BackupNeed, Options};
pub use origin::{is_restored, mark_current, mark_restored, mark_restored_above};
pub use permissions::restrict_permissions;
pub use snapshot::{
    CorruptSnapshot, PublishedSnapshot, ReceiveProgress, SnapshotBackupReader, SnapshotError,
    SnapshotReader, SnapshotReceiver, SnapshotWriter, Snapshots, SyncedTemporarySnapshot,
    UploadedSnapshot, write_snapshot,
};
pub use startup::RepairPolicy;
pub use store::{
    Lock, OpenedStoreParts, Recovered, journal_add, journal_tail, lock_if_used, my_id, open,
    open_and_repair, reject_foreign,
};
pub use summary::was_used_by_another_implementation;
pub use survey::{Survey, write_salvaged};

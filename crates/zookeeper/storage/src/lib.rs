//! Reads and writes ZooKeeper's own files, so a folder can move from a Java server to Quorate and back.
//!
//! ```text
//!   dataDir/
//!     myid                          this server's number
//!     initialize                    an operator says that this server may begin empty (only asked for if autocreate is off)
//!     quorate.lock                  held by the process that has the folder open
//!     quorate.journal, ….old        the server's last decisions, in plain text
//!     quorate.set-aside.<hex zxid>/ what a leader's history took the place of
//!     quorate.alone                 the epoch in which nobody but this server has written, while it stands alone
//!     version-2/
//!       snapshot.<hex zxid>         the tree after that transaction, or a little later (fuzzy)
//!       acceptedEpoch               the highest epoch that this server agreed to take part in
//!       currentEpoch                the epoch whose leader shaped its history
//!       currentEpoch.tmp            what currentEpoch is about to be, if entries of that epoch are here already
//!       quorate.servers             by which lists of servers this one goes, and went before
//!   dataLogDir/version-2/           (dataDir/version-2 unless configured)
//!       log.<hex zxid>              transactions from that one on
//! ```
//!
//! [`open`] reads all of that and gives back an [`OpenedStoreParts`], whose parts the caller distributes: its [`Log`] goes to the thread
//! that writes, its [`LogReader`]s to the code that fetches old entries, its [`Snapshots`] to the code that takes, sends and receives snapshots. The
//! bytes of a transaction are opaque here but for its zxid.
//!
//! The rules that hold it together:
//!
//! - what [`Log::sync`] returned for is found again after any power failure, or the damage is named, as far as the format can tell
//!   (see [`Log`]);
//! - entries are durable before the epoch that they complete: the log is synced before `currentEpoch` is renamed into place;
//! - a peer's snapshot comes into force together with the entries that followed it, in one order ([`merge`], [`Log::install`]):
//!   the file, its sync, the log cut after it, rename, folder sync, old log files removed. A crash on the way leaves the old state
//!   or the new one, never less than was acknowledged;
//! - a log that does not reach from the newest whole snapshot to the newest of all is refused.

mod directory;
mod epochs;
mod error;
mod install;
mod log;
mod membership;
mod options;
mod snapshot;
mod standalone;
mod store;

pub use error::{LogError, OpenError, Warning};
pub use install::{MergeError, merge};
pub use log::{Log, LogReader, SetAsideData};
pub use membership::{keep_servers, read_servers, servers_file};
pub use options::Options;
pub use snapshot::{
    PublishedSnapshot, ReceiveProgress, SnapshotBackupReader, SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotWriter,
    Snapshots, SyncedTemporarySnapshot, UploadedSnapshot,
};
pub use store::{Lock, OpenedStoreParts, Recovered, journal_add, journal_tail, my_id, open, refuse_foreign};

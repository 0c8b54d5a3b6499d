//! Continuous backup for both products: base snapshots and the committed log after them, in a directory or an S3 bucket.
//!
//! | module | responsibility |
//! |---|---|
//! | `upload` | [`Backup`]: a member's threads, which take turns with those of the other members |
//! | `replay` | [`restore`] and [`verify`] |
//! | `catalog` | [`Catalog`]: what a listing of the archive can restore, and what retention may delete |
//! | `name`, `format` | the objects' names and contents |
//! | `store` | [`Location`]: the directory or the bucket |
//!
//! # Invariants
//!
//! - An object is written once, appears atomically, and has a checksum that covers its name.
//! - Each segment names its parent, so a replay follows one history although several members may write.
//! - A base snapshot counts only when a segment refers to it, which is written after the snapshot's last part.
//! - A member appends only if its own log has the archive's last entry. If its log starts later, it records a gap, but only in an
//!   archive that it has once found to match its log.

#![forbid(unsafe_code)]

mod catalog;
mod format;
mod name;
mod replay;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod upload;

pub use catalog::{Catalog, Range};
pub use format::StateHash;
pub use name::{Moment, Product};
pub use replay::{Loader, Machine, Restored, Target, VerifiedRange, restore, verify};
pub use settings::{BackupSettings, parse_duration};
pub use store::{Location, Store};
pub use upload::{Backup, BackupGuard, BaseSnapshot, LogLookup, MemberDirs, Recorder, Source};

/// Errors are only displayed. They contain no credentials.
pub type Result<T> = std::result::Result<T, String>;

//! The disk abstraction, the write-ahead log (WAL) and I/O pacing.
//!
//! - [`Disk`] is a directory on any [`FileSystem`]. All persistent state goes through it.
//! - [`Log`] is the WAL. One thread writes it, in the order that a [`LogSchedule`] decides; a
//!   [`LogReader`] reads it from any thread.
//! - [`repair`] records repairs and sets corrupt files aside. [`scrub`] finds them while a member
//!   runs.
//! - [`origin`] distinguishes a data directory from its copies.
//! - [`permissions`] keeps new files and directories private.
//! - [`Reserve`] holds back space for the case that the disk fills up.
//! - [`ZeroFill`] decides when a log is filled with zeros ahead of its records.
//! - [`whole_file`] reads configuration and key files, up to a limit.
//! - [`paced`] makes a long read yield the CPU.
//!
//! This crate starts no threads, so the simulator runs the same code on a simulated disk.
//!
//! # Invariants
//!
//! - After [`Log::sync`] returns, all earlier writes survive a power failure. Corruption is
//!   reported as a [`RecoveryError`].
//! - The WAL is compacted only up to a position that is durable elsewhere: [`Log::compact`]
//!   requires a [`DurablePosition`].
//! - A snapshot is durable before the entries that it replaces are discarded
//!   ([`Log::install_snapshot`]).

mod disk;
mod error;
mod escape;
mod identity;
mod lazy_file;
pub mod origin;
mod pacing;
pub mod permissions;
pub mod repair;
pub mod scrub;
mod size;
mod torn;
mod wal;
pub mod whole_file;
mod zero_fill;

pub use disk::{
    AvailableSpace, Disk, DiskFile, File, FileLock, FileSystem, Lock, ReadBuffer, Reserve,
    copy_unsynced, disk_error, is_unreadable, list_dir, replace_file, rewrite_range,
    without_reserve, write_zeros,
};
pub use error::{DiskError, DiskOperation};
pub use escape::{escape_controls, needs_escape};
pub use identity::Identity;
pub use lazy_file::LazyFile;
pub use pacing::{pace, paced};
pub use size::format_size;
pub use torn::has_unwritten_sector;
pub use wal::{
    DurablePosition, LOG_SUMMARY, Log, LogOptions, LogReader, LogRepair, LogSchedule, LogScrub,
    LogStep, LogSurvey, RecoveredLogMetadata, RecoveryError, remove_segments,
};
pub use zero_fill::ZeroFill;

#[cfg(test)]
#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../tests/support/skip.rs"]
mod skip;

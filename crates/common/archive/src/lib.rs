//! Continuous backup for both products: base snapshots and the committed log after them, in a
//! directory or an S3 bucket. This crate performs the I/O for the decisions of `archivist`.
//!
//! | module | responsibility |
//! |---|---|
//! | `upload` | [`Backup`]: a member's threads |
//! | `contents` | [`Contents`]: reads the manifest and the listing; [`edit_manifest`] |
//! | `replay`, `prefetch` | [`restore`] and [`verify`] |
//! | `owner` | [`find_owner`], before a member starts without data |
//! | `prune` | [`prune()`] |
//! | `format` | the objects' bytes |
//! | `store` | [`Location`]: the directory or the bucket |

#![forbid(unsafe_code)]

mod contents;
mod format;
mod owner;
mod prefetch;
mod prune;
mod replay;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod upload;

pub use archivist::{Catalog, LogLookup, Manifest, Moment, Origin, Product, Range, StateHash};
pub use contents::{Contents, ManifestError, edit_manifest, offer, read_manifest};
pub use format::Damage;
pub use owner::{Owner, find_owner};
pub use prune::{PruneError, probe, prune, read_retention};
pub use replay::{
    Loader, Machine, RestoreError, Restored, Target, VerifiedRange, restore, verify, walk,
};
pub use settings::{BackupSettings, SettingsError, format_duration, parse_duration};
pub use store::{Location, LocationError, Store, StoreError, Version};
pub use upload::{
    Backup, BackupGuard, BaseSnapshot, MemberDirs, Recorder, Source, needed_from_file,
};

/// An error of a product's [`Source`], [`Loader`] or [`Machine`]. Its message must be complete: its
/// sources are not shown.
pub type ProductError = Box<dyn std::error::Error + Send + Sync>;

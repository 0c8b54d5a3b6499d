//! Errors of a restore.

use super::report::InputDirSummary;
use crate::ReplayError;
use crate::backend::GoFileError;
use crate::initial_cluster::NotInCluster;
use crate::salvage_hint;
use consensus::DirIdMismatch;
use etcd_storage::{DataError, OpenError, ReceiveError};
use std::path::PathBuf;
use storage::DiskError;

/// An error from a restore.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Member(#[from] NotInCluster),
    /// A copied data directory cannot be opened.
    #[error("{}{}{}", .0, advice(.0), salvage_hint::for_open(.0))]
    Copy(OpenError),
    #[error(transparent)]
    Snapshot(#[from] GoFileError),
    /// The snapshot contains an inconsistent key history.
    #[error("snapshot {} is inconsistent: expected {expected}", .path.display())]
    InconsistentSnapshot { path: PathBuf, expected: String },
    /// A copy of a data file cannot be used.
    #[error("cannot restore from {}: {}. Copy it again while the member is stopped, or use `snapshot \
         save`", .0.display(), .1)]
    DataFile(PathBuf, Box<OpenError>),
    /// A snapshot file was given together with other inputs.
    #[error("{} is a file; specify either a single snapshot file or only directories of stopped \
         members", .0.display())]
    MixedInputs(PathBuf),
    #[error("{} contains no Quorate member data; specify the member's --data-dir", .0.display())]
    NoMember(PathBuf),
    #[error("{} belongs to cluster {:x}, but {} belongs to cluster {:x}; use copies from a single \
         cluster", .0.path.display(), .0.identity.cluster(), .1.path.display(), .1.identity.cluster())]
    ClusterMismatch(Box<InputDirSummary>, Box<InputDirSummary>),
    /// The copies have the same cluster ID but diverged histories.
    #[error("{} and {} have diverged histories, because the cluster was re-bootstrapped after data \
         loss: the data directory ID of member {} is {} in the first and {} in the second; use \
         copies from a single history", .0.display(), .1.display(), .2.member, .2.here, .2.there)]
    DivergedHistories(PathBuf, PathBuf, DirIdMismatch),
    #[error("cannot replay the WAL of {}: {source}", .copy.display())]
    Replay { copy: PathBuf, r#source: ReplayError },
    #[error("{} already exists and is not empty; set --data-dir to a new directory", .0.display())]
    Exists(PathBuf),
    #[error("another `quorate restore` is running in {}; use a separate --data-dir for each member", .0.display())]
    Busy(PathBuf),
    #[error("cannot bump the revision by {0}: the result is out of range")]
    RevisionOverflow(i64),
    /// Reading the copy or writing the new data directory failed.
    #[error("{}{}", .0, salvage_hint::for_data(.0))]
    Data(DataError),
    /// The copy's state is inconsistent.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("could not {action} {}: {source}", .path.display())]
    Io { action: &'static str, path: PathBuf, r#source: std::io::Error },
}

impl From<DataError> for RestoreError {
    fn from(error: DataError) -> RestoreError {
        RestoreError::Data(error)
    }
}

/// Returns a hint to append to the error for a copy that cannot be opened.
fn advice(error: &OpenError) -> &'static str {
    match error {
        OpenError::InUse { .. } => "; stop the member before copying its data directory",
        OpenError::Foreign { .. } => "; specify data directories of Quorate members",
        OpenError::WalCopyMissing { .. } => {
            ". Also specify the WAL directory that was copied at the same time, or pass \
             --without-logs if it is lost"
        }
        OpenError::Disk(_) | OpenError::MissingMarker { .. } | OpenError::Version { .. } => "",
        _ => {
            ". Check that the member was stopped during the copy. A corrupt copy can be omitted if \
             copies from a majority of the members remain"
        }
    }
}

impl From<DiskError> for RestoreError {
    fn from(error: DiskError) -> RestoreError {
        RestoreError::Data(error.into())
    }
}

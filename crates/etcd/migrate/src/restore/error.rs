//! Errors of a restore.

use super::report::InputFolderSummary;
use crate::backend::GoFileError;
use crate::initial_cluster::NotInCluster;
use consensus::{BirthMismatch, Position};
use etcd_storage::{DataError, OpenError, ReceiveError};
use std::path::PathBuf;
use storage::Fault;

/// An error from a restore.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The new member is not among those of the new cluster.
    #[error(transparent)]
    Member(#[from] NotInCluster),
    /// A copy cannot be used.
    #[error("{}{}", .0, advice(.0))]
    Copy(OpenError),
    /// A snapshot file cannot be used.
    #[error(transparent)]
    Snapshot(#[from] GoFileError),
    /// A snapshot file that holds a history which cannot have happened.
    #[error("{} cannot be what a cluster held: expected {expected}", .path.display())]
    Senseless {
        /// The file.
        path: PathBuf,
        /// What was not there.
        expected: String,
    },
    /// A copy of a data file cannot be used.
    #[error("cannot restore from {}: {}. Copy it again while the member is stopped, or use `snapshot save`", .0.display(), .1)]
    DataFile(PathBuf, Box<OpenError>),
    /// A snapshot among others.
    #[error("{} is a file: a snapshot is given alone, and of stopped members their folders are", .0.display())]
    Mixed(PathBuf),
    /// A copy that is none.
    #[error("{} holds no member of Quorate; give the folder that was its --data-dir", .0.display())]
    Nobody(PathBuf),
    /// Copies of several clusters.
    #[error("{} is of cluster {:x}, but {} is of cluster {:x}; give copies of one cluster", .0.copy.display(), .0.identity.cluster(), .1.copy.display(), .1.identity.cluster())]
    Clusters(Box<InputFolderSummary>, Box<InputFolderSummary>),
    /// Copies of two histories of one cluster.
    #[error("{} and {} are of two histories of one cluster, which was founded anew after disks were lost: the disk of member {} is {} as the first knows it, and {} as the second does; give copies of one history", .0.display(), .1.display(), .2.member, .2.here, .2.there)]
    Histories(PathBuf, PathBuf, BirthMismatch),
    /// An entry of the log is not understood.
    #[error("the log of {} cannot be applied: entry {position}: {why}", .copy.display())]
    Entry {
        /// The copy.
        copy: PathBuf,
        /// Which entry.
        position: Position,
        /// What is wrong with it.
        why: String,
    },
    /// Something is in the way of the new folder.
    #[error("{} is there already, and not empty; give a folder that does not exist yet as --data-dir", .0.display())]
    Exists(PathBuf),
    /// Another restore fills the new folder.
    #[error("another `quorate restore` is at work in {}; give each member a --data-dir of its own", .0.display())]
    Busy(PathBuf),
    /// The revisions cannot be raised by so much.
    #[error("the revision cannot be raised by {0}: there are no revisions that far")]
    Revisions(i64),
    /// The new folder cannot be written, or the copy cannot be read.
    #[error(transparent)]
    Data(#[from] DataError),
    /// What the copy holds makes no sense as a whole.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    /// The disk failed.
    #[error("could not {what} {}: {source}", .path.display())]
    Disk {
        /// What was tried.
        what: &'static str,
        /// With what.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
}

/// What to do about a copy that cannot be opened.
fn advice(error: &OpenError) -> &'static str {
    match error {
        OpenError::InUse { .. } => "; stop the member that runs there, then copy its folder",
        OpenError::Foreign { .. } => "; give folders of Quorate's members",
        OpenError::LogLeftOut { .. } => {
            ". Give the copy of its log folder that was made together with this one, too; or, if it is lost, --without-logs"
        }
        OpenError::Fault(_) | OpenError::Unknown { .. } | OpenError::Version { .. } => "",
        _ => {
            ". Was its member stopped while it was copied? A copy that is damaged can be left out, as long as those of a majority of the members \
             remain"
        }
    }
}

impl From<Fault> for RestoreError {
    fn from(fault: Fault) -> RestoreError {
        RestoreError::Data(fault.into())
    }
}

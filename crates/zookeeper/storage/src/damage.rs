//! Distinguishes damaged files, which a repair can replace, from other failures.

use crate::directory::{file_name, log_zxid, path, snapshot_path, snapshot_zxid};
use crate::error::{LogError, OpenError};
use crate::snapshot::SnapshotError;
use std::fmt::Display;
use std::io;
use storage::repair::{Component, Damage};
use storage::{DiskError, DiskOperation, is_unreadable};

/// Returns the damage if `error` reports a corrupt or unreadable log file or snapshot.
pub fn read_damage(error: &DiskError) -> Option<Damage> {
    Some(damage(&error.path, error))
        .filter(|damage| is_damage(error) && damage.component != Component::Metadata)
}

impl OpenError {
    /// The damaged file, if that is the cause.
    pub fn damage(&self) -> Option<Damage> {
        match self {
            OpenError::Disk(error) => read_damage(error),
            OpenError::Log(error) => error.damage(),
            OpenError::Snapshot(error) => error.damage(),
            OpenError::NoSnapshot { .. } | OpenError::SnapshotsLost { .. } => Some(Damage::new(
                Component::Snapshot,
                snapshot_path(0),
                "no valid snapshot remains",
            )),
            OpenError::RepairUnfinished { file } | OpenError::LostEpoch { file } => {
                Some(damage(file, self))
            }
            _ => None,
        }
    }
}

impl LogError {
    pub(crate) fn damage(&self) -> Option<Damage> {
        match self {
            LogError::Disk(error) => read_damage(error),
            LogError::Corrupt { file, .. }
            | LogError::Missing { file, .. }
            | LogError::Truncated { file, .. }
            | LogError::Version { file, .. }
            | LogError::Inconsistent { file, .. } => Some(damage(file, self)),
        }
    }
}

impl SnapshotError {
    /// The damaged file, if that is the cause.
    pub fn damage(&self) -> Option<Damage> {
        match self {
            SnapshotError::Disk(error) => read_damage(error),
            SnapshotError::Corrupt { file, .. } => Some(damage(file, self)),
            SnapshotError::NotFound { position } => {
                Some(damage(&snapshot_path(position.zxid()), self))
            }
        }
    }
}

pub(crate) fn is_damage(error: &DiskError) -> bool {
    matches!(error.operation, DiskOperation::Read | DiskOperation::Open)
        && (is_unreadable(&error.source) || error.source.kind() == io::ErrorKind::InvalidData)
}

/// Describes the damage of a file in the version directory.
pub(crate) fn damage(file: &str, detail: impl Display) -> Damage {
    let name = file_name(file);
    let component = match (log_zxid(name), snapshot_zxid(name)) {
        (Some(_), _) => Component::Log,
        (_, Some(_)) => Component::Snapshot,
        _ => Component::Metadata,
    };
    Damage::new(component, path(name), detail)
}

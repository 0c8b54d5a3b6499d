//! Changes the keyspace of a member that is not running.

use consensus::{Position, StateMachine};
use etcd_storage::{CleaningGoal, DataError, Machine, flush_and_clean};
use etcd_wire::codec;
use keyspace::{ValueStore, revision_after_restore};
use runtime::clock::wall;
use storage::Log;

/// Size of one WAL read, and the amount of buffered changes that triggers a flush.
pub(crate) const BATCH_BYTES: usize = 8 << 20;

/// An error from applying a WAL.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("cannot decode WAL entry {position}: {reason}")]
    InvalidEntry { position: Position, reason: String },
    #[error("{}{}", .0, crate::salvage_hint::for_data(.0))]
    Data(DataError),
}

impl From<DataError> for ReplayError {
    fn from(error: DataError) -> ReplayError {
        ReplayError::Data(error)
    }
}

/// Applies all entries that are not yet in the data file, whether or not they are committed.
pub(crate) fn catch_up(machine: &mut Machine, log: &Log) -> Result<(), ReplayError> {
    let reader = log.reader();
    let last = log.last();
    machine.ignore_logins_through(last);
    machine.set_response_awaited(false);

    while machine.applied().index < last.index {
        let entries = reader
            .read(machine.applied().index + 1, last.index, BATCH_BYTES)
            .map_err(DataError::from)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        for entry in entries {
            let position = entry.position;
            let invalid = |error: etcd_wire::Malformed| ReplayError::InvalidEntry {
                position,
                reason: error.to_string(),
            };
            match codec::decode(&entry).map_err(invalid)?.command {
                Some(mut command) => {
                    command.unshare_minor_values(entry.data.len());
                    drop(machine.apply(position, command, &mut Vec::new()));
                }
                None => machine.skip(position),
            }
        }
        flush_if_needed(machine)?;
    }
    Ok(())
}

/// Durably continues above every revision that a client can have seen. Only for a cluster's only
/// member.
pub(crate) fn skip_revisions(machine: &mut Machine) -> Result<(), DataError> {
    machine.skip_revisions(revision_after_restore(machine.revision(), wall()));
    flush(machine)
}

pub(crate) fn flush_if_needed(machine: &mut Machine) -> Result<(), DataError> {
    if machine.values().waiting_bytes() < BATCH_BYTES { Ok(()) } else { flush(machine) }
}

pub(crate) fn flush(machine: &mut Machine) -> Result<(), DataError> {
    flush_and_clean(machine, CleaningGoal::Sparse).map(drop)
}

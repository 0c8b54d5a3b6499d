//! Changes the keyspace of a member that is not running.

use consensus::{Entry, Position, StateMachine};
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
        entries.iter().try_for_each(|entry| apply_entry(machine, entry))?;
        flush_if_needed(machine)?;
    }
    Ok(())
}

/// Applies one entry. A command that fails is no error: its client got the same result.
pub fn apply_entry(machine: &mut Machine, entry: &Entry) -> Result<(), ReplayError> {
    let position = entry.position;
    let decoded = codec::decode(entry)
        .map_err(|error| ReplayError::InvalidEntry { position, reason: error.to_string() })?;
    match decoded.command {
        Some(mut command) => {
            command.unshare_minor_values(entry.data.len());
            drop(machine.apply(position, command, &mut Vec::new()));
        }
        None => machine.skip(position),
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

//! Recognizes the data of a standalone server at its first start as a member. No other server has
//! that history, so it must neither be replaced by an ensemble's nor replace one.

use crate::error::StartError;
use crate::membership;
use crate::peer::identity::StandaloneData;
use consensus::{Entry, Position};
use storage::Disk;
use znodes::Change;
use zookeeper_storage::{Recovered, read_servers};
use zookeeper_wire::txn;

/// Describes the data if a standalone server was the last to use the directory, and has left more
/// than sessions in it.
pub(super) fn inspect(
    disk: &Disk,
    recovered: &Recovered,
) -> Result<Option<StandaloneData>, StartError> {
    let data = StandaloneData { epoch: recovered.hard_state.current, last: recovered.last };
    Ok(has_own_history(disk, recovered)?.then_some(data))
}

/// Whether a standalone server starts on the data of a member. Java's members store no membership,
/// but have left epoch 0.
pub(super) fn leaves_ensemble(
    disk: &Disk,
    recovered: &Recovered,
    is_restored: bool,
) -> Result<bool, StartError> {
    let was_java_member =
        read_servers(disk)?.is_none() && recovered.hard_state.current > 0 && !is_restored;
    Ok(was_java_member || !membership::read(disk)?.all.is_empty())
}

fn has_own_history(disk: &Disk, recovered: &Recovered) -> Result<bool, StartError> {
    if !membership::read(disk)?.all.is_empty() || recovered.repair_bound.is_some() {
        return Ok(false);
    }

    // Only Quorate stores an empty membership. Java's standalone server shows only by never leaving
    // epoch 0.
    if recovered.hard_state.current > 0 || recovered.last.epoch > 0 {
        return Ok(read_servers(disk)?.is_some());
    }

    // A package may have started each new server once without server lines.
    Ok(recovered.before > Position::ZERO || !recovered.tail.iter().all(is_about_session))
}

fn is_about_session(entry: &Entry) -> bool {
    txn::decode(&entry.data).is_ok_and(|txn| {
        matches!(txn.change, Change::CreateSession { .. } | Change::CloseSession { .. })
    })
}

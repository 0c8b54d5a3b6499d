//! `snapshot 1 [cut=3]`: takes a snapshot and compacts the log, except for entries that the
//! protocol retains.

use crate::args::Args;
use crate::disk::SavedSnapshot;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Consensus, Input, Snapshot};

/// Snapshots the state machine and compacts the log up to `cut`, which defaults to the snapshot
/// index.
pub(super) fn snapshot<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.running(id)?;
    if world.is_replicated() {
        return world.trim_log(id);
    }
    let member = world.member_mut(id)?;
    let configuration = member.machine.members.configuration();
    let snapshot = Snapshot { position: member.machine.applied, configuration };
    let retained_after = member.process.as_deref().map_or(u64::MAX, Consensus::log_held_after);
    let cut = args.key_number("cut")?.unwrap_or(snapshot.position.index).min(retained_after);
    member
        .disk
        .save(SavedSnapshot { metadata: snapshot.clone(), machine: member.machine.clone() }, cut);
    let base = member.disk.written.base;
    world.emit(format!(
        "{id} saves a snapshot at {}; log compacted up to {base}",
        snapshot.position
    ));
    world.step(id, Input::SnapshotTaken { snapshot, cut })
}

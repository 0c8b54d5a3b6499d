//! Repairs a corrupt or missing data file at startup. The hard state and the WAL are kept.
//!
//! ```text
//!   the WAL starts at index 1 ──▶ set the file aside, and replay the WAL into a new one
//!   there are other members   ──▶ run as a witness ──▶ snapshot ──▶ set the file aside, publish the snapshot, restart
//!   otherwise                 ──▶ stop, and change nothing
//! ```
//!
//! A witness leaves the corrupt file in place, because it is needed for a salvage if no peer is
//! intact. It does not compact its WAL either.

use crate::data::{self, DataFileDir, Machine, SealedData};
use crate::dir_ids::DirIdsFile;
use crate::error::OpenError;
use crate::membership::MembershipFile;
use consensus::{HardState, Persist, Position, StateMachine, Ticket};
use std::time::Duration;
use storage::repair::{self, Component, Damage};
use storage::{
    Disk, DiskError, DiskOperation, DurablePosition, Log, disk_error, list_dir, replace_file,
};

/// An empty file that exists while a snapshot is awaited. Startup reads no values, so it might not
/// find the damage again.
const AWAITING: &str = "awaiting-snapshot";
const AWAITING_TEMP: &str = "awaiting-snapshot.tmp";
/// An empty file that exists while the data file is missing on purpose.
const DISCARDED: &str = "data-discarded";

/// The inputs of a repair that are not on the disk.
#[derive(Clone, Copy, Debug)]
pub struct RepairContext {
    /// The time since the Unix epoch.
    pub now: Duration,
    /// Whether the member's settings name other members. Used only if the directory does not tell.
    pub has_configured_peers: bool,
}

/// A repair that needs a peer's snapshot. Until then the keyspace is an empty placeholder, and the
/// member must run as a witness.
#[derive(Clone, Debug)]
pub struct AwaitedSnapshot {
    disk: Disk,
    base: Position,
    damage: Damage,
}

impl AwaitedSnapshot {
    /// The lowest index from which the WAL can continue.
    pub fn index_min(&self) -> u64 {
        self.base.index
    }

    /// The reason for the repair.
    pub fn damage(&self) -> &Damage {
        &self.damage
    }

    /// Durably makes a snapshot the data file, after which the member must restart. Returns false
    /// if the snapshot is too old.
    ///
    /// The WAL is not touched. Startup keeps it if it contains the snapshot's last entry. Otherwise
    /// each of its entries is in the snapshot or conflicts with a committed one, and startup resets
    /// it (Raft §7).
    pub fn install(&self, snapshot: SealedData) -> Result<bool, DiskError> {
        if snapshot.position().index <= self.base.index && snapshot.position() != self.base {
            return snapshot.discard().map(|()| false);
        }
        set_aside(&self.disk)?;
        snapshot.publish().map(|_| true)
    }
}

/// Compacts the WAL, but not beyond its own commit index, so that it proves its base committed even
/// without the data file.
pub fn compact_wal(log: &mut Log, upto: u64, covered: &DurablePosition) -> Result<(), DiskError> {
    log.compact(upto.min(log.hard_state().committed), covered)
}

/// Deletes the intact data file of a stopped member to make room for a snapshot, which the next
/// start awaits. That start neither replays the WAL, which would fill the disk again, nor counts
/// toward the limit on repairs.
pub fn discard_data_file(disk: &Disk) -> Result<(), DiskError> {
    replace_file(disk, AWAITING_TEMP, DISCARDED, &[])?;
    data::remove_active(disk)
}

/// Fails if the data file is known to be corrupt, even though it can be opened.
pub fn ensure_no_data_repair(disk: &Disk) -> Result<(), OpenError> {
    match known_damage(disk)? {
        Some(damage) => Err(OpenError::DataRepairPending(damage)),
        None => Ok(()),
    }
}

/// Loads the data file, or returns the damage that prevents it.
pub(crate) fn load(disk: &Disk, dir: &DataFileDir) -> Result<Result<Machine, Damage>, OpenError> {
    match dir.load() {
        Ok(machine) => Ok(machine.ok_or_else(|| damage(disk, "is missing"))),
        Err(error) => Ok(Err(error.damage().ok_or(error)?)),
    }
}

pub(crate) fn damage(disk: &Disk, detail: &str) -> Damage {
    Damage::new(
        Component::DataFile,
        data::FILE,
        format_args!("{} {detail}", disk.describe(data::FILE)),
    )
}

/// Returns the keyspace to start with. If the data file was `loaded`, `log` contains its applied
/// position.
pub(crate) fn recover(
    disk: &Disk,
    dir: &DataFileDir,
    log: &mut Log,
    loaded: Result<Machine, Damage>,
    context: RepairContext,
) -> Result<(Machine, Option<AwaitedSnapshot>), OpenError> {
    // An intact data file makes the marker obsolete: the snapshot was installed, or the file was
    // never removed.
    if loaded.is_ok() && exists(disk, DISCARDED)? {
        remove_marker(disk, DISCARDED)?;
    }
    let is_discarded = exists(disk, DISCARDED)?;

    let (machine, damage) = match (loaded, known_damage(disk)?) {
        (Ok(machine), None) => {
            repair::finish(disk, Component::DataFile)?;
            return Ok((machine, None));
        }
        (Ok(machine), Some(damage)) => (Some(machine), damage),
        (Err(_), _) if is_discarded => {
            data::remove_active(disk)?;
            (None, damage(disk, "was discarded to make room for a snapshot"))
        }
        (Err(damage), _) => (None, damage),
    };

    let membership = MembershipFile::read(disk);
    let can_replay = log.base() == Position::ZERO && !is_discarded;
    let is_only_copy = !can_replay && !has_peers(disk, log, membership.as_ref(), context);
    let applied = [
        machine.as_ref().map(StateMachine::applied),
        membership.map(|membership| membership.position),
    ];

    // A read error may have been temporary, or an operator may have restored the file. Reading it
    // all takes long, so a member tries its peers first.
    if (is_only_copy || exists(disk, AWAITING)?)
        && let Some(machine) = machine.filter(|machine| machine.values().file().read_all().is_ok())
    {
        repair::begin(disk, &damage, context.now)?;
        remove_marker(disk, AWAITING)?;
        repair::finish(disk, Component::DataFile)?;
        return Ok((machine, None));
    }
    if is_only_copy {
        return Err(OpenError::OnlyCopyCorrupt(damage));
    }

    // The data file is about to be replaced, and may be the only proof of these commits.
    applied.into_iter().flatten().try_for_each(|position| preserve_commit(log, position))?;
    // A witness treats its base as committed. That need not be true if the WAL has lost its first
    // segments.
    if log.hard_state().committed < log.base().index {
        return Err(OpenError::UncommittedBase {
            base: log.base().index,
            committed: log.hard_state().committed,
        });
    }

    if !is_discarded {
        repair::begin(disk, &damage, context.now)?;
    }
    let empty = dir.create_empty()?;
    if can_replay {
        set_aside(disk)?;
        let machine = empty.publish()?;
        repair::finish(disk, Component::DataFile)?;
        return Ok((machine, None));
    }

    // The corrupt file stays until a snapshot arrives, because a salvage needs it if none does.
    replace_file(disk, AWAITING_TEMP, AWAITING, &[])?;
    Ok((
        empty.into_placeholder(),
        Some(AwaitedSnapshot { disk: disk.clone(), base: log.base(), damage }),
    ))
}

/// Returns the unrepaired damage that an earlier process found.
fn known_damage(disk: &Disk) -> Result<Option<Damage>, DiskError> {
    let is_data_file = |damage: &Damage| damage.component == Component::DataFile;
    if !exists(disk, AWAITING)? {
        return Ok(repair::reported(disk).into_iter().find(is_data_file));
    }
    let recorded =
        repair::history(disk).into_iter().map(|record| record.damage).rfind(is_data_file);
    Ok(Some(recorded.unwrap_or_else(|| damage(disk, "is corrupt"))))
}

fn has_peers(
    disk: &Disk,
    log: &Log,
    membership: Option<&MembershipFile>,
    context: RepairContext,
) -> bool {
    match membership {
        Some(membership) => {
            membership.members.iter().any(|member| member.id != log.identity().member().0)
        }
        None => {
            context.has_configured_peers
                || DirIdsFile::read(disk).ok().flatten().is_some_and(|ids| ids.iter().count() > 1)
        }
    }
}

/// Records that an applied entry is committed. The WAL's commit index may lag, and a member that
/// forgot a removal could wait forever for the vote of the removed member.
fn preserve_commit(log: &mut Log, applied: Position) -> Result<(), DiskError> {
    if applied.index <= log.hard_state().committed || !log.contains(applied) {
        return Ok(());
    }
    let hard_state = HardState { committed: applied.index, ..log.hard_state() };
    log.write(&[Persist { ticket: Ticket(0), hard_state: Some(hard_state), append: None }])?;
    log.sync()
}

/// After a crash from here on, the missing data file resumes the repair.
fn set_aside(disk: &Disk) -> Result<(), DiskError> {
    data::set_aside(disk)?;
    remove_marker(disk, AWAITING)
}

fn remove_marker(disk: &Disk, marker: &str) -> Result<(), DiskError> {
    if exists(disk, marker)? {
        disk.remove(marker).map_err(disk_error(disk, DiskOperation::Remove, marker))?;
    }
    disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))
}

fn exists(disk: &Disk, marker: &str) -> Result<bool, DiskError> {
    Ok(list_dir(disk, "")?.is_some_and(|names| names.iter().any(|name| name == marker)))
}

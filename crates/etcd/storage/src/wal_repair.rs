//! Decides at startup whether a corrupt WAL can be repaired. [`LogRepair`] rewrites it, and Raft
//! recovers the lost entries.
//!
//! - If an intact data file covers the corrupt entries, even the only member drops them.
//! - Later entries are recovered from the leader, which costs one election. If the end of the WAL
//!   was lost after a crash, that leader must be elected without this member's vote. Until then,
//!   `to-etcd`, `recover` and `restore` reject the directory.
//! - If a majority has lost entries, the members vote only for one whose log provably has them.
//! - The member stops if it is the only voter and has lost entries, or if both `wal-summary` and
//!   the latest vote in the WAL are lost.

use crate::data::{self, DataError, DataFile, DataFileDir, DataFileOptions};
use crate::directory::{LockedDir, lock_dirs};
use crate::error::OpenError;
use crate::membership::MembershipFile;
use crate::open::{OpenOutcome, OpenedMemberDir};
use crate::wal_directory::MemberDirs;
use consensus::{Position, StateMachine};
use std::time::Duration;
use storage::repair::{self, Component, Damage, RepairError};
use storage::scrub::{ScrubError, Scrubber};
use storage::{Disk, DiskOperation, Identity, LogOptions, LogRepair, RecoveryError, is_unreadable};

/// The reason that a WAL cannot be repaired or used.
#[derive(Debug, thiserror::Error)]
pub enum WalRepairError {
    #[error("{cause}. The member's latest vote is lost, so it cannot rejoin under its id. {}", replacement(*.identity))]
    VoteLost { cause: String, identity: Identity },
    #[error("{cause}. Entries may be lost, and no other voter is known to recover them from. {}", replacement(*.identity))]
    NoPeers { cause: String, identity: Identity },
    #[error(
        "{0} has not yet recovered the entries that its corrupt WAL lost. Start it and let it \
         catch up with a leader, or use another member. If no member is intact, run `quorate \
         salvage`"
    )]
    Unfinished(Identity),
    #[error(transparent)]
    Limit(RepairError),
    /// The running member found corruption.
    #[error(transparent)]
    Reported(Damage),
}

fn replacement(identity: Identity) -> String {
    format!(
        "If other members have a quorum, run `quorate member remove {}` and `quorate member add`, \
         and start this member on an empty directory. Otherwise run `quorate salvage` or restore a \
         snapshot",
        identity.member()
    )
}

/// Opens a member with `open`, and repairs its WAL if that fails on corruption. `now` is the wall
/// clock.
pub fn with_wal_repair(
    dirs: &MemberDirs,
    now: Duration,
    open: impl Fn(MemberDirs) -> Result<OpenOutcome, OpenError>,
) -> Result<OpenOutcome, OpenError> {
    // A block that failed while the member ran may be readable now, but must not stay in use.
    let reported =
        repair::reported(&dirs.data).into_iter().find(|damage| damage.component == Component::Log);
    let opened = open(dirs.clone()).and_then(|opened| match (&opened, reported) {
        (OpenOutcome::Member(member), Some(damage)) if member.awaited_snapshot.is_none() => {
            Err(WalRepairError::Reported(damage).into())
        }
        _ => Ok(opened),
    });
    let opened = opened.or_else(|error| {
        repair_member(dirs, error, now)?;
        open(dirs.clone())
    })?;
    if matches!(&opened, OpenOutcome::Member(member) if member.recovered.lost.is_none()) {
        repair::finish(&dirs.data, Component::Log)?;
    }
    Ok(opened)
}

fn repair_member(dirs: &MemberDirs, error: OpenError, now: Duration) -> Result<(), OpenError> {
    if wal_damage(&error).is_none() {
        return Err(error);
    }
    let LockedDir::Member(member) = lock_dirs(dirs.clone(), LogOptions::default())? else {
        return Err(error);
    };
    let root = &member.disk;
    let identity = member.identity;
    let machine = match DataFileDir::open(root, identity, DataFileOptions::default())?.load() {
        Err(failure) if failure.damage().is_none() => return Err(failure.into()),
        loaded => loaded.ok().flatten(),
    };
    let applied = machine.as_ref().map_or(Position::ZERO, StateMachine::applied);
    let mut members: Vec<_> =
        machine.iter().flat_map(|machine| machine.members().cloned()).collect();
    if let Some(newer) = MembershipFile::read(root).filter(|file| file.position > applied) {
        members = newer.members;
    }
    let has_peers = members.iter().any(|peer| peer.id != identity.member().0 && !peer.is_learner);
    // The repair drops the entries that the data file covers, so every record must be intact, and not
    // only those that loading reads.
    let is_corrupt = match machine {
        Some(machine) => has_corrupt_record(machine.values().file())?,
        None => false,
    };
    // A corrupt data file covers nothing. Its own repair follows, and replays the new WAL.
    let covered = if is_corrupt { Position::ZERO } else { applied };
    let plan =
        CorruptWal { root, wal: member.wal_location.disk(root), identity, covered, has_peers }
            .plan(error, now)?;
    if is_corrupt {
        data::set_aside(root)?;
    }
    Ok(plan.execute()?)
}

fn has_corrupt_record(file: &DataFile) -> Result<bool, DataError> {
    match file.scrub(&mut Scrubber::new(|_| true), 0) {
        Ok(_) => Ok(false),
        Err(ScrubError::Damaged(_)) => Ok(true),
        // An error that is no evidence against the file must not cause its repair.
        Err(ScrubError::Incomplete(_) | ScrubError::Stopped) => match file.read_all() {
            Err(error) if error.damage().is_none() => Err(error),
            read => Ok(read.is_err()),
        },
    }
}

/// The WAL of a locked member that failed to open.
pub struct CorruptWal<'a> {
    /// The data directory.
    pub root: &'a Disk,
    /// The directory that contains the WAL.
    pub wal: &'a Disk,
    pub identity: Identity,
    /// The state machine's durable position.
    pub covered: Position,
    /// Whether the latest known membership has another voter.
    pub has_peers: bool,
}

impl CorruptWal<'_> {
    /// Repairs the WAL where that is safe. Returns `error`, the failure to open it, if that is not
    /// corruption.
    pub fn repair(self, error: OpenError, now: Duration) -> Result<(), OpenError> {
        Ok(self.plan(error, now)?.execute()?)
    }

    /// Plans the repair, and records its start.
    fn plan(self, error: OpenError, now: Duration) -> Result<LogRepair, OpenError> {
        let Some(damage) = wal_damage(&error) else { return Err(error) };
        let cause = error.to_string();
        let identity = self.identity;
        let is_end_lost = matches!(error, OpenError::EntriesLost { .. });
        let plan = match LogRepair::plan(self.wal, identity, self.covered, is_end_lost)? {
            Some(plan) if self.has_peers || plan.lost().is_none() => plan,
            None if self.has_peers => {
                return Err(WalRepairError::VoteLost { cause, identity }.into());
            }
            _ => return Err(WalRepairError::NoPeers { cause, identity }.into()),
        };
        begin_repair(self.root, &damage, now)?;
        Ok(plan)
    }
}

pub(crate) fn begin_repair(root: &Disk, damage: &Damage, now: Duration) -> Result<(), OpenError> {
    repair::begin(root, damage, now).map_err(|error| match error {
        RepairError::Disk(error) => error.into(),
        limit => WalRepairError::Limit(limit).into(),
    })
}

fn wal_damage(error: &OpenError) -> Option<Damage> {
    let (file, detail) = match error {
        OpenError::Log(RecoveryError::Corrupt { segment, offset }) => {
            (segment.as_str(), format!("invalid data at byte {offset}"))
        }
        OpenError::Log(RecoveryError::Missing { segment }) => {
            (segment.as_str(), "the file is missing".to_owned())
        }
        OpenError::Log(RecoveryError::Disk(error))
            if error.operation == DiskOperation::Read && is_unreadable(&error.source) =>
        {
            (error.path.as_str(), error.source.to_string())
        }
        OpenError::EntriesLost { .. }
        | OpenError::Gap { .. }
        | OpenError::UncommittedBase { .. } => ("log", error.to_string()),
        OpenError::WalRepair(WalRepairError::Reported(damage)) => return Some(damage.clone()),
        _ => return None,
    };
    Some(Damage::new(Component::Log, file, detail))
}

impl OpenedMemberDir {
    /// Fails while the WAL lacks entries that the member may have acknowledged.
    pub fn ensure_wal_complete(&self) -> Result<(), OpenError> {
        if self.recovered.lost.is_some() {
            return Err(WalRepairError::Unfinished(self.identity).into());
        }
        Ok(())
    }
}

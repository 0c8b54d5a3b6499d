//! Reads a stopped server's directories without modifying them, and writes the result of a salvage.

use crate::directory::{SALVAGED, create_version_dir, path};
use crate::epochs::{ACCEPTED, CURRENT, StoredEpochs, read};
use crate::error::OpenError;
use crate::log::LogSurvey;
use crate::membership::servers_damage;
use crate::origin::mark_restored;
use crate::snapshot::{CorruptSnapshot, PublishedSnapshot, Snapshots};
use crate::store::{lock_if_used, my_id};
use crate::summary::{Evidence, LOG_SUMMARY, Links};
use bytes::Bytes;
use consensus::Position;
use storage::repair::{Component, Damage};
use storage::{Disk, DiskError, Lock, replace_file};

/// The readable contents of a server's directories.
pub struct Survey {
    /// The newest valid snapshot.
    pub snapshot: Option<PublishedSnapshot>,
    /// Newest first.
    pub corrupt_snapshots: Vec<CorruptSnapshot>,
    pub log: LogSurvey,
    /// The last transaction that was durable, if the server has recorded it.
    pub synced: Option<Position>,
    /// The transaction before the first one of an epoch, where it is known.
    pub links: Links,
    /// The highest epoch that the server is known to have accepted.
    pub epoch: u64,
    /// The value of currentEpoch, or 0 if it is missing or invalid.
    pub current_epoch: u64,
    /// Damage to the other files.
    pub damage: Vec<Damage>,
    _locks: [Option<Lock>; 2],
}

impl Survey {
    /// Both disks must be read-only, with shared locks.
    pub fn read(data: &Disk, log: &Disk) -> Result<Survey, OpenError> {
        let _locks = [lock_if_used(data)?, lock_if_used(log)?];
        let epochs = StoredEpochs::read(data)?;
        let evidence = Evidence::read(log)?;
        let snapshots = Snapshots::new(data);
        let damage = metadata_damage(data, log, epochs, &evidence)?;
        let snapshot = snapshots.search()?.newest;
        // Another implementation may have followed a later leader, which truncated the log.
        let head = evidence.head.filter(|head| epochs.current <= Some(head.next_current));
        let synced = head
            .map(|head| head.last)
            .max(epochs.marker.filter(|marker| marker.is_replacing).map(|marker| marker.bound));
        let base = snapshot.as_ref().map_or(Position::ZERO, PublishedSnapshot::position);
        Ok(Survey {
            snapshot,
            corrupt_snapshots: snapshots.corrupt()?,
            log: LogSurvey::read(log, base, synced.unwrap_or_default(), evidence.batch_bytes)?,
            synced,
            links: evidence.links,
            epoch: epochs.accepted.max(head.map(|head| head.accepted)).unwrap_or(0),
            current_epoch: epochs.current.unwrap_or(0),
            damage,
            _locks,
        })
    }

    /// Fills gaps from the log files that repairs have set aside. A transaction belongs to the
    /// history if that reaches it within the same epoch.
    pub fn add_set_aside_logs(&mut self, log: &Disk) -> Result<(), DiskError> {
        let base = self.snapshot.as_ref().map_or(Position::ZERO, PublishedSnapshot::position);
        let snapshots = self.corrupt_snapshots.iter().map(|snapshot| snapshot.position);
        let reached: Vec<Position> =
            snapshots.chain(self.synced).chain(self.links.values().copied()).collect();
        for (position, payload) in LogSurvey::read_set_aside(log, base)? {
            let next = self.log.transactions.range(position..).next().map(|(next, _)| *next);
            if reached
                .iter()
                .chain(&next)
                .any(|later| later.epoch == position.epoch && *later >= position)
            {
                self.log.transactions.entry(position).or_insert(payload);
            }
        }
        Ok(())
    }
}

/// Creates a dataDir with one snapshot, on which only a standalone server starts.
pub fn write_salvaged(
    data: &Disk,
    position: Position,
    chunks: impl Iterator<Item = Bytes>,
) -> Result<(), DiskError> {
    create_version_dir(data)?;
    replace_file(data, "salvaged.tmp", SALVAGED, &[])?;
    mark_restored(data)?;
    let mut writer = Snapshots::new(data).take(position)?;
    for chunk in chunks {
        writer.write(&chunk)?;
    }
    writer.finish()?.publish().map(drop)
}

fn metadata_damage(
    data: &Disk,
    log: &Disk,
    epochs: StoredEpochs,
    evidence: &Evidence,
) -> Result<Vec<Damage>, OpenError> {
    let mut damage = Vec::from_iter(
        servers_damage(data)?.map(|damage| Damage { file: data.describe(&damage.file), ..damage }),
    );
    if evidence.is_corrupt {
        damage.push(Damage::new(
            Component::Metadata,
            log.describe(&path(LOG_SUMMARY)),
            "checksum mismatch",
        ));
    }
    let epoch_check = match (epochs.marker, evidence.head) {
        (Some(_), _) => Err(StoredEpochs::unfinished_repair(data)),
        (None, Some(head)) => epochs.verify(data, log, head),
        (None, None) => read(data, ACCEPTED).and(read(data, CURRENT)).map(drop),
    };
    for error in [my_id(data).err(), epoch_check.err()].into_iter().flatten() {
        let (file, detail) = match error {
            OpenError::NotANumber { file } => (file, "the file does not contain a number"),
            OpenError::LostVote { file, .. } | OpenError::LostEpoch { file } => {
                (file, "the epoch is missing or wrong")
            }
            OpenError::RepairUnfinished { file } => (file, "a repair is unfinished"),
            error => return Err(error),
        };
        damage.push(Damage::new(Component::Metadata, file, detail));
    }
    Ok(damage)
}

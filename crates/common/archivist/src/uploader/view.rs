//! A member's state at one moment, and how its log relates to the archive.

use super::{Failure, LogLookup, Member};
use crate::{Manifest, Now, Progress};
use alloc::collections::BTreeSet;
use consensus::{Entry, Position};
use identity::History;

/// A consistent copy of the member's state, on which one round's decisions are based.
pub(super) struct View {
    pub(super) now: Now,
    pub(super) progress: Progress,
    pub(super) applied: Position,
    /// The revision or zxid at `applied`.
    pub(super) point: u64,
    /// The last applied entry with data, unless the log starts after it.
    pub(super) last: Option<Entry>,
    pub(super) site: BTreeSet<u64>,
    pub(super) history: History,
}

/// How the member's log relates to the archive's last entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relation {
    /// The archive has no segment.
    Empty,
    /// The log has the archive's last entry.
    Matches,
    /// The log starts directly after that entry's position, so the entry itself cannot be compared.
    Adjoins,
    /// The log starts later, so it cannot continue the archive without a gap.
    Compacted,
    /// The member has not applied that position.
    Behind,
    /// The log has another entry instead, so this cluster has not committed the archived one.
    Diverged,
}

impl View {
    /// `progress` was taken from the member at `now`. Returns `None` until the member's log has its
    /// applied position: an entry is applied once a quorum has it, and until then this log may have
    /// uncommitted entries before it.
    pub(super) fn new(
        member: &impl Member,
        progress: &Progress,
        now: Now,
    ) -> Result<Option<View>, Failure> {
        let Some((applied, point)) = progress.applied() else { return Ok(None) };
        let last = match member.find(applied).map_err(Failure::io)? {
            LogLookup::Found(last) => Some(last),
            LogLookup::Start => None,
            LogLookup::Compacted | LogLookup::Absent => return Ok(None),
        };
        Ok(member.site().map(|site| View {
            now,
            progress: progress.clone(),
            applied,
            point,
            last,
            site,
            history: member.history(),
        }))
    }

    pub(super) fn relate(
        &self,
        member: &impl Member,
        manifest: &Manifest,
    ) -> Result<Relation, Failure> {
        let Some(head) = manifest.head() else { return Ok(Relation::Empty) };
        if manifest.end() > self.applied {
            return Ok(Relation::Behind);
        }

        // The newest base snapshot may lie after the head. If this log has a write in between, a
        // replay on that snapshot would skip it.
        if let Some(base) =
            manifest.newest_base().map(|base| base.name.position).filter(|base| *base > head.last)
        {
            match member.find(base.min(self.applied)).map_err(Failure::io)? {
                LogLookup::Found(entry) if entry.position != head.last => {
                    return Ok(Relation::Diverged);
                }
                LogLookup::Absent if base.index != 0 => return Ok(Relation::Diverged),
                _ => {}
            }
        }

        Ok(match member.find(head.last).map_err(Failure::io)? {
            LogLookup::Found(entry)
                if entry.position == head.last && checksum(&entry) == head.last_checksum =>
            {
                Relation::Matches
            }
            LogLookup::Found(_) | LogLookup::Absent => Relation::Diverged,
            LogLookup::Start => Relation::Adjoins,
            LogLookup::Compacted => Relation::Compacted,
        })
    }

    /// Whether the archive has all of the member's state. An empty archive never does, even if the
    /// log is empty: the member may have been restored from a snapshot.
    pub(super) fn is_archived(&self, manifest: &Manifest, relation: Relation) -> bool {
        let Some(head) = manifest.head() else { return false };
        match relation {
            Relation::Matches | Relation::Adjoins => {
                self.last.as_ref().is_none_or(|last| last.position == head.last)
            }
            Relation::Compacted => self.last.is_none() && self.point == head.end.point,
            Relation::Empty | Relation::Behind | Relation::Diverged => false,
        }
    }
}

pub(super) fn checksum(entry: &Entry) -> u32 {
    crc32c::crc32c(&entry.data)
}

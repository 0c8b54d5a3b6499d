//! Detects a member that has forgotten, because its disk was wiped or put back to a copy.
//!
//! Each member announces the latest committed position that it has synced, and its peers store that
//! in a [`PeerRecord`]. A log never drops a committed entry, so a member that returns with less, or
//! with another directory, has lost synced data. Records may be old, lost or passed on by a third
//! member: that can hide a loss, but cannot accuse an intact member.
//!
//! A record shows that a member has forgotten, but not how much. It may have acknowledged later
//! entries, and voted in later epochs. So **its vote does not count** until one of two things has
//! happened since its start:
//!
//! | | Its entries | Its votes |
//! |---|---|---|
//! | It has caught up from a leader that a quorum of other members confirms | That leader has every committed entry | That quorum has left all earlier epochs, and the leader has won this one |
//! | All other voters have responded | An entry was committed on a quorum, so a respondent has it, unless that whole quorum has forgotten. The member supports only a log that reaches all of theirs | A candidate stores its epoch before it uses a vote, and its voters store it too. The member supports only an epoch after all of theirs |
//!
//! A majority of responses is not enough: the one member that shares an entry or a vote with this
//! one may be among the rest. If all have responded and an entry is still missing, no wait can
//! bring it back. The next leader's epoch then exceeds those of all records, so its log supersedes
//! them.

use crate::{DirId, NodeId, Position, SmallMap};
use core::fmt;

/// Maximum number of records to parse, far above any real cluster size. It bounds the cost of the
/// O(n) insertions.
const MEMBERS_MAX: usize = 4096;

/// What a member is known to have stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerRecord {
    /// Its data directory. `None` if it is unknown, or if the transport already rejects another
    /// [directory](crate::DirIds).
    pub dir_id: Option<DirId>,
    /// A committed position that it has synced.
    pub position: Position,
}

/// The latest record of each member.
///
/// The text format is a comma-separated list of `member=epoch.index` or
/// `member=epoch.index@dir_id`, in hexadecimal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerRecords(SmallMap<NodeId, PeerRecord>);

impl PeerRecords {
    /// Returns the record of `member`, if there is one.
    pub fn get(&self, member: NodeId) -> Option<PeerRecord> {
        self.0.get(&member).copied()
    }

    /// Iterates over all records, ordered by member id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, PeerRecord)> + '_ {
        self.0.iter().map(|(&member, &record)| (member, record))
    }

    /// Whether `member` has forgotten, if it runs on `dir_id` and its log now ends at `last`.
    pub fn has_forgotten(&self, member: NodeId, dir_id: Option<DirId>, last: Position) -> bool {
        let Some(record) = self.get(member) else { return false };
        last < record.position
            || record.dir_id.zip(dir_id).is_some_and(|(recorded, current)| recorded != current)
    }

    /// Stores what `member` has announced about itself, unless that is less than its record. A
    /// member that has forgotten must announce nothing until it has caught up.
    pub fn record(&mut self, member: NodeId, record: PeerRecord) {
        if self.get(member).is_none_or(|known| known.position <= record.position) {
            self.0.insert(member, record);
        }
    }

    /// Adopts those of a peer's records that are later than the known ones.
    pub fn merge(&mut self, other: &PeerRecords) {
        for (member, record) in other.iter() {
            if self.get(member).is_none_or(|known| known.position < record.position) {
                self.0.insert(member, record);
            }
        }
    }

    /// Retains only the members for which `keep` returns true.
    #[must_use]
    pub fn filtered(mut self, keep: impl Fn(NodeId) -> bool) -> PeerRecords {
        self.0.retain(|&id, _| keep(id));
        self
    }

    /// Parses the text format. Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<PeerRecords> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        if text.split(',').nth(MEMBERS_MAX).is_some() {
            return None;
        }

        let mut records = PeerRecords::default();
        for pair in text.split_terminator(',') {
            let (member, record) = pair.split_once('=')?;
            let (position, dir_id) = match record.split_once('@') {
                Some((position, dir_id)) => (position, Some(DirId::new(hex(dir_id)?)?)),
                None => (record, None),
            };
            let (epoch, index) = position.split_once('.')?;
            records.record(
                NodeId(hex(member)?),
                PeerRecord { dir_id, position: Position::new(hex(epoch)?, hex(index)?) },
            );
        }
        Some(records)
    }
}

impl fmt::Display for PeerRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (member, PeerRecord { dir_id, position })) in self.iter().enumerate() {
            write!(
                f,
                "{}{member}={:x}.{:x}",
                if index == 0 { "" } else { "," },
                position.epoch,
                position.index
            )?;
            if let Some(dir_id) = dir_id {
                write!(f, "@{dir_id}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn records(text: &str) -> PeerRecords {
        PeerRecords::parse(text).unwrap()
    }

    #[test]
    fn member_with_less_or_with_another_directory_has_forgotten() {
        let known = records("1=2.5@a");
        let has_forgotten = |id, dir, epoch, index| {
            known.has_forgotten(NodeId(id), DirId::new(dir), Position::new(epoch, index))
        };

        assert!(
            has_forgotten(1, 0xa, 2, 4)
                && has_forgotten(1, 0xa, 1, 9)
                && has_forgotten(1, 0xb, 2, 5)
        );
        assert!(!has_forgotten(1, 0xa, 2, 5) && !has_forgotten(1, 0, 2, 5));
        assert!(!has_forgotten(1, 0xa, 3, 1), "a later epoch supersedes the record");
        assert!(
            !has_forgotten(2, 0xb, 0, 0),
            "a member that starts for the first time has no record"
        );
    }

    #[test]
    fn only_the_member_itself_changes_its_directory_at_the_same_position() {
        let mut known = records("1=2.5@a,2=2.5@b");
        known.merge(&records("1=2.5@c,2=2.6@d,3=1.1"));
        assert_eq!(known, records("1=2.5@a,2=2.6@d,3=1.1"));

        known.record(
            NodeId(1),
            PeerRecord { dir_id: DirId::new(0xc), position: Position::new(2, 5) },
        );
        known.record(
            NodeId(2),
            PeerRecord { dir_id: DirId::new(0xe), position: Position::new(2, 5) },
        );
        assert_eq!(known, records("1=2.5@c,2=2.6@d,3=1.1"));
    }

    #[test]
    fn text_round_trips() {
        for text in ["", "1=2.ff", "1=0.0@a,1f=3.4"] {
            assert_eq!(records(text).to_string(), text);
        }
        for invalid in ["1", "1=2", "1=2.x", "1=2.3@0", ",1=2.3"] {
            assert_eq!(PeerRecords::parse(invalid), None, "{invalid}");
        }
    }
}

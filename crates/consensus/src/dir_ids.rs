//! Detects members that belong to different bootstraps of a cluster.
//!
//! Member ids are derived from the address and the cluster name, so a cluster that is
//! re-bootstrapped on empty disks reuses the ids and terms of its predecessor. A member that kept
//! its data would mistake the new log for a continuation of the old one. To prevent this, every
//! data directory gets a random id when it is created, and every member records the ids of its
//! peers:
//!
//! ```text
//!   1 knows {1: a, 2: b, 3: c}      2 and 3 get new disks and re-bootstrap the cluster
//!   3 knows {2: d, 3: e}            1 returns: it has id b for 2, but 3 has d, so they reject each other
//! ```
//!
//! Two members may communicate only if their maps do not conflict. Both then store the union. A
//! member that had never started before the re-bootstrap therefore stays with the side that it
//! contacted first.

use crate::NodeId;
use crate::SmallMap;
use core::fmt;
use core::num::NonZeroU64;

/// Maximum number of ids to parse, far above any real cluster size. It bounds the cost of the O(n)
/// insertions.
const MEMBERS_MAX: usize = 4096;

/// The random id that a data directory gets when the member is created. It never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirId(NonZeroU64);

impl DirId {
    /// Returns `None` if `number` is 0.
    pub fn new(number: u64) -> Option<DirId> {
        NonZeroU64::new(number).map(DirId)
    }
}

impl fmt::Display for DirId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Debug for DirId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The data directory ids known to a member: its own, and those learned directly or indirectly from
/// peers.
///
/// The text format is a comma-separated list of hexadecimal `member=dir_id` pairs, ordered by
/// member id.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DirIds(SmallMap<NodeId, DirId>);

/// Two peers disagree on a member's data directory id, so they belong to different bootstraps of
/// the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DirIdMismatch {
    /// The member whose ids conflict.
    pub member: NodeId,
    /// The id recorded locally.
    pub here: DirId,
    /// The id recorded by the peer.
    pub there: DirId,
}

impl DirIds {
    /// Creates a map that contains only `member`.
    pub fn of(member: NodeId, dir_id: DirId) -> DirIds {
        DirIds(SmallMap::from([(member, dir_id)]))
    }

    /// Returns the data directory id of `member`, if known.
    pub fn get(&self, member: NodeId) -> Option<DirId> {
        self.0.get(&member).copied()
    }

    /// Iterates over all pairs, ordered by member id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, DirId)> + '_ {
        self.0.iter().map(|(&member, &dir_id)| (member, dir_id))
    }

    /// Replaces the id of `member`, which continues with a different history.
    #[must_use]
    pub fn with_dir_id(mut self, member: NodeId, dir_id: DirId) -> DirIds {
        self.0.insert(member, dir_id);
        self
    }

    /// Retains only the members for which `keep` returns true.
    #[must_use]
    pub fn filtered(mut self, keep: impl Fn(NodeId) -> bool) -> DirIds {
        self.0.retain(|&id, _| keep(id));
        self
    }

    /// Returns the union with a peer's map. Persist the result before accepting any message from
    /// that peer.
    ///
    /// # Errors
    ///
    /// Fails if the peer belongs to a different bootstrap. Its messages and its map must then be
    /// discarded.
    pub fn merge(&self, other: &DirIds) -> Result<DirIds, DirIdMismatch> {
        let mut merged = self.clone();
        for (member, there) in other.iter() {
            let here = *merged.0.get_or_insert_with(member, || there);
            if here != there {
                return Err(DirIdMismatch { member, here, there });
            }
        }
        Ok(merged)
    }

    /// Parses the text format of [`DirIds`]. Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<DirIds> {
        let hex = |digits: &str| {
            // `from_str_radix` would accept a leading `+`.
            digits
                .bytes()
                .all(|digit| digit.is_ascii_hexdigit())
                .then(|| u64::from_str_radix(digits, 16).ok())?
        };
        let mut dir_ids = SmallMap::new();
        if text.split(',').nth(MEMBERS_MAX).is_some() {
            return None;
        }
        for pair in text.split(',') {
            let (member, dir_id) = pair.split_once('=')?;
            if dir_ids.insert(NodeId(hex(member)?), DirId::new(hex(dir_id)?)?).is_some() {
                return None;
            }
        }
        Some(DirIds(dir_ids))
    }
}

impl fmt::Display for DirIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (member, dir_id)) in self.iter().enumerate() {
            write!(f, "{}{member}={dir_id}", if index == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_rejects_too_many_ids() {
        let text = |count| {
            (1..=count)
                .map(|member| alloc::format!("{member:x}=1"))
                .collect::<alloc::vec::Vec<_>>()
                .join(",")
        };
        assert!(
            DirIds::parse(&text(MEMBERS_MAX)).is_some()
                && DirIds::parse(&text(MEMBERS_MAX + 1)).is_none()
        );
    }
    use alloc::string::ToString;

    fn dir_ids(text: &str) -> DirIds {
        DirIds::parse(text).unwrap()
    }

    fn mismatch(member: u64, here: u64, there: u64) -> DirIdMismatch {
        DirIdMismatch {
            member: NodeId(member),
            here: DirId::new(here).unwrap(),
            there: DirId::new(there).unwrap(),
        }
    }

    #[test]
    fn ids_of_same_bootstrap_merge() {
        assert_eq!(dir_ids("1=a,2=b").merge(&dir_ids("2=b,3=c")), Ok(dir_ids("1=a,2=b,3=c")));
        assert_eq!(dir_ids("1=a").merge(&dir_ids("2=b")), Ok(dir_ids("1=a,2=b")));
    }

    #[test]
    fn replaced_disk_is_a_mismatch() {
        let old = dir_ids("1=a,2=b,3=c");
        assert_eq!(old.merge(&dir_ids("2=d")), Err(mismatch(2, 0xb, 0xd)));
        assert_eq!(
            dir_ids("2=d").merge(&old),
            Err(mismatch(2, 0xd, 0xb)),
            "the new member detects the mismatch too"
        );
    }

    #[test]
    fn new_member_stays_with_first_bootstrap_seen() {
        // 1 and 2 formed a cluster. Then 2 lost its disk and re-bootstrapped the cluster with 3.
        assert_eq!(dir_ids("1=a,2=b").merge(&dir_ids("2=d,3=e")), Err(mismatch(2, 0xb, 0xd)));
    }

    #[test]
    fn independently_recovered_members_mismatch() {
        let before = dir_ids("1=a,2=b,3=c");
        let [first, third] = [(1, 7), (3, 8)].map(|(id, dir_id)| {
            before.clone().with_dir_id(NodeId(id), DirId::new(dir_id).unwrap())
        });
        assert_eq!(first.merge(&third), Err(mismatch(1, 7, 0xa)));
        assert_eq!(before.merge(&first), Err(mismatch(1, 0xa, 7)));
    }

    #[test]
    fn text_format_round_trips() {
        let text = "1=a,8e9e05c52164694d=ffffffffffffffff";
        assert_eq!(dir_ids(text).to_string(), text);
        for invalid in
            ["", "1", "1=", "1=0", "=1", "1=+1", "1=a,", "1=a,1=b", "1=g", "1=11111111111111111"]
        {
            assert_eq!(DirIds::parse(invalid), None, "{invalid}");
        }
    }
}

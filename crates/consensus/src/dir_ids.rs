//! Detects members that belong to different bootstraps of a cluster.
//!
//! Member ids are derived from the address and the cluster name, so a cluster that is re-bootstrapped on empty disks reuses the
//! ids and terms of its predecessor. A member that kept its data would mistake the new log for a continuation of the old one. To
//! prevent this, every data directory gets a random id when it is created, and every member records the ids of its peers:
//!
//! ```text
//!   1 knows {1: a, 2: b, 3: c}      2 and 3 get new disks and re-bootstrap the cluster
//!   3 knows {2: d, 3: e}            1 returns: it has id b for 2, but 3 has d, so they reject each other
//! ```
//!
//! Two members may communicate only if their maps do not conflict. Both then store the union. A member that had never started
//! before the re-bootstrap therefore stays with the side that it contacted first.

use crate::NodeId;
use crate::SmallMap;
use core::fmt;
use core::num::NonZeroU64;

/// Maximum number of ids to parse, far above any real cluster size. It bounds the cost of the O(n) insertions.
const MEMBERS_MAX: usize = 4096;

/// The random id that a data directory gets when the member is created. It never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Birth(NonZeroU64);

impl Birth {
    /// Returns `None` if `number` is 0.
    pub fn new(number: u64) -> Option<Birth> {
        NonZeroU64::new(number).map(Birth)
    }
}

impl fmt::Display for Birth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Debug for Birth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The data directory ids known to a member: its own, and those learned directly or indirectly from peers.
///
/// The text format is a comma-separated list of hexadecimal `member=dir_id` pairs, ordered by member id.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Births(SmallMap<NodeId, Birth>);

/// Two peers disagree on a member's data directory id, so they belong to different bootstraps of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BirthMismatch {
    /// The member whose ids conflict.
    pub member: NodeId,
    /// The id recorded locally.
    pub here: Birth,
    /// The id recorded by the peer.
    pub there: Birth,
}

impl Births {
    /// Creates a map that contains only `member`.
    pub fn of(member: NodeId, birth: Birth) -> Births {
        Births(SmallMap::from([(member, birth)]))
    }

    /// Returns the data directory id of `member`, if known.
    pub fn get(&self, member: NodeId) -> Option<Birth> {
        self.0.get(&member).copied()
    }

    /// Iterates over all pairs, ordered by member id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, Birth)> + '_ {
        self.0.iter().map(|(&member, &birth)| (member, birth))
    }

    /// Replaces the id of `member`, which continues with a different history.
    #[must_use]
    pub fn reborn(mut self, member: NodeId, birth: Birth) -> Births {
        self.0.insert(member, birth);
        self
    }

    /// Retains only the members for which `keep` returns true.
    #[must_use]
    pub fn among(mut self, member: impl Fn(NodeId) -> bool) -> Births {
        self.0.retain(|&id, _| member(id));
        self
    }

    /// Returns the union with a peer's map. Persist the result before accepting any message from that peer.
    ///
    /// # Errors
    ///
    /// Fails if the peer belongs to a different bootstrap. Its messages and its map must then be discarded.
    pub fn meet(&self, theirs: &Births) -> Result<Births, BirthMismatch> {
        let mut both = self.clone();
        for (member, there) in theirs.iter() {
            let here = *both.0.get_or_insert_with(member, || there);
            if here != there {
                return Err(BirthMismatch { member, here, there });
            }
        }
        Ok(both)
    }

    /// Parses the text format of [`DirIds`]. Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<Births> {
        let hex = |digits: &str| {
            // `from_str_radix` would accept a leading `+`.
            digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then(|| u64::from_str_radix(digits, 16).ok())?
        };
        let mut births = SmallMap::new();
        if text.split(',').nth(MEMBERS_MAX).is_some() {
            return None;
        }
        for pair in text.split(',') {
            let (member, birth) = pair.split_once('=')?;
            if births.insert(NodeId(hex(member)?), Birth::new(hex(birth)?)?).is_some() {
                return None;
            }
        }
        Some(Births(births))
    }
}

impl fmt::Display for Births {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (member, birth)) in self.iter().enumerate() {
            write!(f, "{}{member}={birth}", if place == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_births_than_any_cluster_has_are_not_read() {
        let text = |count| (1..=count).map(|member| alloc::format!("{member:x}=1")).collect::<alloc::vec::Vec<_>>().join(",");
        assert!(Births::parse(&text(MEMBERS_MAX)).is_some() && Births::parse(&text(MEMBERS_MAX + 1)).is_none());
    }
    use alloc::string::ToString;

    fn births(text: &str) -> Births {
        Births::parse(text).unwrap()
    }

    fn difference(member: u64, here: u64, there: u64) -> BirthMismatch {
        BirthMismatch { member: NodeId(member), here: Birth::new(here).unwrap(), there: Birth::new(there).unwrap() }
    }

    #[test]
    fn members_of_one_founding_learn_from_each_other() {
        assert_eq!(births("1=a,2=b").meet(&births("2=b,3=c")), Ok(births("1=a,2=b,3=c")));
        assert_eq!(births("1=a").meet(&births("2=b")), Ok(births("1=a,2=b")));
    }

    #[test]
    fn a_member_on_a_new_disk_is_another() {
        let old = births("1=a,2=b,3=c");
        assert_eq!(old.meet(&births("2=d")), Err(difference(2, 0xb, 0xd)));
        assert_eq!(births("2=d").meet(&old), Err(difference(2, 0xd, 0xb)), "the new member detects the mismatch too");
    }

    #[test]
    fn who_was_never_started_before_sides_with_whom_it_met_first() {
        // 1 and 2 formed a cluster. Then 2 lost its disk and re-bootstrapped the cluster with 3.
        assert_eq!(births("1=a,2=b").meet(&births("2=d,3=e")), Err(difference(2, 0xb, 0xd)));
    }

    #[test]
    fn two_that_each_went_on_alone_have_parted() {
        let before = births("1=a,2=b,3=c");
        let [first, third] = [(1, 7), (3, 8)].map(|(id, birth)| before.clone().reborn(NodeId(id), Birth::new(birth).unwrap()));
        assert_eq!(first.meet(&third), Err(difference(1, 7, 0xa)));
        assert_eq!(before.meet(&first), Err(difference(1, 0xa, 7)));
    }

    #[test]
    fn births_are_read_as_they_are_written() {
        let text = "1=a,8e9e05c52164694d=ffffffffffffffff";
        assert_eq!(births(text).to_string(), text);
        for wrong in ["", "1", "1=", "1=0", "=1", "1=+1", "1=a,", "1=a,1=b", "1=g", "1=11111111111111111"] {
            assert_eq!(Births::parse(wrong), None, "{wrong}");
        }
    }
}

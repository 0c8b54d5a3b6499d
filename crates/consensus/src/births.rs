//! Detects members that belong to different bootstraps of a cluster.
//!
//! A member's id follows from its address and the cluster's name, so a cluster that is founded anew on empty disks has the ids of the one
//! before, and its terms, too. A member that kept its disk would take the new log for the continuation of its own. So each disk gets a
//! number of its own when a member is made on it, its *birth*, and each member remembers the births of those whom it has met:
//!
//! ```text
//!   1 knows {1: a, 2: b, 3: c}      its disks are replaced: 2 and 3 found the cluster anew
//!   3 knows {2: d, 3: e}            1 returns: it knows 2 as b, 3 knows 2 as d. They have nothing to say to each other
//! ```
//!
//! Two members may talk if no member has one birth for the one and another birth for the other. Then each remembers what both know, so
//! that a member that was never started before the new founding sides with whom it met first, whomever the others ask.

use crate::NodeId;
use crate::SmallMap;
use core::fmt;
use core::num::NonZeroU64;

/// No cluster has had nearly so many members. More births are not read: each insertion moves the others.
const MEMBERS_MAX: usize = 4096;

/// The random id of the disk on which a member was created. It never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Birth(NonZeroU64);

impl Birth {
    /// Of a number that is not 0.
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

/// The births that a member knows: its own, and those of the members that it has met or heard of.
///
/// In text: `id=birth` for each, in hexadecimal digits, in the order of ids, with commas between.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Births(SmallMap<NodeId, Birth>);

/// A member for which two members know different births. The two belong to different bootstraps of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BirthMismatch {
    /// Whom.
    pub member: NodeId,
    /// Its birth as it is known here.
    pub here: Birth,
    /// Its birth as the other side knows it.
    pub there: Birth,
}

impl Births {
    /// What a member knows that has met nobody.
    pub fn of(member: NodeId, birth: Birth) -> Births {
        Births(SmallMap::from([(member, birth)]))
    }

    /// The birth of a member, if it is known.
    pub fn get(&self, member: NodeId) -> Option<Birth> {
        self.0.get(&member).copied()
    }

    /// All that is known, in the order of ids.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, Birth)> + '_ {
        self.0.iter().map(|(&member, &birth)| (member, birth))
    }

    /// The same, but for `member`, which goes on with another history.
    #[must_use]
    pub fn reborn(mut self, member: NodeId, birth: Birth) -> Births {
        self.0.insert(member, birth);
        self
    }

    /// Only of these members.
    #[must_use]
    pub fn among(mut self, member: impl Fn(NodeId) -> bool) -> Births {
        self.0.retain(|&id, _| member(id));
        self
    }

    /// Meets a member that knows `theirs`: what both know from now on, to be made durable before anything is taken from it.
    ///
    /// # Errors
    ///
    /// It belongs to another founding. Nothing may be taken from it, and nothing that it says is to be remembered.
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

    /// Reads what [`Births`] look like as text; `None` if it is anything else.
    pub fn parse(text: &str) -> Option<Births> {
        let hex = |digits: &str| {
            // Rust would take a plus sign.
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
        assert_eq!(births("2=d").meet(&old), Err(difference(2, 0xd, 0xb)), "it is told by whom it meets");
    }

    #[test]
    fn who_was_never_started_before_sides_with_whom_it_met_first() {
        // 1 and 2 were a cluster; 2 lost its disk and founded it anew together with 3.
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

//! Tells the sides of a split ZooKeeper ensemble apart. They have the same
//! [founders](crate::Founding), but reuse each other's zxids.
//!
//! Servers that continue without a quorum of their previous voters record where they left the
//! common history:
//!
//! ```text
//!                     fork
//!   1 2 3 4 5 ─────────●───────▶  4 5      have the fork
//!                      └╌╌╌╌╌╌╌▶  1 2 3    lack it
//! ```
//!
//! They cannot know whether the omitted servers have stopped or continue, so a fork alone rejects
//! no peer. A server that lacks it and has stopped before it is only behind. One that lacks it and
//! has served beyond it has a history of its own.
//!
//! The first leader after the separation creates the fork. Every other server takes its leader's
//! forks once it serves.

use alloc::format;
use alloc::string::String;
use consensus::{Configuration, NodeId, Position, SmallMap};

/// Maximum number of forks to decode. A claim has room for fewer.
const FORKS_MAX: usize = 256;

/// The forks in a server's history, and how far the server has followed that history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Branch {
    /// The last common position of each side's latest fork. A side is named after its lowest voter.
    forks: SmallMap<NodeId, Position>,
    /// The history may have further forks before this position, because Java and earlier releases
    /// record none.
    unknown_before: Position,
    /// A lower bound of the last committed transaction, or the start of a later epoch in which the
    /// server has served.
    served: Position,
    /// A lower bound of the last committed transaction.
    written: Position,
    /// The end of the history, if the server has left its previous voters and has not served since.
    leaving: Option<Position>,
}

impl Branch {
    /// The branch of a history that ends at `end`, and whose forks were not recorded.
    pub fn unknown(end: Position) -> Branch {
        Branch { unknown_before: end, ..Branch::default() }
    }

    /// Whether each of the two histories has a part that the other would overwrite.
    pub fn conflicts_with(&self, other: &Branch) -> bool {
        self.has_passed_fork_of(other) || other.has_passed_fork_of(self)
    }

    fn has_passed_fork_of(&self, other: &Branch) -> bool {
        other.forks.iter().any(|(side, &fork)| {
            let is_lacking =
                self.unknown_before <= fork && self.forks.get(side).is_none_or(|&own| own < fork);
            // An observer that is the last to change sides gives up the writes that it has received
            // meanwhile.
            let has_own_writes = self.written > fork && self.leaving.is_none();
            // A later epoch wins an election even if it has no transactions.
            let would_win = self.served > fork && self.served.epoch > other.served.epoch;
            is_lacking && (has_own_writes || would_win)
        })
    }

    /// Whether one of two servers is configured for a side that omits the other. Zab then keeps
    /// them apart, and needs their notifications to stop a majority that was removed.
    pub fn are_configured_apart(
        one: (NodeId, &Configuration),
        other: (NodeId, &Configuration),
    ) -> bool {
        let omits = |own: &Configuration, (peer, theirs): (NodeId, &Configuration)| {
            !own.contains(peer) && !theirs.is_quorum(|id| own.contains(id))
        };
        omits(one.1, other) || omits(other.1, one)
    }

    /// Records that the server has served up to `served`, and that its log ends at `last`.
    pub fn advance(&mut self, served: Position, last: Position) {
        self.served = self.served.max(served);
        self.written = self.served.min(last);
    }

    /// Records that a release without branches has continued the history up to `end`.
    pub fn set_unknown_before(&mut self, end: Position) {
        self.unknown_before = end;
    }

    /// Lowers the progress to the `end` of a log that has lost data.
    pub fn clamp(&mut self, end: Position) {
        self.served = self.served.min(end);
        self.written = self.written.min(end);
    }

    /// Where the server has left its previous voters, unless it has served since.
    pub fn leaving(&self) -> Option<Position> {
        self.leaving
    }

    pub fn set_leaving(&mut self, end: Option<Position>) {
        self.leaving = end;
    }

    /// The branch that this server has as a leader, if its lowest voter is `side`.
    #[must_use]
    pub fn as_leader(&self, side: NodeId) -> Branch {
        let mut branch = self.clone();
        if let Some(fork) = branch.leaving.take() {
            branch.forks.insert(side, fork);
        }
        branch
    }

    /// Takes the forks of the leader whose history this server now has. Returns whether they
    /// differ.
    pub fn follow(&mut self, leader: &Branch) -> bool {
        let has_changed = self.leaving.is_some()
            || self.forks != leader.forks
            || self.unknown_before != leader.unknown_before;
        *self =
            Branch { served: self.served, written: self.written, leaving: None, ..leader.clone() };
        has_changed
    }

    /// Encodes the branch as `served,written,unknown_before,leaving`, followed by `,side:fork` for
    /// each fork.
    pub(crate) fn encode(&self) -> String {
        let leaving = self.leaving.map(|end| format!("{:x}", end.zxid())).unwrap_or_default();
        let text = format!(
            "{:x},{:x},{:x},{leaving}",
            self.served.zxid(),
            self.written.zxid(),
            self.unknown_before.zxid()
        );
        self.forks
            .iter()
            .fold(text, |text, (side, fork)| format!("{text},{:x}:{:x}", side.0, fork.zxid()))
    }

    pub(crate) fn decode(text: &str) -> Option<Branch> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let position = |digits: &str| hex(digits).map(Position::from_zxid);
        let fork = |field: &str| {
            field
                .split_once(':')
                .and_then(|(side, fork)| Some((NodeId(hex(side)?), position(fork)?)))
        };

        let mut fields = text.split(',');
        Some(Branch {
            served: position(fields.next()?)?,
            written: position(fields.next()?)?,
            unknown_before: position(fields.next()?)?,
            leaving: position(fields.next()?),
            forks: fields.take(FORKS_MAX).map(fork).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORK: Position = Position::new(3, 9);

    /// A server without forks that has served in `epoch`, and whose last transaction is `last`.
    fn served(epoch: u64, last: Position) -> Branch {
        let mut branch = Branch::default();
        branch.advance(last.max(Position::new(epoch, 0)), last);
        branch
    }

    /// Continues `branch` as the leader of `side`, with one transaction in the next epoch.
    fn split(mut branch: Branch, side: u64) -> Branch {
        let last = Position::new(branch.served.epoch + 1, 1);
        branch.set_leaving(Some(branch.served));
        let mut branch = branch.as_leader(NodeId(side));
        branch.advance(last, last);
        branch
    }

    #[test]
    fn omitted_server_conflicts_only_if_it_has_continued() {
        let side = split(served(3, FORK), 4);
        for behind in
            [served(3, FORK), served(2, Position::new(2, 50)), served(4, FORK), Branch::default()]
        {
            assert!(!side.conflicts_with(&behind), "{behind:?}");
        }
        for continued in
            [served(3, Position::new(3, 10)), served(5, FORK), split(served(3, FORK), 1)]
        {
            assert!(
                side.conflicts_with(&continued) && continued.conflicts_with(&side),
                "{continued:?}"
            );
        }
    }

    #[test]
    fn servers_of_one_side_agree_across_several_forks() {
        let first = split(served(3, FORK), 4);
        let mut follower = served(3, FORK);
        assert!(follower.follow(&first) && !follower.follow(&first));
        follower.advance(first.served, first.written);

        for side in [4, 5] {
            let second = split(first.clone(), side);
            assert!(!follower.conflicts_with(&first) && !follower.conflicts_with(&second));

            let mut continued = follower.clone();
            continued.advance(Position::new(4, 2), Position::new(4, 2));
            assert!(continued.conflicts_with(&second));
        }
    }

    #[test]
    fn server_that_may_have_missed_the_fork_is_accepted() {
        for (unknown_before, conflicts) in [(Position::new(4, 0), false), (FORK, true)] {
            let mut peer = served(4, Position::new(4, 7));
            peer.follow(&Branch::unknown(unknown_before));
            assert_eq!(split(served(3, FORK), 4).conflicts_with(&peer), conflicts);
        }
    }

    #[test]
    fn history_that_an_earlier_release_has_continued_may_have_the_fork() {
        let last = Position::new(6, 2);
        let mut peer = served(6, last);
        assert!(split(served(3, FORK), 1).conflicts_with(&peer));

        peer.set_unknown_before(last);
        assert!(!split(served(3, FORK), 1).conflicts_with(&peer));
    }

    #[test]
    fn observer_that_changes_sides_last_is_accepted() {
        let mut observer = served(3, Position::new(3, 20));
        observer.set_leaving(Some(Position::new(3, 20)));
        assert!(!split(served(3, FORK), 4).conflicts_with(&observer));
    }

    #[test]
    fn only_a_side_without_a_quorum_of_the_other_is_configured_apart() {
        let list = |ids: &[u64]| Configuration::of(ids.iter().copied().map(NodeId));
        let are_apart = |one, four| {
            Branch::are_configured_apart((NodeId(1), &list(one)), (NodeId(4), &list(four)))
        };
        let all = &[1, 2, 3, 4, 5][..];
        assert!(are_apart(all, &[4, 5][..]) && are_apart(&[1, 2, 3], &[4, 5]));
        assert!(!are_apart(all, all) && !are_apart(&[1, 2, 3], all));
    }

    #[test]
    fn encoding_round_trips() {
        let mut branch = split(split(Branch::unknown(FORK), 4), 26);
        assert_eq!(branch.encode(), "200000001,200000001,300000009,,4:0,1a:100000001");
        for leaving in [None, Some(FORK)] {
            branch.set_leaving(leaving);
            assert_eq!(Branch::decode(&branch.encode()).as_ref(), Some(&branch));
        }
        assert_eq!(Branch::decode("1,2,3,,4"), None);
    }
}

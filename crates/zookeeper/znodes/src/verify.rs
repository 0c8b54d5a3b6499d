//! Verifies the tree against the digests that the leader sends.

use crate::Tree;
use alloc::collections::VecDeque;
use consensus::Position;

/// The state of digest verification. Every transaction may carry the digest that the tree has after
/// it. A mismatch is counted and recorded, not repaired: like Java's servers, this one keeps
/// running.
#[derive(Debug, Default)]
pub(crate) struct DigestCheck {
    /// After restoring a fuzzy snapshot: the zxid at which the tree becomes consistent, and its
    /// expected digest there.
    pub(crate) fuzzy_until: Option<(i64, u64)>,
    pub(crate) mismatches: u64,
    pub(crate) first_mismatch: Option<Position>,
    /// The digests at every 128th zxid, for the `hash` command.
    pub(crate) log: VecDeque<(Position, u64)>,
}

/// Java: `DataTree.DIGEST_LOG_INTERVAL` and `DIGEST_LOG_LIMIT`.
const LOG_INTERVAL: u64 = 128;
const LOG_LIMIT: usize = 1_024;

impl Tree {
    /// Compares the tree digest at the applied position with the one from the leader or from a
    /// fuzzy snapshot.
    pub(crate) fn check_digest(&mut self, leader_digest: Option<u64>) {
        // After a real mismatch, every transaction would repeat the scan.
        if let Some(expected) = self.verify.expected(self.applied, leader_digest)
            && expected != self.digest
            && self.verify.mismatches == 0
        {
            self.adopt_charset(expected);
        }
        self.verify.check(self.applied, self.digest, leader_digest);
    }
}

impl DigestCheck {
    /// The digest that the tree must have at `position`, if it is known.
    fn expected(&self, position: Position, leader_digest: Option<u64>) -> Option<u64> {
        match self.fuzzy_until {
            Some((until, expected)) if position.zxid() as i64 <= until => {
                (position.zxid() as i64 == until).then_some(expected)
            }
            _ => leader_digest,
        }
    }

    /// Compares the tree digest at `position` with the one that the leader sent.
    fn check(&mut self, position: Position, digest: u64, leader_digest: Option<u64>) {
        if self.fuzzy_until.is_some_and(|(until, _)| until > position.zxid() as i64) {
            return;
        }

        let expected = self.expected(position, leader_digest);
        self.fuzzy_until = None;
        if expected.is_some_and(|expected| expected != digest) {
            self.mismatches += 1;
            self.first_mismatch.get_or_insert(position);
        }
        if position.zxid().is_multiple_of(LOG_INTERVAL) {
            if self.log.len() == LOG_LIMIT {
                self.log.pop_front();
            }
            self.log.push_back((position, digest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verification_is_skipped_while_tree_is_fuzzy() {
        let mut verify = DigestCheck { fuzzy_until: Some((3, 30)), ..DigestCheck::default() };
        verify.check(Position::from_zxid(2), 0, Some(20));
        assert_eq!(verify.mismatches, 0);
        verify.check(Position::from_zxid(3), 30, None);
        assert_eq!(verify.mismatches, 0);
        verify.check(Position::from_zxid(4), 41, Some(40));
        assert_eq!((verify.mismatches, verify.first_mismatch), (1, Some(Position::from_zxid(4))));
    }

    #[test]
    fn every_128th_digest_is_kept() {
        let mut verify = DigestCheck::default();
        for zxid in 1..=256 {
            verify.check(Position::from_zxid(zxid), zxid, None);
        }
        assert_eq!(verify.log, [(Position::from_zxid(128), 128), (Position::from_zxid(256), 256)]);
    }
}

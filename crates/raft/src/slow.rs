//! Handles a slow disk on this member.
//!
//! No timer waits for the disk: a leader whose log write hangs would say "I lead" and write nothing. Only a comparison shows whether another
//! member would do better. Where all disks are slow (a shared volume, a backup at night) the leader stays, however slow they are; where a quorum of
//! the others has long synced what is still open here, it hands over to the best of them:
//!
//! ```text
//!   opened ──────▶ a quorum of the others has it ──────────────────────▶ still open here: hands over
//!     │◀── theirs ──▶│                                                      │
//!     │◀──────────────── an election timeout, and thrice theirs ───────────▶│
//! ```

use crate::mutant::Mutant;
use crate::{Decision, Ineligibility, Raft, StepDownReason};
use consensus::Instant;
use core::time::Duration;

/// So many times what it takes elsewhere, or what it took here before, is too long.
const TIMES: u32 = 3;
/// However long the others took: so many election timeouts after they were done this member is done, too, or leaves.
const TIMEOUTS: u32 = 5;

impl Raft {
    /// When this leader is to leave because of its disk, as far as is known.
    pub(crate) fn disk_deadline(&self) -> Instant {
        let leading = self.role.leading().filter(|leading| leading.transfer.is_none() && !self.is_alone());
        let (Some(_), Some(oldest)) = (leading, self.disk.oldest_append()) else { return Instant::NEVER };
        let timeout = self.config.election_timeout;
        if self.config.is_bent(Mutant::LeavesAnySlowDisk) {
            return oldest.since + timeout;
        }
        let Some(elsewhere) = oldest.elsewhere.filter(|_| !self.config.is_bent(Mutant::StaysWithStuckDisk)) else {
            return Instant::NEVER;
        };
        let as_slow = oldest.since + elsewhere.since(oldest.since) * TIMES;
        (oldest.since + timeout).max(as_slow.min(elsewhere + timeout * TIMEOUTS))
    }

    /// A follower has confirmed entries: perhaps a quorum of the others has now what is still open here.
    pub(crate) fn note_elsewhere(&mut self) {
        let Some(leading) = self.role.leading().filter(|_| self.disk.oldest_append().is_some()) else { return };
        let matched = |id| leading.progress.get(&id).map_or(0, |progress| progress.matched());
        let upto = self.members.reached(matched).unwrap_or(0);
        self.disk.on_elsewhere(upto, self.now);
    }

    /// A leader whose own log write hangs makes room for one whose disk works. Alone it stays: nobody else could lead.
    pub(crate) fn check_disk(&mut self) {
        if !self.checks_quorum() || self.now <= self.disk_deadline() {
            return;
        }
        let Some(oldest) = self.disk.oldest_append() else { return };
        let (lasted, upto) = (self.now.since(oldest.since), oldest.upto);
        let because = StepDownReason::DiskStuck { lasted };
        let tried = self.role.leading_mut().is_some_and(|leading| leading.hands_over.replace(upto) == Some(upto));
        if !tried {
            self.explain(Decision::HandsOver { because });
            self.hand_over();
        }
        if self.role.leading().is_some_and(|leading| leading.transfer.is_none()) {
            self.explain(Decision::SteppedDown { term: self.term, because });
            self.become_follower(None);
        }
    }

    /// How long writes take here, within reason.
    pub(crate) fn usual_write(&self) -> Duration {
        self.disk.usual().min(self.config.election_timeout * 2)
    }

    /// Whether this member could lead now, if it won; says why not.
    pub(crate) fn is_fit(&mut self) -> bool {
        let lasted = self.disk.open_for(self.now);
        let unfit = if self.installing.is_some() {
            Ineligibility::Installing
        } else if lasted > self.config.election_timeout.max(self.usual_write() * TIMES) {
            // It could not vote for itself; and another unsynced vote each time out would pile up.
            Ineligibility::DiskStuck { lasted }
        } else {
            return true;
        };
        self.explain(Decision::DidNotStand(unfit));
        false
    }
}

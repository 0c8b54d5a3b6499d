//! Handles a process pause, for example from VM migration, suspension or CPU starvation.
//!
//! After a pause the clock has jumped, so all peers appear to have timed out. Java counts ticks, which do not advance during a
//! pause (the loop in `Leader.lead`). Here, a server whose timer is long overdue grants its peers another half timeout, enough to
//! process queued messages and receive the next ping replies. The extension is not repeated until the peers have responded, so a
//! persistently slow host still detects failures.

use crate::learner::Stage;
use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Decision, Zab, follow};
use consensus::Instant;
use core::time::Duration;

/// Clamps `time` to at most `age_max` before `now`.
fn at_most(most: Duration, moment: Instant, now: Instant) -> Instant {
    if now.since(moment) > most { now - most } else { moment }
}

impl Zab {
    /// Extends peer and disk timeouts if a timer is so overdue that the process must have been paused.
    pub(crate) fn notice_absence(&mut self) {
        if self.config.is_bent(Mutant::BlamesOthersForAbsence) {
            return;
        }
        let half = self.config.tick / 2;
        let (now, returned) = (self.now, self.returned);
        let (serving, joining) = (self.config.sync_time() / 2, self.config.init_time() / 2);
        let lasted = match &mut self.is {
            RoleState::Leading(leading) if leading.is_established() => {
                let lasted = now.since(leading.half_tick_at);
                let me = self.config.id;
                let heard = |id| id == me || leading.learners.get(&id).is_some_and(|learner| learner.heard >= returned);
                if lasted <= half || !self.lists.is_quorum(heard) {
                    return;
                }
                for learner in leading.learners.values_mut() {
                    let most = if learner.stage == Stage::Serving { serving } else { joining };
                    learner.heard = at_most(most, learner.heard, now);
                }
                for (_, proposed) in &mut leading.proposed {
                    *proposed = at_most(serving, *proposed, now);
                }
                lasted
            }
            RoleState::Following(following) if following.stage == follow::Stage::Serving => {
                let lasted = now.since(following.heard + self.config.sync_time());
                if lasted <= half / 10 || following.heard < returned {
                    return;
                }
                following.heard = at_most(serving, following.heard, now);
                for observer in following.hosted.observers.values_mut() {
                    let most = if observer.stage == Stage::Serving { serving } else { joining };
                    observer.heard = at_most(most, observer.heard, now);
                }
                lasted
            }
            _ => return,
        };
        self.disk.forgive(serving, now);
        self.returned = now;
        self.explain(Decision::WasAway { lasted });
    }
}

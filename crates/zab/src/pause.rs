//! Handles a process pause, for example from VM migration, suspension or CPU starvation.
//!
//! After a pause the clock has jumped, so all peers appear to have timed out. Java counts ticks,
//! which do not advance during a pause (the loop in `Leader.lead`). Here, a server whose timer is
//! long overdue grants its peers another half timeout, enough to process queued messages and
//! receive the next ping replies. The extension is not repeated until the peers have responded, so
//! a persistently slow host still detects failures.

use crate::disk::PersistTracker;
use crate::ensemble::Ensemble;
use crate::learner::Stage;
use crate::outputs::Outputs;
use crate::role::RoleState;
use crate::{Decision, follow};
use consensus::Instant;
use core::time::Duration;

/// Clamps `time` to at most `age_max` before `now`.
fn clamp_age(age_max: Duration, time: Instant, now: Instant) -> Instant {
    if now.since(time) > age_max { now - age_max } else { time }
}

/// Extends peer and disk timeouts if a timer is so overdue that the process must have been paused.
/// Returns whether it was. The previous pause ended at `resumed_at`.
pub(crate) fn detect_pause(
    role: &mut RoleState,
    ensemble: &Ensemble,
    disk: &mut PersistTracker,
    out: &mut Outputs,
    now: Instant,
    resumed_at: Instant,
) -> bool {
    let half_tick = ensemble.config.tick / 2;
    let serving = ensemble.config.sync_timeout() / 2;
    let joining = ensemble.config.init_timeout() / 2;

    let overdue = match role {
        RoleState::Leading(leading) if leading.is_established() => {
            let overdue = now.since(leading.half_tick_at);
            let me = ensemble.config.id;
            let responded = |id| {
                id == me
                    || leading
                        .learners
                        .get(&id)
                        .is_some_and(|learner| learner.last_contact >= resumed_at)
            };
            if overdue <= half_tick || !ensemble.lists.is_quorum(responded) {
                return false;
            }

            for learner in leading.learners.values_mut() {
                let age_max = if learner.stage == Stage::Serving { serving } else { joining };
                learner.last_contact = clamp_age(age_max, learner.last_contact, now);
            }
            for (_, proposed) in &mut leading.proposed {
                *proposed = clamp_age(serving, *proposed, now);
            }
            overdue
        }
        RoleState::Following(following) if following.stage == follow::Stage::Serving => {
            let overdue = now.since(following.last_contact + ensemble.config.sync_timeout());
            if overdue <= half_tick / 10 || following.last_contact < resumed_at {
                return false;
            }

            following.last_contact = clamp_age(serving, following.last_contact, now);
            for observer in following.hosted.observers.values_mut() {
                let age_max = if observer.stage == Stage::Serving { serving } else { joining };
                observer.last_contact = clamp_age(age_max, observer.last_contact, now);
            }
            overdue
        }
        _ => return false,
    };

    disk.clamp_write_ages(serving, now);
    out.explain(Decision::Paused { lasted: overdue });
    true
}

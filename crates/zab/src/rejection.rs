//! Backs off from a leader that keeps rejecting this server.
//!
//! A server that has left its leader looks for one at once: most of the time there is another. But a server may be turned away for good (it is a copy
//! of another one, or what it says makes no sense to the leader), and everybody goes on naming the same leader. So from the second time on it waits
//! before it joins that one again. It votes meanwhile, and follows any other leader: no election waits for it.

use crate::follow::{Following, Stage};
use crate::{Decision, Zab};
use consensus::{Instant, NodeId};
use core::time::Duration;

/// The leader that rejected this server, and the backoff for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RejoinBackoff {
    leader: NodeId,
    /// So often in a row.
    times: u32,
    /// It is not joined before this.
    until: Instant,
}

impl Zab {
    /// The longest backoff. If the leader kept this server for longer, that was not a rejection. A second at ZooKeeper's tickTime.
    fn pause_max(&self) -> Duration {
        self.config.tick / 2
    }

    /// This server leaves its leader: what it thinks of it then.
    pub(crate) fn rebuffed(&self, following: &Following) -> Option<RejoinBackoff> {
        let (leader, max) = (following.elected, self.pause_max());
        if following.stage == Stage::Serving && self.now.since(following.since) >= max {
            return None;
        }
        let earlier = self.rebuff.filter(|rebuff| rebuff.leader == leader && self.now.since(rebuff.until) < max);
        let times = earlier.map_or(0, |rebuff| rebuff.times).saturating_add(1);
        let pause = if times == 1 { Duration::ZERO } else { max.min(max / 20 * 2_u32.saturating_pow(times - 2).min(20)) };
        Some(RejoinBackoff { leader, times, until: self.now + pause })
    }

    /// When a leader may be joined, if not now.
    pub(crate) fn keeps_away_from(&mut self, leader: NodeId) -> Option<Instant> {
        let RejoinBackoff { times, until, .. } =
            self.rebuff.filter(|rebuff| rebuff.leader == leader && rebuff.until > self.now)?;
        if self.asks_again_at(until) {
            self.explain(Decision::KeepsAway { leader, times, pause: until.since(self.now) });
        }
        Some(until)
    }
}

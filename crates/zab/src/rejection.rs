//! Backs off from a leader that keeps rejecting this server.
//!
//! After losing its leader, a server starts an election immediately, which usually yields a new
//! leader. But a leader may reject it permanently, for example as a clone or for protocol
//! violations, while all peers keep reporting that leader. From the second rejection on, the server
//! therefore delays rejoining. It still votes and follows any other leader, so the backoff never
//! delays an election.

use crate::election::{CONNECT_POLLS, Election, ElectionState};
use crate::follow::{Following, Stage};
use crate::{Config, Decision};
use consensus::{Instant, NodeId};
use core::time::Duration;

/// The leader that rejected this server, and the backoff for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RejoinBackoff {
    leader: NodeId,
    /// Number of consecutive rejections.
    times: u32,
    /// Earliest time to rejoin.
    until: Instant,
}

impl Election<'_> {
    /// Returns the end of the backoff for `leader`, if one is active, and schedules the retry.
    pub(crate) fn defer_rejoin(&mut self, leader: NodeId) -> Option<Instant> {
        let RejoinBackoff { times, until, .. } = self
            .election_state
            .rejoin_backoff
            .filter(|backoff| backoff.leader == leader && backoff.until > self.now)?;
        if self.schedule_rejoin(until) {
            self.out.explain(Decision::Backoff { leader, times, pause: until.since(self.now) });
        }
        Some(until)
    }
}

impl ElectionState {
    /// Computes the backoff on leaving a leader. `None` if the connection was healthy.
    pub(crate) fn next_backoff(
        &self,
        following: &Following,
        config: &Config,
        now: Instant,
    ) -> Option<RejoinBackoff> {
        let leader = following.elected;
        let max = backoff_max(config);
        if following.stage == Stage::Serving && now.since(following.since) >= max {
            return None;
        }

        let previous = self
            .rejoin_backoff
            .filter(|backoff| backoff.leader == leader && now.since(backoff.until) < max);
        let times = previous.map_or(0, |backoff| backoff.times).saturating_add(1);

        let is_connecting = matches!(following.stage, Stage::Connecting { .. });
        let delay = match times {
            // The other voters may still report this leader, until they give up too.
            _ if is_connecting
                && now.since(following.since) > config.poll_interval() * CONNECT_POLLS =>
            {
                max
            }
            1 => Duration::ZERO,
            _ => max.min(max / 20 * 2_u32.saturating_pow(times - 2).min(20)),
        };
        Some(RejoinBackoff { leader, times, until: now + delay })
    }
}

/// Maximum backoff: one second at the default tickTime. A connection that lasted longer does not
/// count as a rejection.
fn backoff_max(config: &Config) -> Duration {
    config.tick / 2
}

//! Limits how far the local disk may lag. Entries stay in memory until they are durable.
//!
//! Beyond the limit of early apply (see `apply`), a slow disk makes this server's clients wait, and
//! the driver limits their pending writes. Java never leaves because of its own disk. This server
//! does so only if its clients are better served by a peer:
//!
//! | Server | Condition | Action |
//! |---|---|---|
//! | Serving or leading | No write has completed for syncLimit | Leaves. On an observer, no peer would detect the stall |
//! | Serving | A committed entry has waited for the disk for syncLimit | Leaves, because its clients read stale data |
//! | Serving learner | Twice `inflight_bytes_max` is unsynced | Leaves. If it stopped reading instead, it would miss the pings |
//! | Leader | A write is syncLimit old, and the followers are ahead by `uncommitted_bytes_max` | Steps down |
//! | Synchronizing learner | `inflight_bytes_max` is unsynced | Stops reading, which paces the leader |

use crate::Config;
use crate::log::Log;
use consensus::{Instant, Position};

impl Log {
    /// Whether a synchronizing learner must stop reading.
    pub(crate) fn is_backlogged(&self, config: &Config) -> bool {
        self.unsynced_bytes_upto(self.last()) > config.inflight_bytes_max as u64
    }

    /// When a serving learner must leave its leader.
    pub(crate) fn learner_disk_deadline(&self, config: &Config, now: Instant) -> Instant {
        let bytes_max = (config.inflight_bytes_max as u64).saturating_mul(2);
        if self.unsynced_bytes_upto(self.last()) > bytes_max {
            now
        } else {
            timeout_after(config, self.disk.stalled_since()).min(self.staleness_deadline(config))
        }
    }

    /// When a leader must step down. No peer could replace a sole voter.
    pub(crate) fn leader_disk_deadline(&self, config: &Config) -> Instant {
        if config.configuration.voters.len() == 1 {
            return Instant::NEVER;
        }
        let is_outrun =
            self.unsynced_bytes_upto(self.committed()) > config.uncommitted_bytes_max as u64;
        timeout_after(
            config,
            if is_outrun { self.disk.pending_since() } else { self.disk.stalled_since() },
        )
        .min(self.staleness_deadline(config))
    }

    fn staleness_deadline(&self, config: &Config) -> Instant {
        timeout_after(config, self.disk.behind_since())
    }

    /// Called at the end of each step.
    pub(crate) fn measure_staleness(&mut self, now: Instant, clients_wait: bool) {
        let committed = clients_wait.then_some(self.committed());
        self.disk.track_commit(committed, now);
    }

    pub(crate) fn unsynced_bytes_upto(&self, position: Position) -> u64 {
        let synced = self.disk.synced();
        if position <= synced {
            0
        } else {
            self.history().bytes_upto(position) - self.history().bytes_upto(synced)
        }
    }
}

fn timeout_after(config: &Config, since: Option<Instant>) -> Instant {
    since.map_or(Instant::NEVER, |since| since + config.sync_timeout())
}

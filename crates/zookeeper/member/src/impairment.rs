//! Finds out whether a server's disk keeps it from serving, as the input of [`replica::Availability`].
//!
//! Zab makes such a server leave its leader, and keeps it out of elections. That looks like the start of an election, but its
//! clients must not be [held](crate::hold): the others go on without it.
//!
//! A server that synchronizes with a leader keeps its port open and closes each new session's connection, as Java does. Liveness
//! probes send `ruok` to that port, and a restart would only repeat the synchronization.

use crate::{Connections, ServerView};
use core::time::Duration;
use replica::{Impairment, SpaceLevel};

/// Age of a pending sync from which the disk counts as stalled. It takes the place of a grace period.
const STALLED_SYNC_AGE: Duration = Duration::from_secs(3);

/// `sync_age` is the age of the pending sync of the log.
pub fn disk_impairment(is_serving: bool, space: SpaceLevel, sync_age: Duration) -> Option<Impairment> {
    match space {
        _ if is_serving => None,
        SpaceLevel::Exhausted => Some(Impairment::DiskFull),
        _ => (sync_age >= STALLED_SYNC_AGE).then_some(Impairment::DiskStalled),
    }
}

impl Connections {
    /// Whether the held sessions wait for this server's disk, although there is a leader. If the others
    /// [have a quorum](replica::PeerAbility::has_quorum), the driver must [disconnect](Self::withdraw) the sessions.
    pub fn is_hold_stalled(&self, sync_age: Duration) -> bool {
        self.hold.is_synchronizing() && sync_age >= self.settings.election_hold
    }

    /// Disconnects the held and the read-only sessions of a withdrawn server. Call this between iterations.
    pub fn withdraw(&mut self, view: &ServerView<'_>) {
        self.abandon_hold();
        self.finish_iteration(view);
    }
}

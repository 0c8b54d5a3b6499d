//! Finds out whether a server's disk keeps it from serving, as the input of
//! [`replica::Availability`].
//!
//! Zab makes such a server leave its leader, and keeps it out of elections. That looks like the
//! start of an election, but its clients must not be [held](crate::hold): the others go on without
//! it.
//!
//! Only a full disk closes the client port, because Java then exits. A server that synchronizes
//! with a leader, or whose disk is stalled, answers four-letter words and closes each new session's
//! connection, as a Java server without a leader does.

use crate::{Connections, ServerView};
use core::time::Duration;
use replica::{Impairment, SpaceLevel};

pub fn disk_impairment(is_serving: bool, space: SpaceLevel) -> Option<Impairment> {
    (!is_serving && space == SpaceLevel::Exhausted).then_some(Impairment::DiskFull)
}

impl Connections {
    /// Whether the held sessions wait for this server's disk, although there is a leader. If the
    /// others [have a quorum](replica::PeerAbility::has_quorum), the driver must
    /// [disconnect](Self::withdraw) the sessions.
    pub fn is_hold_stalled(&self, sync_age: Duration) -> bool {
        self.hold.is_synchronizing() && sync_age >= self.settings.election_hold
    }

    /// Disconnects the held and the read-only sessions of a withdrawn server. Call this between
    /// iterations.
    pub fn withdraw(&mut self, view: &ServerView<'_>) {
        self.abandon_hold();
        self.finish_iteration(view);
    }
}

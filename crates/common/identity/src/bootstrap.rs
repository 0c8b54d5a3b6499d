//! Decides whether two initial members with empty directories may bootstrap a cluster together.
//!
//! They cannot tell a first start from the loss of their disks. Only another initial member can, by
//! reporting its data.

/// What a request to the address of another initial member has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FounderState {
    /// It responded, and has never accepted a peer.
    Empty,
    /// Its host responded, but the member does not run there.
    NotRunning,
    /// It responded, and belongs to an earlier bootstrap.
    HasData,
    /// Nothing responded. The member may be paused or partitioned, with all of its data.
    Silent,
}

impl FounderState {
    /// Silence is no evidence of an empty member. A stopped member may have data too, but it looks
    /// like one that is yet to be started, and a majority must be able to start first.
    pub fn permits_bootstrap(self) -> bool {
        matches!(self, FounderState::Empty | FounderState::NotRunning)
    }
}

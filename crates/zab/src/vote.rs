//! Votes and their order.

/// A vote for a leader.
///
/// The derived ordering implements ZooKeeper's `totalOrderPredicate`: epoch, then zxid, then id.
/// The rule that a server with weight 0 is never elected needs the configuration, and is in
/// `ensemble.rs`.
///
/// Fields are signed, as on the wire. They are negative in [`Vote::NONE`], and `zxid` is -1 for an
/// untrusted empty database.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Vote {
    /// The currentEpoch of the proposed leader ("peerEpoch" on the wire).
    pub epoch: i64,
    /// The last transaction in the proposed leader's log, as a zxid.
    pub zxid: i64,
    /// The proposed leader's `myid`.
    pub leader: i64,
}

impl Vote {
    /// An observer's initial vote, which has no candidate. Orders below all other votes.
    pub const NONE: Vote = Vote { epoch: i64::MIN, zxid: i64::MIN, leader: i64::MIN };
}

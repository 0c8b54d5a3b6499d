//! Votes and their order.

/// A vote for a leader.
///
/// The derived order *is* the rule of the election (ZooKeeper's `totalOrderPredicate`): the later epoch is better, then the fresher
/// data, then the larger id. One rule needs the configuration and is in `election.rs`: a server whose weight is 0 is never
/// elected.
///
/// The numbers are signed, as on the wire. They are negative if an observer votes for nobody, and the zxid of a server that does not trust its
/// empty database is -1.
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
    /// An observer's vote. It is smaller than every other.
    pub const NOBODY: Vote = Vote { epoch: i64::MIN, zxid: i64::MIN, leader: i64::MIN };
}

//! Pending client requests.

use consensus::{NodeId, Position, ReadId, SmallMap};

#[derive(Clone, Default)]
pub(crate) struct PendingRequests {
    /// Writes, keyed by the client's member and the assigned log position.
    pub(crate) writes: SmallMap<(NodeId, Position), String>,
    /// Writes relayed by a follower, mapped to the originating observer.
    pub(crate) relayed: SmallMap<(NodeId, bytes::Bytes), NodeId>,
    /// Reads, keyed by the client's member and the read id.
    pub(crate) reads: SmallMap<(NodeId, ReadId), PendingRead>,
    /// Reads proposed as log entries, keyed by entry text.
    pub(crate) log_reads: SmallMap<String, PendingRead>,
    /// Number of reads issued so far.
    pub(crate) read_count: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct PendingRead {
    /// Number of committed entries when the read arrived.
    pub(crate) committed: usize,
}

impl PendingRequests {
    /// Allocates a read id.
    pub(crate) fn new_read(&mut self) -> ReadId {
        self.read_count += 1;
        ReadId(self.read_count)
    }

    /// Drops the requests of member `id`, whose client connections closed when it exited.
    pub(crate) fn drop_member_requests(&mut self, id: NodeId) {
        self.writes.retain(|&(member, _), _| member != id);
        self.reads.retain(|&(member, _), _| member != id);
    }
}

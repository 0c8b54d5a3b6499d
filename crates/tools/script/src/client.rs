//! Clients and their unanswered requests.

use consensus::{NodeId, Position, ReadId, SmallMap};

/// The clients' unanswered requests.
#[derive(Default)]
pub(crate) struct UnansweredRequests {
    /// Writes by the member that was asked and the position that they got in the log.
    pub(crate) writes: SmallMap<(NodeId, Position), String>,
    /// Writes that a follower passes on, and the observer whose client wants each.
    pub(crate) passed_on: SmallMap<(NodeId, bytes::Bytes), NodeId>,
    /// Reads by the member that was asked.
    pub(crate) reads: SmallMap<(NodeId, ReadId), PendingRead>,
    /// Reads that went into the log like writes, by the text of their entry.
    pub(crate) log_reads: SmallMap<String, PendingRead>,
    /// How many reads there were.
    pub(crate) count: u64,
}

/// A read that waits.
#[derive(Clone, Copy)]
pub(crate) struct PendingRead {
    /// How many entries were committed when it arrived.
    pub(crate) committed: usize,
}

impl UnansweredRequests {
    /// The name of a new read.
    pub(crate) fn new_read(&mut self) -> ReadId {
        self.count += 1;
        ReadId(self.count)
    }

    /// `id`'s process is dead, and its clients' connections with it.
    pub(crate) fn lose(&mut self, id: NodeId) {
        self.writes.retain(|&(member, _), _| member != id);
        self.reads.retain(|&(member, _), _| member != id);
    }
}

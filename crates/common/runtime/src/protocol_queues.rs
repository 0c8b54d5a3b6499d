//! Waits for the next turn of a protocol's loop, and gathers what is ready for it.

use crate::task::gather;
use crate::timer::LoopTimer;
use std::future::poll_fn;
use std::task::Poll;
use tokio::sync::mpsc::UnboundedReceiver;

/// The queues that a protocol's loop reads.
pub struct ProtocolInputQueues<Peer, Disk, Replica> {
    /// From the links to other members.
    pub peers: UnboundedReceiver<Peer>,
    /// From the disk's threads.
    pub disk: UnboundedReceiver<Disk>,
    /// From the replica's loop.
    pub replica: UnboundedReceiver<Replica>,
}

/// The inputs of one turn, in the order in which they are handled. The disk comes first: it releases what the protocol has withheld. Peers
/// come before the replica: they may decide where its requests go.
pub struct ProtocolInputBatch<Peer, Disk, Replica> {
    /// See [`ProtocolInputQueues::disk`].
    pub disk: Vec<Disk>,
    /// See [`ProtocolInputQueues::peers`].
    pub peers: Vec<Peer>,
    /// See [`ProtocolInputQueues::replica`].
    pub replica: Vec<Replica>,
    /// Whether the timer has rung.
    pub timeout: bool,
}

impl<Peer, Disk, Replica> Default for ProtocolInputBatch<Peer, Disk, Replica> {
    fn default() -> Self {
        ProtocolInputBatch { disk: Vec::new(), peers: Vec::new(), replica: Vec::new(), timeout: false }
    }
}

impl<Peer, Disk, Replica> ProtocolInputQueues<Peer, Disk, Replica> {
    /// Waits until anything is ready, and adds all that is to `batch`. Without `reads_peers` their messages stay in their queue.
    pub async fn fill(&mut self, batch: &mut ProtocolInputBatch<Peer, Disk, Replica>, timer: &mut LoopTimer, reads_peers: bool) {
        poll_fn(|cx| {
            let peers = reads_peers && gather(&mut self.peers, cx, &mut batch.peers);
            let disk = gather(&mut self.disk, cx, &mut batch.disk);
            let replica = gather(&mut self.replica, cx, &mut batch.replica);
            batch.timeout = timer.has_rung(cx);
            if peers || disk || replica || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

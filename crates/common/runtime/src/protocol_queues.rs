//! Collects the inputs for each iteration of the protocol loop.
//!
//! The protocol stops reading from its peers while more than 256 MiB of entries and peer messages wait for the state machine.

use crate::task::poll_batch;
use crate::timer::LoopTimer;
use std::future::poll_fn;
use std::task::Poll;
use tokio::sync::mpsc::UnboundedReceiver;

/// The input queues of the protocol loop.
pub struct ProtocolInputQueues<Peer, Disk, Replica> {
    /// Messages from peers.
    pub peers: UnboundedReceiver<Peer>,
    /// Messages from the disk threads.
    pub disk: UnboundedReceiver<Disk>,
    /// Messages from the replica loop.
    pub replica: UnboundedReceiver<Replica>,
}

/// The inputs of one iteration, in processing order. Disk completions come first, because they release output that the protocol
/// has withheld. Peer messages precede the replica's, because they may determine where its requests are routed.
pub struct ProtocolInputBatch<Peer, Disk, Replica> {
    /// See [`ProtocolInputQueues::disk`].
    pub disk: Vec<Disk>,
    /// See [`ProtocolInputQueues::peers`].
    pub peers: Vec<Peer>,
    /// See [`ProtocolInputQueues::replica`].
    pub replica: Vec<Replica>,
    /// Whether the timer has fired.
    pub timeout: bool,
}

impl<Peer, Disk, Replica> Default for ProtocolInputBatch<Peer, Disk, Replica> {
    fn default() -> Self {
        ProtocolInputBatch { disk: Vec::new(), peers: Vec::new(), replica: Vec::new(), timeout: false }
    }
}

impl<Peer, Disk, Replica> ProtocolInputQueues<Peer, Disk, Replica> {
    /// Waits for any input, then adds everything that is ready to `batch`. Peer messages stay queued unless `reads_peers` is set.
    pub async fn fill(&mut self, batch: &mut ProtocolInputBatch<Peer, Disk, Replica>, timer: &mut LoopTimer, reads_peers: bool) {
        poll_fn(|cx| {
            let peers = reads_peers && poll_batch(&mut self.peers, cx, &mut batch.peers);
            let disk = poll_batch(&mut self.disk, cx, &mut batch.disk);
            let replica = poll_batch(&mut self.replica, cx, &mut batch.replica);
            batch.timeout = timer.has_fired(cx);
            if peers || disk || replica || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

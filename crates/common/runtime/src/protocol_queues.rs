//! Collects the inputs for each iteration of the protocol loop.

use crate::replica_queue;
use crate::task::poll_batch;
use crate::timer::LoopTimer;
use replica::InputBatch;
use std::future::poll_fn;
use std::task::{Poll, ready};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::coop::poll_proceed;

/// The input queues of the protocol loop.
pub struct ProtocolInputQueues<Peer, Disk, Replica> {
    /// Messages from peers.
    pub peers: UnboundedReceiver<Peer>,
    /// Messages from the disk threads.
    pub disk: UnboundedReceiver<Disk>,
    /// Messages from the replica loop.
    pub replica: replica_queue::Receiver<Replica>,
}

impl<Peer, Disk, Replica> ProtocolInputQueues<Peer, Disk, Replica> {
    /// Waits for any input, then adds everything that is ready to `batch`. Peer messages stay
    /// queued unless `reads_peers` is set. A deferrable message counts as input only if the
    /// protocol `awaits_applied`.
    pub async fn fill(
        &mut self,
        batch: &mut InputBatch<Peer, Disk, Replica>,
        timer: &mut LoopTimer,
        reads_peers: bool,
        awaits_applied: bool,
    ) {
        poll_fn(|cx| {
            // Yield to the peer connections even if the replica never stops sending.
            let budget = ready!(poll_proceed(cx));
            let peers = reads_peers && poll_batch(&mut self.peers, cx, &mut batch.peers);
            let disk = poll_batch(&mut self.disk, cx, &mut batch.disk);
            let replica = self.replica.poll_ready(cx, !awaits_applied);
            batch.timeout = timer.has_fired(cx);
            if peers || disk || replica || batch.timeout {
                budget.made_progress();
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        batch.deferred = self.replica.take(&mut batch.replica);
    }
}

//! Receives a snapshot from the leader. It is written to a file as it arrives, and nothing else is
//! read from the link meanwhile.

use super::QuorumTransport;
use super::socket::{PartitionableSocket, fill};
use crate::peer::inbox::{PeerConnectionId, PeerEvent};
use bytes::{Bytes, BytesMut};
use consensus::{NodeId, Position};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use zookeeper_storage::ReceiveProgress;
use zookeeper_wire::quorum::snapshot::signature;

/// Interval between progress events to the member, which receives nothing else from the leader
/// during the transfer.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A snapshot being received. Each chunk is acknowledged with a progress report.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) bytes: mpsc::Sender<Bytes>,
    pub(crate) progress: mpsc::Receiver<io::Result<ReceiveProgress>>,
}

/// Starts receiving a leader's snapshot at the given position.
pub(crate) type BeginSnapshot = Box<dyn Fn(NodeId, Position) -> IncomingSnapshot + Send + Sync>;

/// Receives a complete snapshot, and leaves any bytes after it in `buffer`.
pub(crate) async fn receive(
    quorum: &QuorumTransport,
    (peer, connection): (NodeId, PeerConnectionId),
    position: Position,
    stream: &PartitionableSocket,
    buffer: &mut BytesMut,
) -> io::Result<()> {
    let mut incoming = (quorum.begin_snapshot)(peer, position);
    let mut last_report = Instant::now();
    let mut report_progress = || {
        if last_report.elapsed() >= PROGRESS_INTERVAL {
            last_report = Instant::now();
            quorum.inbox.put(PeerEvent::SnapshotProgress { peer, connection });
        }
    };

    loop {
        if buffer.is_empty() {
            fill(stream, buffer).await?;
            report_progress();
        }

        let chunk = buffer.split().freeze();
        // If the writer has exited, it has already reported an error or completion.
        let _ = incoming.bytes.send(chunk.clone()).await;

        // The last chunk is slow, because its acknowledgement waits for the tree to be built.
        let progress = loop {
            match timeout(PROGRESS_INTERVAL, incoming.progress.recv()).await {
                Ok(progress) => break progress,
                Err(_) => report_progress(),
            }
        };

        let progress = progress.ok_or_else(|| {
            io::Error::new(ErrorKind::InvalidData, "snapshot writer thread exited")
        })?;
        let ReceiveProgress { consumed, complete } = progress?;
        buffer.extend_from_slice(&chunk[consumed..]);
        if complete {
            return read_signature(stream, buffer).await;
        }
    }
}

/// Consumes and verifies the signature that ends the transfer.
async fn read_signature(stream: &PartitionableSocket, buffer: &mut BytesMut) -> io::Result<()> {
    let signature = signature();
    while buffer.len() < signature.len() {
        fill(stream, buffer).await?;
    }
    if buffer.split_to(signature.len()) == signature {
        Ok(())
    } else {
        Err(io::Error::new(ErrorKind::InvalidData, "missing signature after the snapshot"))
    }
}

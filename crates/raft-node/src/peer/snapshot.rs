//! Streams a snapshot from file to file on a connection of its own, with one chunk in memory.
//!
//! An empty frame ends the data. The receiver responds with an empty frame once it has synced the
//! file.

use super::{Connection, PeerEvent, Purpose, Transport};
use crate::NodeError;
use crate::disk::{
    CHUNK_BYTES_MAX, RECEIVED_SNAPSHOT, ReceivedSnapshot, SnapshotFile, SnapshotHeader,
    SnapshotWriter,
};
use consensus::NodeId;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for one chunk, and for the receiver's final sync.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before a failure is reported, because the protocol retries at once.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Interval between checks of the peer's link during a transfer.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn send(transport: Arc<Transport>, to: NodeId, term: u64) {
    let result = while_connected(&transport, to, stream(&transport, to, term)).await;
    if let Err(error) = &result {
        tracing::warn!(member = transport.shared.options.id, to = to.0, %error, "cannot send a snapshot");
        sleep(RETRY_DELAY).await;
    }
    transport.report(PeerEvent::SnapshotSent { to, delivered: result.is_ok() });
}

async fn stream(transport: &Arc<Transport>, to: NodeId, term: u64) -> io::Result<()> {
    let file = transport.on_disk(|transport| Ok(transport.directory.snapshot())).await?;
    let file = file.expect("the log is compacted only after a snapshot");
    let (mut connection, _) = transport
        .dial(to, Purpose::Snapshot { term, header: SnapshotHeader::clone(&file.header) })
        .await?;

    tracing::info!(
        member = transport.shared.options.id,
        to = to.0,
        index = file.header.index,
        "sending a snapshot"
    );
    let mut reader = file.reader();
    loop {
        let chunk;
        (chunk, reader) = transport.on_disk(move |_| Ok((reader.next_chunk()?, reader))).await?;
        timeout(CHUNK_TIMEOUT, connection.writer.frame(&chunk)).await??;
        if chunk.is_empty() {
            break;
        }
    }
    // Closing a replaced file frees its blocks, which must not delay the protocol's thread.
    tokio::task::spawn_blocking(move || drop((file, reader)));

    connection.reader.silence_max = CHUNK_TIMEOUT;
    connection.reader.frame(0).await.map(drop)
}

pub(super) async fn receive(
    transport: &Arc<Transport>,
    mut connection: Connection,
    from: NodeId,
    term: u64,
    header: SnapshotHeader,
) -> io::Result<()> {
    let permit =
        transport.incoming_snapshot.clone().try_acquire_owned().map_err(io::Error::other)?;
    match store(transport, &mut connection, from, header).await {
        Ok(file) => {
            let received = Box::new(ReceivedSnapshot { file, _permit: permit });
            transport.report(PeerEvent::SnapshotArrived { from, term, received });
            connection.writer.frame(&[]).await
        }
        Err(error) => {
            transport
                .on_disk(|transport| {
                    transport.directory.remove(RECEIVED_SNAPSHOT).map_err(NodeError::disk)
                })
                .await?;
            Err(error)
        }
    }
}

async fn store(
    transport: &Arc<Transport>,
    connection: &mut Connection,
    from: NodeId,
    header: SnapshotHeader,
) -> io::Result<SnapshotFile> {
    let cluster = transport.shared.metadata().cluster();
    let create = move |transport: &Transport| {
        SnapshotWriter::create(&transport.directory.disk, RECEIVED_SNAPSHOT, cluster, header)
    };
    let mut writer = transport.on_disk(create).await?;

    connection.reader.silence_max = CHUNK_TIMEOUT;
    loop {
        let chunk =
            while_connected(transport, from, connection.reader.frame(CHUNK_BYTES_MAX)).await?;
        if chunk.is_empty() {
            return transport.on_disk(|_| writer.finish()).await;
        }
        writer = transport.on_disk(move |_| writer.append(&chunk).map(|()| writer)).await?;
    }
}

/// Ends `work` early if the peer is lost, so that a dead transfer does not block the next one.
async fn while_connected<T>(
    transport: &Transport,
    peer: NodeId,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        match timeout(LINK_CHECK_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => transport.shared.links.process(peer).map_err(io::Error::other)?,
        };
    }
}

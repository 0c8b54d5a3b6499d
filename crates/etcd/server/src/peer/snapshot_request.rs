//! Requests a snapshot from any peer, to replace a corrupt data file.
//!
//! The response carries no data. The peer sends an ordinary snapshot ([`super::snapshot`]) to the
//! member's peer URL, and responds once that transfer has ended. The keyspace thus goes only where
//! a leader would send it, with the same TLS checks.

use super::http::{self, describe_response, read_response};
use super::{Transport, snapshot};
use crate::disk::SnapshotTransfers;
use consensus::NodeId;
use etcd_wire::peer::http::{SERVER_FROM, SNAPSHOT_INDEX_MIN, SNAPSHOT_REQUEST, parse_id};
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use std::time::Duration;
use tracing::info;

/// Timeout for the peer to start sending.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The term of a requested snapshot. The sender need not be the leader, and Raft discards a
/// snapshot without a term if the requester has been repaired in the meantime.
const NO_TERM: u64 = 0;

/// The reason that a peer sent no snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotRequestError {
    #[error("it runs Go etcd")]
    Unsupported,
    #[error("{0}")]
    Failed(String),
}

/// Requests a snapshot at `index_min` or later, and waits until it is received.
pub(crate) async fn send(
    transport: &Transport,
    to: NodeId,
    index_min: u64,
    snapshots: &SnapshotTransfers,
) -> Result<(), SnapshotRequestError> {
    let no_url = || SnapshotRequestError::Failed("its peer URL is unknown".to_owned());
    let peer = transport.peer(to).ok_or_else(no_url)?;
    let (picked, url) = peer.urls.pick().ok_or_else(no_url)?;

    let exchange = async {
        let mut request = http::request(Method::POST, &url, SNAPSHOT_REQUEST, http::empty())?;
        transport.shared.add_request_headers(request.headers_mut());
        request.headers_mut().insert(SNAPSHOT_INDEX_MIN, index_min.into());
        read_response(transport.shared.client.send(request).await?).await
    };

    let start_timeout = transport.shared.client.scaled(START_TIMEOUT);
    let response = tokio::select! {
        response = exchange => response,
        () = no_transfer(snapshots, start_timeout) => Err(http::HttpError::TimedOut(start_timeout)),
    };

    let (head, body) = response.map_err(|error| {
        peer.urls.mark_failed(picked);
        SnapshotRequestError::Failed(error.to_string())
    })?;
    match head.status() {
        StatusCode::NO_CONTENT => Ok(()),
        StatusCode::NOT_FOUND => Err(SnapshotRequestError::Unsupported),
        status => Err(SnapshotRequestError::Failed(describe_response(status, &body))),
    }
}

/// Completes if no transfer starts, or after one has failed. The receiver aborts a stalled
/// transfer.
async fn no_transfer(snapshots: &SnapshotTransfers, start_timeout: Duration) {
    loop {
        tokio::time::sleep(start_timeout).await;
        if !snapshots.is_receiving() {
            return;
        }
    }
}

/// Serves a request whose cluster id and caller were verified.
pub(crate) async fn serve(
    headers: &HeaderMap,
    transport: &Transport,
    source: &SnapshotTransfers,
) -> Result<(), (StatusCode, String)> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let index_min = header(SNAPSHOT_INDEX_MIN).and_then(|index| index.parse::<u64>().ok());
    let (Some(from), Some(index_min)) = (header(SERVER_FROM).and_then(parse_id), index_min) else {
        return Err((
            StatusCode::BAD_REQUEST,
            format!(
                "expected a member id in {SERVER_FROM} and a log index in {SNAPSHOT_INDEX_MIN}"
            ),
        ));
    };

    let peer = transport
        .peer(from)
        .filter(|peer| transport.shared.known_members.is_member(from) && peer.link.is_up());
    let peer = peer.ok_or_else(|| {
        (StatusCode::PRECONDITION_FAILED, format!("{from} is not a connected member"))
    })?;
    let unavailable = |reason| (StatusCode::SERVICE_UNAVAILABLE, reason);
    let _permit = peer
        .snapshot_request
        .try_lock()
        .map_err(|_| unavailable("a snapshot is already being sent".to_owned()))?;

    let index = source.applied_index().await.map_err(|error| unavailable(error.to_string()))?;
    if index < index_min {
        return Err(unavailable(format!(
            "its data file is at index {index}, but index {index_min} is required"
        )));
    }

    let sent = snapshot::try_send(transport, &peer, NO_TERM, source)
        .await
        .map_err(|error| unavailable(error.to_string()))?;
    info!(to = %from, index = sent.position.index, "sent a snapshot to repair a peer's data file");
    Ok(())
}

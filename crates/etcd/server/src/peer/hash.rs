//! HashKV between members: the client side and the server side.

use super::TransportState;
use super::http::{HttpError, describe_response, full, read_response, request};
use bytes::Bytes;
use consensus::NodeId;
use etcd_wire::json::{self, HashKvHeader, PeerHashKvRequest, PeerHashKvResponse};
use etcd_wire::peer::http::{HASH_KV, Rejection};
use etcd_wire::url::Url;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};
use keyspace::{HashKv, KeyspaceError};
use std::time::Duration;

/// An error fetching a peer's hash.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerHashError {
    #[error("the peer has compacted that revision")]
    Compacted,
    #[error("the peer has not reached that revision yet")]
    FutureRevision,
    #[error("the peer belongs to another cluster")]
    OtherCluster,
    #[error("the peer has no usable URL")]
    NoUrl,
    #[error(transparent)]
    Unreachable(#[from] HttpError),
    /// Any other error response, or an invalid one.
    #[error("{0}")]
    Rejected(String),
}

/// Fetches a member's hash, trying its URLs in order.
pub(crate) async fn fetch(
    shared: &TransportState,
    member: NodeId,
    urls: &[Url],
    revision: i64,
    timeout: Duration,
) -> Result<HashKv, PeerHashError> {
    let mut last_error = PeerHashError::NoUrl;
    for url in urls {
        let result = tokio::time::timeout(timeout, fetch_from(shared, member, url, revision)).await;
        match result.unwrap_or(Err(HttpError::TimedOut(timeout).into())) {
            Ok(hash) => return Ok(hash),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn fetch_from(
    shared: &TransportState,
    member: NodeId,
    url: &Url,
    revision: i64,
) -> Result<HashKv, PeerHashError> {
    let query = full(json::to_string(&PeerHashKvRequest { revision }).into());
    // Go etcd uses a GET with a body.
    let mut request = request(Method::GET, url, HASH_KV, query)?;
    // Omit the member id. It would trigger a probe of this member's address, which is not yet
    // served during the initial corruption check.
    shared.identity.add_cluster_id(request.headers_mut());
    shared.identity.add_pod(request.headers_mut());
    shared.known_members.add_header(request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));

    let (head, body) = read_response(shared.client.send(request).await?).await?;
    shared
        .verify_history(member, head.headers())
        .await
        .map_err(|error| PeerHashError::Rejected(error.to_string()))?;

    let text = String::from_utf8_lossy(&body);
    let contains = |error: KeyspaceError| text.contains(error_text(&error));
    match head.status() {
        StatusCode::OK => {}
        StatusCode::BAD_REQUEST if contains(KeyspaceError::Compacted) => {
            return Err(PeerHashError::Compacted);
        }
        StatusCode::BAD_REQUEST if contains(KeyspaceError::FutureRevision) => {
            return Err(PeerHashError::FutureRevision);
        }
        StatusCode::PRECONDITION_FAILED
            if text.contains(Rejection::ClusterIdMismatch.body().trim_end()) =>
        {
            return Err(PeerHashError::OtherCluster);
        }
        status => return Err(PeerHashError::Rejected(describe_response(status, &body))),
    }

    let response: PeerHashKvResponse = json::from_slice("a HashKV response", &body)
        .map_err(|malformed| PeerHashError::Rejected(malformed.to_string()))?;
    Ok(HashKv {
        revision: response.header.revision,
        hash: response.hash,
        compact_revision: response.compact_revision,
        hash_revision: if revision == 0 { response.header.revision } else { revision },
    })
}

/// Parses the revision from a request body.
pub(crate) fn requested_revision(body: &Bytes) -> Option<i64> {
    json::from_slice::<PeerHashKvRequest>("a HashKV request", body).ok().map(|query| query.revision)
}

/// Encodes the response as Go's json.Marshal does.
pub(crate) fn encode_response(hash: &HashKv) -> String {
    let HashKv { revision, hash, compact_revision, .. } = *hash;
    json::to_string(&PeerHashKvResponse {
        header: HashKvHeader { revision },
        hash,
        compact_revision,
    })
}

/// Returns the error text that Go members match on.
pub(crate) fn error_text(error: &KeyspaceError) -> &'static str {
    match error {
        KeyspaceError::Compacted => "mvcc: required revision has been compacted",
        KeyspaceError::FutureRevision => "mvcc: required revision is a future revision",
        _ => "mvcc: no checksum",
    }
}

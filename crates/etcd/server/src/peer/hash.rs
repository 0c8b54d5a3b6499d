//! HashKV between members: the client side and the server side.

use super::TransportState;
use super::http::{HttpError, full, refusal, request, whole};
use bytes::Bytes;
use consensus::NodeId;
use etcd_wire::json::{self, HashKvAnswer, HashKvHeader, HashKvQuestion};
use etcd_wire::peer::http::{HASH_KV, Refusal};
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
    Nowhere,
    #[error(transparent)]
    Unreached(#[from] HttpError),
    /// Any other error response, or an invalid one.
    #[error("{0}")]
    Refused(String),
}

/// Fetches a member's hash, trying its URLs in order.
pub(crate) async fn ask(
    shared: &TransportState,
    member: NodeId,
    urls: &[Url],
    revision: i64,
    patience: Duration,
) -> Result<HashKv, PeerHashError> {
    let mut last = PeerHashError::Nowhere;
    for url in urls {
        let asked = tokio::time::timeout(patience, ask_at(shared, member, url, revision)).await;
        match asked.unwrap_or(Err(HttpError::TimedOut(patience).into())) {
            Ok(hash) => return Ok(hash),
            Err(why) => last = why,
        }
    }
    Err(last)
}

async fn ask_at(shared: &TransportState, member: NodeId, url: &Url, revision: i64) -> Result<HashKv, PeerHashError> {
    let question = full(json::to_string(&HashKvQuestion { revision }).into());
    // Go etcd uses a GET with a body.
    let mut request = request(Method::GET, url, HASH_KV, question)?;
    // Omit the member id. It would trigger a probe of this member's address, which is not yet served during the initial
    // corruption check.
    shared.identity.put_cluster(request.headers_mut());
    shared.known_members.put_on(request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let (head, body) = whole(shared.client.ask(request).await?).await?;
    shared.answered(member, head.headers()).await.map_err(|stranger| PeerHashError::Refused(stranger.to_string()))?;
    let text = String::from_utf8_lossy(&body);
    let contains = |error: KeyspaceError| text.contains(words(&error));
    match head.status() {
        StatusCode::OK => {}
        StatusCode::BAD_REQUEST if contains(KeyspaceError::Compacted) => return Err(PeerHashError::Compacted),
        StatusCode::BAD_REQUEST if contains(KeyspaceError::FutureRevision) => return Err(PeerHashError::FutureRevision),
        StatusCode::PRECONDITION_FAILED if text.contains(Refusal::ClusterIdMismatch.body().trim_end()) => {
            return Err(PeerHashError::OtherCluster);
        }
        status => return Err(PeerHashError::Refused(refusal(status, &body))),
    }
    let answer: HashKvAnswer =
        json::from_slice("a HashKV response", &body).map_err(|malformed| PeerHashError::Refused(malformed.to_string()))?;
    Ok(HashKv {
        revision: answer.header.revision,
        hash: answer.hash,
        compact_revision: answer.compact_revision,
        hash_revision: if revision == 0 { answer.header.revision } else { revision },
    })
}

/// Parses the revision from a request body.
pub(crate) fn asked(body: &Bytes) -> Option<i64> {
    json::from_slice::<HashKvQuestion>("a HashKV request", body).ok().map(|question| question.revision)
}

/// Encodes the response as Go's json.Marshal does.
pub(crate) fn answer(hash: &HashKv) -> String {
    let HashKv { revision, hash, compact_revision, .. } = *hash;
    json::to_string(&HashKvAnswer { header: HashKvHeader { revision }, hash, compact_revision })
}

/// Returns the error text that Go members match on.
pub(crate) fn words(error: &KeyspaceError) -> &'static str {
    match error {
        KeyspaceError::Compacted => "mvcc: required revision has been compacted",
        KeyspaceError::FutureRevision => "mvcc: required revision is a future revision",
        _ => "mvcc: no checksum",
    }
}

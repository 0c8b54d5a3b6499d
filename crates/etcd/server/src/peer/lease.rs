//! Lease queries that a follower forwards to the leader (Go's server/lease/leasehttp).
//!
//! Each is a POST with protobuf bodies. Errors are one line of text, as written by Go's http.Error.
//! A 404 is a definitive result: the lease does not exist.
//!
//! `/leases/batch` is Quorate's addition. Both bodies are arrays of big-endian `i64`: the request
//! has lease ids, and the response has a TTL for each, 0 for an unknown lease, or
//! [`etcd_member::RENEW_SEPARATELY`]. If the request has the header [`UNCONFIRMED`], the leader may
//! skip its quorum check. It then appends its term to the TTLs. Earlier releases ignore the header.

use super::http::{HttpError, full, read_response_limited, request};
use super::{Peer, TransportState};
use bytes::Bytes;
use consensus::NodeId;
use etcd_member::RenewedBatch;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use etcd_wire::peer::http::{LEASES, LEASES_BATCH, LEASES_INTERNAL, PROTOBUF};
use etcd_wire::url::Url;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use keyspace::TimeToLiveResult;
use prost::Message;
use tracing::debug;

/// Maximum response size. A response may list a million short keys attached to one lease.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of leases in a batch.
pub(crate) const BATCH_LEASES_MAX: usize = 4096;
/// Marks a batch that the follower confirms itself.
pub(crate) const UNCONFIRMED: &str = "x-quorate-unconfirmed";

/// Sends a query to `leader` at `url`. Returns `None` if there is no usable response.
pub(crate) async fn query_leader(
    shared: &TransportState,
    leader: NodeId,
    url: &Url,
    query: LeaseQuery,
) -> Option<LeaderReply> {
    let to = (leader, url);
    match query {
        LeaseQuery::Renew { id } => {
            let request = pb::LeaseKeepAliveRequest { id };
            let renewed = |response: pb::LeaseKeepAliveResponse| {
                (response.id == id).then_some(LeaderReply::Renewed(response.ttl))
            };
            post(shared, to, LEASES, request.encode_to_vec(), renewed).await
        }
        LeaseQuery::TimeToLive { id, keys } => {
            let request = LeaseInternalRequest {
                lease_time_to_live_request: Some(pb::LeaseTimeToLiveRequest { id, keys }),
            };
            let to_reply = |response: LeaseInternalResponse| {
                response.lease_time_to_live_response.filter(|a| a.id == id).map(lease)
            };
            post(shared, to, LEASES_INTERNAL, request.encode_to_vec(), to_reply).await
        }
    }
}

/// Renews `ids` at `leader`.
pub(crate) async fn renew_batch(
    shared: &TransportState,
    leader: &Peer,
    ids: &[i64],
    confirmed_by: ConfirmedBy,
) -> Result<BatchReply, BatchError> {
    let (attempt, url) = leader.urls.begin_attempt().ok_or(BatchError::Failed)?;
    let header = (confirmed_by == ConfirmedBy::Follower)
        .then(|| (HeaderName::from_static(UNCONFIRMED), "1"));
    let response =
        exchange(shared, (leader.id, &url), LEASES_BATCH, header, encode_batch(ids)).await;
    if response.is_some() {
        attempt.succeed();
    }

    match response {
        Some((StatusCode::OK, body)) => {
            decode_reply(&body, ids.len()).ok_or(BatchError::Unsupported)
        }
        Some((StatusCode::NOT_FOUND, _)) => Err(BatchError::Unsupported),
        _ => Err(BatchError::Failed),
    }
}

pub(crate) fn encode_reply(batch: &RenewedBatch, confirmed_by: ConfirmedBy) -> Vec<u8> {
    let mut body = encode_batch(&batch.ttls);
    if confirmed_by == ConfirmedBy::Follower {
        body.extend(batch.term.to_be_bytes());
    }
    body
}

fn decode_reply(body: &[u8], leases: usize) -> Option<BatchReply> {
    let (ttls, term) = body.split_at_checked(leases * size_of::<i64>())?;
    let ttls = decode_batch(ttls)?;
    if term.is_empty() {
        return Some(BatchReply::Confirmed(ttls));
    }
    Some(BatchReply::Unconfirmed(RenewedBatch {
        term: u64::from_be_bytes(term.try_into().ok()?),
        ttls,
    }))
}

fn encode_batch(numbers: &[i64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

pub(crate) fn decode_batch(body: &[u8]) -> Option<Vec<i64>> {
    let (numbers, rest) = body.as_chunks();
    (rest.is_empty() && numbers.len() <= BATCH_LEASES_MAX)
        .then(|| numbers.iter().copied().map(i64::from_be_bytes).collect())
}

fn lease(response: pb::LeaseTimeToLiveResponse) -> LeaderReply {
    let pb::LeaseTimeToLiveResponse { id, ttl, granted_ttl, keys, .. } = response;
    LeaderReply::Lease(TimeToLiveResult {
        id,
        granted_ttl,
        remaining_ttl: 0,
        expires_in: Some(ttl),
        keys,
    })
}

/// Posts `body` and maps the response to a [`LeaderReply`], if possible.
async fn post<A: Message + Default>(
    shared: &TransportState,
    (leader, url): (NodeId, &Url),
    path: &str,
    body: Vec<u8>,
    to_reply: impl FnOnce(A) -> Option<LeaderReply>,
) -> Option<LeaderReply> {
    let (status, body) =
        exchange(shared, (leader, url), path, Some((CONTENT_TYPE, PROTOBUF)), body).await?;
    match status {
        StatusCode::OK => A::decode(body).ok().and_then(to_reply),
        StatusCode::NOT_FOUND => Some(LeaderReply::NoLease),
        // Go leaders also return this status, after one second.
        StatusCode::REQUEST_TIMEOUT => Some(LeaderReply::Expired),
        status => {
            debug!(%url, path, %status, text = %String::from_utf8_lossy(&body).trim_end(), "the leader rejected a lease query");
            None
        }
    }
}

async fn exchange(
    shared: &TransportState,
    (leader, url): (NodeId, &Url),
    path: &str,
    header: Option<(HeaderName, &'static str)>,
    body: Vec<u8>,
) -> Option<(StatusCode, Bytes)> {
    let response = async {
        let mut request = request(Method::POST, url, path, full(body.into()))?;
        shared.add_request_headers(request.headers_mut());
        if let Some((name, value)) = header {
            request.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        let (head, body) =
            read_response_limited(RESPONSE_BYTES_MAX, shared.client.send(request).await?).await?;
        shared
            .verify_history(leader, head.headers())
            .await
            .map_err(|error| HttpError::Failed(error.to_string()))?;
        Ok::<_, HttpError>((head.status(), body))
    };
    response
        .await
        .inspect_err(
            |error| debug!(%url, path, %error, "failed to forward a lease query to the leader"),
        )
        .ok()
}

/// The member that checks with a quorum that the leader of a batch has not been deposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConfirmedBy {
    Leader,
    Follower,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum BatchReply {
    /// The final TTLs.
    Confirmed(Vec<i64>),
    Unconfirmed(RenewedBatch),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchError {
    /// The leader is Go etcd.
    Unsupported,
    Failed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseQuery {
    /// A keep-alive.
    Renew { id: i64 },
    TimeToLive {
        id: i64,
        /// Whether to list the attached keys.
        keys: bool,
    },
}

/// The leader's reply to a lease query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaderReply {
    /// The lease does not exist.
    NoLease,
    /// The new TTL, in seconds.
    Renewed(i64),
    /// The lease has expired but is not revoked yet. A lagging leader gives the same reply. The
    /// caller should retry.
    Expired,
    /// The lease's details, including its remaining TTL.
    Lease(TimeToLiveResult),
}

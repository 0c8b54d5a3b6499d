//! Serves the lease queries that followers forward to the leader.

use crate::cluster::lessor::{LeaseQueryForwarder, LocalLeaseQueryError};
use crate::peer::lease::{
    ConfirmedBy, LeaderReply, LeaseQuery, UNCONFIRMED, decode_batch, encode_reply,
};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use hyper::{HeaderMap, StatusCode};
use keyspace::TimeToLiveResult;
use prost::Message;
use tokio::time::timeout;

/// The reply to a peer's lease query: a body, or an error status with its text.
pub(super) type LeaseReply = Result<Bytes, (StatusCode, &'static str)>;

const NOT_FOUND: (StatusCode, &str) = (StatusCode::NOT_FOUND, "lease not found\n");
const NOT_PRIMARY: &str = "not a primary lessor\n";
const UNREADABLE: (StatusCode, &str) = (StatusCode::BAD_REQUEST, "error unmarshalling request\n");
const TIMED_OUT: (StatusCode, &str) =
    (StatusCode::REQUEST_TIMEOUT, "waiting for node to catch up its applied index has timed out\n");

/// Handles `/leases`.
pub(super) async fn renew(body: Bytes, lessor: &LeaseQueryForwarder) -> LeaseReply {
    let pb::LeaseKeepAliveRequest { id } = Message::decode(body).map_err(|_| UNREADABLE)?;
    match with_timeout(
        lessor,
        lessor.query_local(LeaseQuery::Renew { id }),
        StatusCode::BAD_REQUEST,
    )
    .await?
    {
        LeaderReply::Renewed(ttl) => {
            Ok(pb::LeaseKeepAliveResponse { header: None, id, ttl }.encode_to_vec().into())
        }
        // Go members retry on this status. Waiting for the revocation would block other queries.
        LeaderReply::Expired => Err(TIMED_OUT),
        _ => Err(NOT_FOUND),
    }
}

/// Handles `/leases/batch`.
pub(super) async fn renew_batch(
    headers: &HeaderMap,
    body: Bytes,
    lessor: &LeaseQueryForwarder,
) -> LeaseReply {
    let ids = decode_batch(&body).ok_or(UNREADABLE)?;
    let confirmed_by =
        if headers.contains_key(UNCONFIRMED) { ConfirmedBy::Follower } else { ConfirmedBy::Leader };
    let batch =
        with_timeout(lessor, lessor.renew_batch_local(ids, confirmed_by), StatusCode::BAD_REQUEST)
            .await?;
    Ok(encode_reply(&batch, confirmed_by).into())
}

/// Handles `/leases/internal`.
pub(super) async fn time_to_live(body: Bytes, lessor: &LeaseQueryForwarder) -> LeaseReply {
    let request = LeaseInternalRequest::decode(body).map_err(|_| UNREADABLE)?;
    let pb::LeaseTimeToLiveRequest { id, keys } =
        request.lease_time_to_live_request.ok_or(UNREADABLE)?;
    let LeaderReply::Lease(lease) = with_timeout(
        lessor,
        lessor.query_local(LeaseQuery::TimeToLive { id, keys }),
        StatusCode::INTERNAL_SERVER_ERROR,
    )
    .await?
    else {
        return Err(NOT_FOUND);
    };
    let TimeToLiveResult { granted_ttl, expires_in: left, keys, .. } = lease;
    let header = Some(pb::ResponseHeader::default());
    let response = pb::LeaseTimeToLiveResponse {
        header,
        id,
        ttl: left.unwrap_or_default(),
        granted_ttl,
        keys,
    };
    Ok(LeaseInternalResponse { lease_time_to_live_response: Some(response) }.encode_to_vec().into())
}

async fn with_timeout<T>(
    lessor: &LeaseQueryForwarder,
    query: impl Future<Output = Result<T, LocalLeaseQueryError>>,
    not_primary: StatusCode,
) -> Result<T, (StatusCode, &'static str)> {
    match timeout(lessor.timeout, query).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(LocalLeaseQueryError::NotLeader)) => Err((not_primary, NOT_PRIMARY)),
        Ok(Err(LocalLeaseQueryError::NoResponse(_))) | Err(_) => Err(TIMED_OUT),
    }
}

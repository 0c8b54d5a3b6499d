//! Lease queries between members: a follower asks the leader (Go's server/lease/leasehttp).
//!
//! A POST each, the bodies protobuf. What the leader refuses says why in a line of text, as Go's http.Error writes it; 404 is the
//! one refusal that is an answer: there is no such lease.

use super::TransportState;
use super::http::{HttpError, full, request, whole_up_to};
use consensus::NodeId;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use etcd_wire::peer::http::{LEASES, LEASES_INTERNAL, PROTOBUF};
use etcd_wire::url::Url;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};
use keyspace::TimeToLiveAnswer;
use prost::Message;
use tracing::debug;

/// The largest answer that is read: a lease's keys are in it, which may be a million short ones.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Asks `leader` at `url`; `None` if it does not say.
pub(crate) async fn ask(shared: &TransportState, leader: NodeId, url: &Url, question: LeaseQuery) -> Option<LeaderReply> {
    let to = (leader, url);
    match question {
        LeaseQuery::Renew { id } => {
            let asked = pb::LeaseKeepAliveRequest { id };
            let renewed = |answer: pb::LeaseKeepAliveResponse| (answer.id == id).then_some(LeaderReply::Renewed(answer.ttl));
            post(shared, to, LEASES, asked.encode_to_vec(), renewed).await
        }
        LeaseQuery::Look { id, keys } => {
            let asked = LeaseInternalRequest { lease_time_to_live_request: Some(pb::LeaseTimeToLiveRequest { id, keys }) };
            let looked = |answer: LeaseInternalResponse| answer.lease_time_to_live_response.filter(|a| a.id == id).map(lease);
            post(shared, to, LEASES_INTERNAL, asked.encode_to_vec(), looked).await
        }
    }
}

fn lease(answer: pb::LeaseTimeToLiveResponse) -> LeaderReply {
    let pb::LeaseTimeToLiveResponse { id, ttl, granted_ttl, keys, .. } = answer;
    LeaderReply::Lease(TimeToLiveAnswer { id, granted_ttl, remaining_ttl: 0, left: Some(ttl), keys })
}

/// The word that an answer or a refusal stands for, if there is one.
async fn post<A: Message + Default>(
    shared: &TransportState,
    (leader, url): (NodeId, &Url),
    path: &str,
    body: Vec<u8>,
    word: impl FnOnce(A) -> Option<LeaderReply>,
) -> Option<LeaderReply> {
    let answered = async {
        let mut request = request(Method::POST, url, path, full(body.into()))?;
        shared.introduce(request.headers_mut());
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        let answer = whole_up_to(ANSWER_BYTES_MAX, shared.client.ask(request).await?).await?;
        shared.answered(leader, answer.0.headers()).await.map_err(|stranger| HttpError::Failed(stranger.to_string()))?;
        Ok::<_, HttpError>(answer)
    };
    let (head, body) = match answered.await {
        Ok(answer) => answer,
        Err(error) => {
            debug!(%url, path, %error, "could not ask the leader about a lease");
            return None;
        }
    };
    match head.status() {
        StatusCode::OK => A::decode(body).ok().and_then(word),
        StatusCode::NOT_FOUND => Some(LeaderReply::NoLease),
        // Go's leaders say so, too, after a second.
        StatusCode::REQUEST_TIMEOUT => Some(LeaderReply::Expired),
        status => {
            debug!(%url, path, %status, text = %String::from_utf8_lossy(&body).trim_end(), "the leader said nothing about a lease");
            None
        }
    }
}

/// A query about a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseQuery {
    /// A sign of life.
    Renew {
        /// For which lease.
        id: i64,
    },
    /// How long it has left.
    Look {
        /// Which lease.
        id: i64,
        /// With its keys.
        keys: bool,
    },
}

/// The leader's reply to a lease query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaderReply {
    /// There is no such lease.
    NoLease,
    /// It lives for so many seconds from now on.
    Renewed(i64),
    /// The lease has expired but is not revoked yet. A lagging leader gives the same reply. The caller should retry.
    Expired,
    /// It is like this; how long it has left is known.
    Lease(TimeToLiveAnswer),
}

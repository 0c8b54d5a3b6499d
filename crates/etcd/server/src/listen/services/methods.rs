//! Per-RPC metrics: the list of counted RPCs, under the names that etcd's clients call, and their counters.
//!
//! ```text
//!   call ──▶ started ──▶ request's bytes ──▶ service ──▶ answer's bytes ──▶ handled, with its code
//! ```
//!
//! A call has been handled when its answer's last byte was taken, or nobody takes it any more: a watch may be open for weeks.

use super::super::metrics::{Metrics, RpcCounters, RpcMethodLabels, ShardedCounter};
use super::messages::MessageCounter;
use bytes::Bytes;
use etcd_wire::transcode::{MessageType, MethodDescriptor};
use hyper::Response;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tonic::Status;
use tonic::body::Body;

/// The code of a call that ended well.
const OK: &str = "OK";

const UNARY: &str = "unary";
const SERVER_STREAM: &str = "server_stream";
const BIDI_STREAM: &str = "bidi_stream";

const fn rpc(path: &'static str, grpc_service: &'static str, grpc_method: &'static str) -> (&'static str, RpcMethodLabels) {
    (path, RpcMethodLabels { grpc_method, grpc_service, grpc_type: UNARY })
}

const fn stream(
    path: &'static str,
    grpc_service: &'static str,
    grpc_method: &'static str,
    grpc_type: &'static str,
) -> (&'static str, RpcMethodLabels) {
    (path, RpcMethodLabels { grpc_method, grpc_service, grpc_type })
}

/// Those of the services that are built.
const RPCS: [(&str, RpcMethodLabels); 48] = [
    rpc("/etcdserverpb.KV/Range", "etcdserverpb.KV", "Range"),
    rpc("/etcdserverpb.KV/Put", "etcdserverpb.KV", "Put"),
    rpc("/etcdserverpb.KV/DeleteRange", "etcdserverpb.KV", "DeleteRange"),
    rpc("/etcdserverpb.KV/Txn", "etcdserverpb.KV", "Txn"),
    rpc("/etcdserverpb.KV/Compact", "etcdserverpb.KV", "Compact"),
    stream("/etcdserverpb.KV/RangeStream", "etcdserverpb.KV", "RangeStream", SERVER_STREAM),
    stream("/etcdserverpb.Watch/Watch", "etcdserverpb.Watch", "Watch", BIDI_STREAM),
    rpc("/etcdserverpb.Lease/LeaseGrant", "etcdserverpb.Lease", "LeaseGrant"),
    rpc("/etcdserverpb.Lease/LeaseRevoke", "etcdserverpb.Lease", "LeaseRevoke"),
    stream("/etcdserverpb.Lease/LeaseKeepAlive", "etcdserverpb.Lease", "LeaseKeepAlive", BIDI_STREAM),
    rpc("/etcdserverpb.Lease/LeaseTimeToLive", "etcdserverpb.Lease", "LeaseTimeToLive"),
    rpc("/etcdserverpb.Lease/LeaseLeases", "etcdserverpb.Lease", "LeaseLeases"),
    rpc("/etcdserverpb.Cluster/MemberAdd", "etcdserverpb.Cluster", "MemberAdd"),
    rpc("/etcdserverpb.Cluster/MemberRemove", "etcdserverpb.Cluster", "MemberRemove"),
    rpc("/etcdserverpb.Cluster/MemberUpdate", "etcdserverpb.Cluster", "MemberUpdate"),
    rpc("/etcdserverpb.Cluster/MemberList", "etcdserverpb.Cluster", "MemberList"),
    rpc("/etcdserverpb.Cluster/MemberPromote", "etcdserverpb.Cluster", "MemberPromote"),
    rpc("/etcdserverpb.Maintenance/Status", "etcdserverpb.Maintenance", "Status"),
    rpc("/etcdserverpb.Maintenance/Alarm", "etcdserverpb.Maintenance", "Alarm"),
    rpc("/etcdserverpb.Maintenance/Defragment", "etcdserverpb.Maintenance", "Defragment"),
    rpc("/etcdserverpb.Maintenance/Hash", "etcdserverpb.Maintenance", "Hash"),
    rpc("/etcdserverpb.Maintenance/HashKV", "etcdserverpb.Maintenance", "HashKV"),
    rpc("/etcdserverpb.Maintenance/MoveLeader", "etcdserverpb.Maintenance", "MoveLeader"),
    stream("/etcdserverpb.Maintenance/Snapshot", "etcdserverpb.Maintenance", "Snapshot", SERVER_STREAM),
    rpc("/etcdserverpb.Auth/Authenticate", "etcdserverpb.Auth", "Authenticate"),
    rpc("/etcdserverpb.Auth/AuthStatus", "etcdserverpb.Auth", "AuthStatus"),
    rpc("/etcdserverpb.Auth/AuthEnable", "etcdserverpb.Auth", "AuthEnable"),
    rpc("/etcdserverpb.Auth/AuthDisable", "etcdserverpb.Auth", "AuthDisable"),
    rpc("/etcdserverpb.Auth/UserList", "etcdserverpb.Auth", "UserList"),
    rpc("/etcdserverpb.Auth/UserGet", "etcdserverpb.Auth", "UserGet"),
    rpc("/etcdserverpb.Auth/UserDelete", "etcdserverpb.Auth", "UserDelete"),
    rpc("/etcdserverpb.Auth/UserChangePassword", "etcdserverpb.Auth", "UserChangePassword"),
    rpc("/etcdserverpb.Auth/UserGrantRole", "etcdserverpb.Auth", "UserGrantRole"),
    rpc("/etcdserverpb.Auth/UserRevokeRole", "etcdserverpb.Auth", "UserRevokeRole"),
    rpc("/etcdserverpb.Auth/RoleList", "etcdserverpb.Auth", "RoleList"),
    rpc("/etcdserverpb.Auth/RoleGet", "etcdserverpb.Auth", "RoleGet"),
    rpc("/etcdserverpb.Auth/RoleDelete", "etcdserverpb.Auth", "RoleDelete"),
    rpc("/etcdserverpb.Auth/RoleGrantPermission", "etcdserverpb.Auth", "RoleGrantPermission"),
    rpc("/etcdserverpb.Auth/RoleRevokePermission", "etcdserverpb.Auth", "RoleRevokePermission"),
    rpc("/v3lockpb.Lock/Lock", "v3lockpb.Lock", "Lock"),
    rpc("/v3lockpb.Lock/Unlock", "v3lockpb.Lock", "Unlock"),
    rpc("/v3electionpb.Election/Campaign", "v3electionpb.Election", "Campaign"),
    rpc("/v3electionpb.Election/Proclaim", "v3electionpb.Election", "Proclaim"),
    rpc("/v3electionpb.Election/Leader", "v3electionpb.Election", "Leader"),
    stream("/v3electionpb.Election/Observe", "v3electionpb.Election", "Observe", SERVER_STREAM),
    rpc("/v3electionpb.Election/Resign", "v3electionpb.Election", "Resign"),
    rpc("/grpc.health.v1.Health/Check", "grpc.health.v1.Health", "Check"),
    stream("/grpc.health.v1.Health/Watch", "grpc.health.v1.Health", "Watch", SERVER_STREAM),
];

/// All counted RPCs. The counters that every call updates are looked up only once.
pub(super) struct RpcTable {
    counted: [Arc<MethodMetrics>; RPCS.len()],
}

/// An RPC and its counters.
pub(super) struct MethodMetrics {
    metrics: Arc<Metrics>,
    pub(super) name: RpcMethodLabels,
    pub(super) input: Option<&'static MessageType>,
    started: ShardedCounter,
    /// How often it ended well.
    done: ShardedCounter,
    pub(super) received: ShardedCounter,
    sent: ShardedCounter,
}

impl RpcTable {
    pub(super) fn new(metrics: &Arc<Metrics>) -> RpcTable {
        let counted = |(path, name): (&str, _)| {
            let input = MethodDescriptor::named(&path[1..]).map(|method| method.input);
            let RpcCounters { started, done, received, sent } = metrics.rpc(name);
            Arc::new(MethodMetrics { metrics: metrics.clone(), name, input, started, done, received, sent })
        };
        RpcTable { counted: RPCS.map(counted) }
    }

    /// The RPC at a path.
    pub(super) fn find(&self, path: &[u8]) -> Option<&Arc<MethodMetrics>> {
        let at = RPCS.iter().position(|(known, _)| known.as_bytes() == path)?;
        Some(&self.counted[at])
    }
}

impl MethodMetrics {
    /// Whether it has one request and one answer.
    pub(super) fn is_unary(&self) -> bool {
        self.name.grpc_type == UNARY
    }

    pub(super) fn is_unary_kv(&self) -> bool {
        self.is_unary() && self.name.grpc_service == "etcdserverpb.KV"
    }

    /// Whether a call may stay open indefinitely.
    pub(super) fn is_long_lived(&self) -> bool {
        !self.is_unary() || matches!(self.name.grpc_method, "Lock" | "Campaign")
    }

    /// Whether requests come as a stream.
    pub(super) fn is_stream(&self) -> bool {
        self.name.is_stream()
    }
}

/// Tracks a call from start to end. The call is counted when this is dropped. A call on the fast path only borrows its counters.
pub(super) struct CallMetricsGuard<R: Deref<Target = MethodMetrics> = Arc<MethodMetrics>> {
    rpc: R,
    /// When it began; for the histogram, if that is wanted.
    began: Option<Instant>,
    code: &'static str,
}

impl<R: Deref<Target = MethodMetrics>> CallMetricsGuard<R> {
    pub(super) fn begin(rpc: R, timed: bool) -> Self {
        rpc.started.inc();
        // A call that is dropped before its end counts as canceled.
        CallMetricsGuard { rpc, began: timed.then(Instant::now), code: "Canceled" }
    }

    /// The only message of the answer is on its way, and the call has ended well.
    pub(super) fn answered(mut self, bytes: usize) {
        self.rpc.metrics.grpc_sent_bytes().inc_by(bytes as u64);
        self.rpc.sent.inc();
        self.code = OK;
    }

    /// The call has ended with this error. Returns the answer that says so.
    pub(super) fn failed(mut self, status: Status) -> Response<Body> {
        let answer = status.into_http::<Body>();
        self.code = code(answer.headers().get("grpc-status").map_or(&[], |status| status.as_bytes()));
        answer
    }
}

impl CallMetricsGuard {
    /// Follows an answer to its end.
    pub(super) fn follow(mut self, answer: Response<Body>) -> Response<Body> {
        if let Some(status) = answer.headers().get("grpc-status") {
            self.code = code(status.as_bytes());
            return answer;
        }
        let bytes = self.rpc.metrics.grpc_sent_bytes().clone();
        let messages = MessageCounter::new(self.rpc.sent.clone());
        answer.map(|body| Body::new(CountedResponseBody { body, call: self, bytes, messages }))
    }
}

impl<R: Deref<Target = MethodMetrics>> Drop for CallMetricsGuard<R> {
    fn drop(&mut self) {
        let CallMetricsGuard { rpc, began, code } = self;
        match *code {
            OK => drop(rpc.done.inc()),
            code => rpc.metrics.rpc_failed(rpc.name, code),
        }
        if let Some(began) = began {
            rpc.metrics.rpc_took(rpc.name, began.elapsed());
        }
    }
}

/// A response body that ends with a gRPC status code.
struct CountedResponseBody {
    body: Body,
    call: CallMetricsGuard,
    bytes: ShardedCounter,
    messages: MessageCounter,
}

impl HttpBody for CountedResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    self.bytes.inc_by(data.len() as u64);
                    self.messages.pass(data);
                } else if let Some(status) = frame.trailers_ref().and_then(|trailers| trailers.get("grpc-status")) {
                    self.call.code = code(status.as_bytes());
                }
            }
            Some(Err(_)) => self.call.code = "Unknown",
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The name of a code.
fn code(number: &[u8]) -> &'static str {
    match number {
        b"0" => OK,
        b"1" => "Canceled",
        b"3" => "InvalidArgument",
        b"4" => "DeadlineExceeded",
        b"5" => "NotFound",
        b"6" => "AlreadyExists",
        b"7" => "PermissionDenied",
        b"8" => "ResourceExhausted",
        b"9" => "FailedPrecondition",
        b"10" => "Aborted",
        b"11" => "OutOfRange",
        b"12" => "Unimplemented",
        b"13" => "Internal",
        b"14" => "Unavailable",
        b"15" => "DataLoss",
        b"16" => "Unauthenticated",
        _ => "Unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_its_service_and_its_method() {
        for (path, name) in RPCS {
            assert_eq!(path, format!("/{}/{}", name.grpc_service, name.grpc_method));
        }
    }
}

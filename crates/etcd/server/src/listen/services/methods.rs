//! The table of all RPCs, with their gRPC paths, gateway paths, message types and limits.

use super::call_metrics::MethodMetrics;
use crate::listen::limits::CallKind;
use crate::metrics::{Metrics, RpcMethodLabels};
use etcd_wire::transcode::{MethodDescriptor, to_redacted_text};
use std::sync::Arc;
use tonic::Status;

/// Bytes by which a message may exceed `--max-request-bytes` and still be read, so that its handler
/// rejects it with etcd's error.
const OVERHEAD_BYTES: usize = 512 << 10;
/// Maximum size of a request to the Lease service, which holds at most two numbers.
const LEASE_BYTES_MAX: usize = 4 << 10;

const UNARY: &str = "unary";
const SERVER_STREAM: &str = "server_stream";
const BIDI_STREAM: &str = "bidi_stream";

/// The gRPC path, the type, and the gateway paths below `/v3/`, as in etcd's .proto files. The most
/// frequent calls come first.
const METHODS: [(&str, &str, &[&str]); 51] = [
    ("/etcdserverpb.KV/Range", UNARY, &["kv/range"]),
    ("/etcdserverpb.KV/Put", UNARY, &["kv/put"]),
    ("/etcdserverpb.KV/DeleteRange", UNARY, &["kv/deleterange"]),
    ("/etcdserverpb.KV/Txn", UNARY, &["kv/txn"]),
    ("/etcdserverpb.KV/Compact", UNARY, &["kv/compaction"]),
    ("/etcdserverpb.KV/RangeStream", SERVER_STREAM, &[]),
    ("/etcdserverpb.Watch/Watch", BIDI_STREAM, &["watch"]),
    ("/etcdserverpb.Lease/LeaseGrant", UNARY, &["lease/grant"]),
    ("/etcdserverpb.Lease/LeaseRevoke", UNARY, &["lease/revoke", "kv/lease/revoke"]),
    ("/etcdserverpb.Lease/LeaseKeepAlive", BIDI_STREAM, &["lease/keepalive"]),
    ("/etcdserverpb.Lease/LeaseTimeToLive", UNARY, &["lease/timetolive", "kv/lease/timetolive"]),
    ("/etcdserverpb.Lease/LeaseLeases", UNARY, &["lease/leases", "kv/lease/leases"]),
    ("/etcdserverpb.Cluster/MemberAdd", UNARY, &["cluster/member/add"]),
    ("/etcdserverpb.Cluster/MemberRemove", UNARY, &["cluster/member/remove"]),
    ("/etcdserverpb.Cluster/MemberUpdate", UNARY, &["cluster/member/update"]),
    ("/etcdserverpb.Cluster/MemberList", UNARY, &["cluster/member/list"]),
    ("/etcdserverpb.Cluster/MemberPromote", UNARY, &["cluster/member/promote"]),
    ("/etcdserverpb.Maintenance/Status", UNARY, &["maintenance/status"]),
    ("/etcdserverpb.Maintenance/Alarm", UNARY, &["maintenance/alarm"]),
    ("/etcdserverpb.Maintenance/Defragment", UNARY, &["maintenance/defragment"]),
    ("/etcdserverpb.Maintenance/Hash", UNARY, &["maintenance/hash"]),
    ("/etcdserverpb.Maintenance/HashKV", UNARY, &["maintenance/hashkv"]),
    ("/etcdserverpb.Maintenance/MoveLeader", UNARY, &["maintenance/transfer-leadership"]),
    ("/etcdserverpb.Maintenance/Snapshot", SERVER_STREAM, &["maintenance/snapshot"]),
    ("/etcdserverpb.Maintenance/Downgrade", UNARY, &["maintenance/downgrade"]),
    ("/etcdserverpb.Auth/Authenticate", UNARY, &["auth/authenticate"]),
    ("/etcdserverpb.Auth/AuthStatus", UNARY, &["auth/status"]),
    ("/etcdserverpb.Auth/AuthEnable", UNARY, &["auth/enable"]),
    ("/etcdserverpb.Auth/AuthDisable", UNARY, &["auth/disable"]),
    ("/etcdserverpb.Auth/UserAdd", UNARY, &["auth/user/add"]),
    ("/etcdserverpb.Auth/UserList", UNARY, &["auth/user/list"]),
    ("/etcdserverpb.Auth/UserGet", UNARY, &["auth/user/get"]),
    ("/etcdserverpb.Auth/UserDelete", UNARY, &["auth/user/delete"]),
    ("/etcdserverpb.Auth/UserChangePassword", UNARY, &["auth/user/changepw"]),
    ("/etcdserverpb.Auth/UserGrantRole", UNARY, &["auth/user/grant"]),
    ("/etcdserverpb.Auth/UserRevokeRole", UNARY, &["auth/user/revoke"]),
    ("/etcdserverpb.Auth/RoleAdd", UNARY, &["auth/role/add"]),
    ("/etcdserverpb.Auth/RoleList", UNARY, &["auth/role/list"]),
    ("/etcdserverpb.Auth/RoleGet", UNARY, &["auth/role/get"]),
    ("/etcdserverpb.Auth/RoleDelete", UNARY, &["auth/role/delete"]),
    ("/etcdserverpb.Auth/RoleGrantPermission", UNARY, &["auth/role/grant"]),
    ("/etcdserverpb.Auth/RoleRevokePermission", UNARY, &["auth/role/revoke"]),
    ("/v3lockpb.Lock/Lock", UNARY, &["lock/lock"]),
    ("/v3lockpb.Lock/Unlock", UNARY, &["lock/unlock"]),
    ("/v3electionpb.Election/Campaign", UNARY, &["election/campaign"]),
    ("/v3electionpb.Election/Proclaim", UNARY, &["election/proclaim"]),
    ("/v3electionpb.Election/Leader", UNARY, &["election/leader"]),
    ("/v3electionpb.Election/Observe", SERVER_STREAM, &["election/observe"]),
    ("/v3electionpb.Election/Resign", UNARY, &["election/resign"]),
    ("/grpc.health.v1.Health/Check", UNARY, &[]),
    ("/grpc.health.v1.Health/Watch", SERVER_STREAM, &[]),
];

pub(crate) struct MethodTable(Vec<Arc<Method>>);

/// An RPC.
pub(crate) struct Method {
    pub(crate) path: &'static str,
    pub(super) name: RpcMethodLabels,
    pub(super) class: MethodClass,
    /// Present for every method that has a gateway path.
    pub(super) descriptor: Option<MethodDescriptor>,
    /// Maximum size of a request message.
    pub(crate) message_bytes_max: usize,
    pub(crate) metrics: Arc<MethodMetrics>,
}

/// Decides where a method's calls are recorded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MethodClass {
    /// In the audit log, if denied.
    Read,
    /// In the audit log.
    Write,
    /// In the audit log and the ordinary log.
    Administrative,
}

impl MethodClass {
    fn of(method: &str) -> MethodClass {
        match method {
            "Put" | "DeleteRange" | "Txn" | "LeaseGrant" | "LeaseRevoke" | "Authenticate"
            | "Lock" | "Unlock" | "Campaign" | "Proclaim" | "Resign" => MethodClass::Write,
            "Compact" | "Alarm" | "Defragment" | "MoveLeader" | "Snapshot" | "Downgrade" => {
                MethodClass::Administrative
            }
            "MemberList" | "AuthStatus" | "UserGet" | "UserList" | "RoleGet" | "RoleList" => {
                MethodClass::Read
            }
            _ if ["Member", "Auth", "User", "Role"]
                .iter()
                .any(|prefix| method.starts_with(prefix)) =>
            {
                MethodClass::Administrative
            }
            _ => MethodClass::Read,
        }
    }
}

impl MethodTable {
    pub(super) fn new(metrics: &Arc<Metrics>, max_request_bytes: usize) -> MethodTable {
        let methods = METHODS.iter().map(|&(path, grpc_type, _)| {
            let (grpc_service, grpc_method) =
                path[1..].split_once('/').expect("path has a service and a method");
            let name = RpcMethodLabels { grpc_method, grpc_service, grpc_type };
            let is_lease = grpc_service == "etcdserverpb.Lease";
            Arc::new(Method {
                path,
                name,
                class: MethodClass::of(grpc_method),
                descriptor: MethodDescriptor::by_path(&path[1..]),
                message_bytes_max: if is_lease {
                    LEASE_BYTES_MAX
                } else {
                    message_bytes_max(max_request_bytes)
                },
                metrics: Arc::new(MethodMetrics::new(metrics, name)),
            })
        });
        MethodTable(methods.collect())
    }

    pub(crate) fn by_grpc_path(&self, path: &[u8]) -> Option<&Arc<Method>> {
        grpc_index(path).map(|index| &self.0[index])
    }

    pub(crate) fn by_gateway_path(&self, path: &str) -> Option<(&Arc<Method>, MethodDescriptor)> {
        let method = &self.0[gateway_index(path)?];
        Some((method, method.descriptor?))
    }
}

/// The leading slash is optional, and a query is ignored.
fn grpc_index(path: &[u8]) -> Option<usize> {
    let path = path.strip_prefix(b"/").unwrap_or(path);
    let find = |path: &[u8]| METHODS.iter().position(|(known, ..)| &known.as_bytes()[1..] == path);
    find(path).or_else(|| find(path.split(|byte| b"?#".contains(byte)).next()?))
}

fn gateway_index(path: &str) -> Option<usize> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    METHODS.iter().position(|(.., paths)| paths.contains(&path))
}

/// Maximum size of a request message of any method.
pub(crate) fn message_bytes_max(max_request_bytes: usize) -> usize {
    max_request_bytes.saturating_add(OVERHEAD_BYTES)
}

/// The error that Go's gRPC returns for an unknown path.
pub(crate) fn unknown_method(path: &str) -> Status {
    Status::unimplemented(match path.strip_prefix('/').and_then(|path| path.rsplit_once('/')) {
        None => format!("malformed method name: \"{path:.128}\""),
        Some((service, name))
            if METHODS.iter().any(|(known, ..)| known.split('/').nth(1) == Some(service)) =>
        {
            format!("unknown method {name:.128} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service:.128}"),
    })
}

impl Method {
    /// A request message for the log, without values and passwords.
    pub(super) fn request_text(&self, message: &[u8]) -> String {
        self.descriptor
            .map(|descriptor| to_redacted_text(descriptor.input, message))
            .unwrap_or_default()
    }

    pub(crate) fn is_unary(&self) -> bool {
        self.name.grpc_type == UNARY
    }

    /// Whether a call may stay open indefinitely.
    pub(super) fn is_long_lived(&self) -> bool {
        !self.is_unary() || matches!(self.name.grpc_method, "Lock" | "Campaign")
    }

    pub(crate) fn call_kind(&self) -> CallKind {
        match self.name.grpc_method {
            "Authenticate" => CallKind::Login,
            "LeaseKeepAlive" => CallKind::KeepAlive,
            "Lock" | "Campaign" | "Observe" => CallKind::Wait,
            "RangeStream" | "Snapshot" => CallKind::Download,
            _ if self.is_unary() => CallKind::Short,
            _ => CallKind::Stream,
        }
    }

    /// Whether a stream renews leases. It has exactly one response for each request.
    pub(crate) fn is_keep_alive(&self) -> bool {
        self.name.grpc_method == "LeaseKeepAlive"
    }

    /// Whether responses are driven by events, and continue after the last request.
    pub(crate) fn is_subscription(&self) -> bool {
        matches!(self.name.grpc_method, "Watch" | "Observe")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_matches_the_proto_files() {
        for (index, (path, kind, gateway_paths)) in METHODS.into_iter().enumerate() {
            assert_eq!(path.split('/').count(), 3, "path must be /service/method");
            for spelling in [path, &path[1..], &format!("{path}?query")] {
                assert_eq!(grpc_index(spelling.as_bytes()), Some(index));
            }
            for gateway_path in gateway_paths {
                let descriptor = MethodDescriptor::by_path(&path[1..]).expect(path);
                assert_eq!(
                    (descriptor.is_client_streaming, descriptor.is_server_streaming),
                    (kind == BIDI_STREAM, kind != UNARY),
                    "{path}"
                );
                assert_eq!(
                    ["v3", "v3beta"]
                        .map(|version| gateway_index(&format!("/{version}/{gateway_path}"))),
                    [Some(index); 2]
                );
            }
        }
        assert_eq!(gateway_index("/v3/kv/range"), grpc_index(b"/etcdserverpb.KV/Range"));
        assert!(gateway_index("/v3/kv").is_none() && gateway_index("/v4/kv/range").is_none());
    }
}

//! etcd's gRPC methods and HTTP paths. `tests/deployment/compatibility.rs` calls each method and compares the state.

use super::table::{code, table};

/// Whether a gRPC method is implemented.
#[derive(Clone, Copy)]
enum RpcSupport {
    /// As etcd, with its codes and texts.
    Built,
    /// Unimplemented.
    NotBuilt,
}

use RpcSupport::{Built, NotBuilt};

/// Name, state and remark, in the order of the .proto files.
const METHODS: [(&str, RpcSupport, &str); 51] = [
    ("KV.Range", Built, ""),
    ("KV.Put", Built, ""),
    ("KV.DeleteRange", Built, ""),
    ("KV.Txn", Built, "[differences](../../COMPATIBILITY.md#transactions)"),
    ("KV.Compact", Built, "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("KV.RangeStream", Built, "as in etcd 3.7: in the order of the keys, without filters by revision"),
    ("Watch.Watch", Built, "[differences](../../COMPATIBILITY.md#watches)"),
    ("Lease.LeaseGrant", Built, "[differences](../../COMPATIBILITY.md#leases)"),
    ("Lease.LeaseRevoke", Built, ""),
    ("Lease.LeaseKeepAlive", Built, ""),
    ("Lease.LeaseTimeToLive", Built, "keys are sorted"),
    ("Lease.LeaseLeases", Built, ""),
    ("Lock.Lock", Built, ""),
    ("Lock.Unlock", Built, ""),
    ("Election.Campaign", Built, ""),
    ("Election.Proclaim", Built, ""),
    ("Election.Leader", Built, ""),
    ("Election.Observe", Built, ""),
    ("Election.Resign", Built, ""),
    ("Cluster.MemberList", Built, ""),
    ("Cluster.MemberAdd", Built, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberRemove", Built, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberUpdate", Built, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberPromote", Built, "[differences](../../COMPATIBILITY.md#members)"),
    ("Maintenance.Status", Built, "`dbSize` is the size of the history that is held, not of a file"),
    ("Maintenance.Alarm", Built, "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("Maintenance.HashKV", Built, "equal to Go etcd's checksum for the same history"),
    (
        "Maintenance.Hash",
        Built,
        "equal to Go etcd 3.5's if users and members were never changed and no compaction is in progress; to compare members, use `HashKV`",
    ),
    ("Maintenance.MoveLeader", Built, ""),
    (
        "Maintenance.Defragment",
        Built,
        "answers when the space of earlier compactions is free; the space is used again without this call",
    ),
    ("Maintenance.Snapshot", Built, "a file that Go etcd's tools and members take, too"),
    ("Maintenance.Downgrade", NotBuilt, ""),
    ("Auth.Authenticate", Built, ""),
    ("Auth.AuthEnable", Built, ""),
    ("Auth.AuthDisable", Built, ""),
    ("Auth.AuthStatus", Built, ""),
    ("Auth.UserAdd", Built, ""),
    ("Auth.UserGet", Built, ""),
    ("Auth.UserList", Built, ""),
    ("Auth.UserDelete", Built, ""),
    ("Auth.UserChangePassword", Built, ""),
    ("Auth.UserGrantRole", Built, ""),
    ("Auth.UserRevokeRole", Built, ""),
    ("Auth.RoleAdd", Built, ""),
    ("Auth.RoleGet", Built, ""),
    ("Auth.RoleList", Built, ""),
    ("Auth.RoleDelete", Built, ""),
    ("Auth.RoleGrantPermission", Built, ""),
    ("Auth.RoleRevokePermission", Built, ""),
    ("Health.Check", Built, "gRPC's own service, `grpc.health.v1`"),
    ("Health.Watch", Built, ""),
];

/// Paths, state and remark.
const PATHS: [[&str; 3]; 8] = [
    [
        "`/health`, `/livez`, `/readyz` and the checks below them, `/version`",
        "built",
        "also for `OPTIONS` and `HEAD`; Go etcd refuses `HEAD` on `/health`",
    ],
    [
        "`/metrics`",
        "built",
        "etcd's names, [for what exists here](etcd-metrics.md); the text format of Prometheus, or OpenMetrics if the client asks for it",
    ],
    ["`/quorate/`", "ours", "the cluster as this member sees it, in a browser; wherever `/metrics` is"],
    ["`/quorate/status`", "ours", "a member's role, term, indices and latest decisions, as JSON"],
    ["`/quorate/journal`", "ours", "all that the member's journal holds of its decisions, for `quorate why`"],
    [
        "`/v3/…`, the JSON gateway",
        "built",
        "also `/v3beta/…`; `--enable-grpc-gateway=false` switches it off; also over WebSockets",
    ],
    ["`/debug/…`", "not built", ""],
    ["`/config/local/log`", "not built", ""],
];

pub(super) fn page() -> String {
    let methods = METHODS.map(|(name, state, remark)| {
        let state = match state {
            Built => "built",
            NotBuilt => "not built",
        };
        [code(name), state.to_owned(), remark.to_owned()]
    });
    let paths = PATHS.map(|row| row.map(str::to_owned));
    format!(
        "# etcd's RPCs and HTTP paths\n\n\
         - **built**: same answers, error codes and error texts as etcd 3.5.16.\n\
         - **not built**: the member answers `Unimplemented`, with a sentence.\n\n\
         {}\n\
         gRPC reflection is not served, as in etcd.\n\n\
         ## HTTP\n\n{}",
        table(["method", "state", "remark"], methods),
        table(["path", "state", "remark"], paths)
    )
}

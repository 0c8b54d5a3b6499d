//! etcd's gRPC methods and HTTP paths. `tests/deployment/compatibility.rs` calls each method to verify its support level.

use super::table::{code, table};

/// Whether a gRPC method is implemented.
#[derive(Clone, Copy)]
enum RpcSupport {
    /// Behaves like etcd, including error codes and messages.
    Built,
    /// Returns `Unimplemented`.
    NotBuilt,
}

use RpcSupport::{Built, NotBuilt};

/// Name, support level and notes, in the order of the .proto files.
const METHODS: [(&str, RpcSupport, &str); 51] = [
    ("KV.Range", Built, ""),
    ("KV.Put", Built, ""),
    ("KV.DeleteRange", Built, ""),
    ("KV.Txn", Built, "[differences](../../COMPATIBILITY.md#transactions)"),
    ("KV.Compact", Built, "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("KV.RangeStream", Built, "as in etcd 3.7: key order only, no revision filters"),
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
    ("Maintenance.Status", Built, "`dbSize` is the size of the retained history, not a file size"),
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
        "returns once the space from earlier compactions is freed; that space is reused even without this call",
    ),
    ("Maintenance.Snapshot", Built, "the file is compatible with Go etcd and its tools"),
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
    ("Health.Check", Built, "the standard `grpc.health.v1` service"),
    ("Health.Watch", Built, ""),
];

/// Paths, support level and notes.
const PATHS: [[&str; 3]; 8] = [
    [
        "`/health`, `/livez`, `/readyz` and their individual checks, `/version`",
        "supported",
        "also accept `OPTIONS` and `HEAD`; Go etcd rejects `HEAD` on `/health`",
    ],
    [
        "`/metrics`",
        "supported",
        "[supported metrics](etcd-metrics.md) use etcd's names; Prometheus text format, or OpenMetrics on request",
    ],
    ["`/quorate/`", "ours", "status page with this member's view of the cluster; served wherever `/metrics` is"],
    ["`/quorate/status`", "ours", "a member's role, term, indices and latest decisions, as JSON"],
    ["`/quorate/journal`", "ours", "the member's complete decision journal, used by `quorate why`"],
    [
        "`/v3/…`, the JSON gateway",
        "supported",
        "also served at `/v3beta/…` and over WebSockets; disable with `--enable-grpc-gateway=false`",
    ],
    ["`/debug/…`", "not supported", ""],
    ["`/config/local/log`", "not supported", ""],
];

pub(super) fn page() -> String {
    let methods = METHODS.map(|(name, state, remark)| {
        let state = match state {
            Built => "supported",
            NotBuilt => "not supported",
        };
        [code(name), state.to_owned(), remark.to_owned()]
    });
    let paths = PATHS.map(|row| row.map(str::to_owned));
    format!(
        "# etcd RPCs and HTTP paths\n\n- **supported**: same responses, error codes and error messages as etcd 3.5.16.\n- \
         **not supported**: returns `Unimplemented` with an explanation.\n\n{}\ngRPC reflection is not served, as in \
         etcd.\n\n## HTTP\n\n{}",
        table(["method", "state", "remark"], methods),
        table(["path", "state", "remark"], paths)
    )
}

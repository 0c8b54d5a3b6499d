//! etcd's gRPC methods and HTTP paths. `tests/deployment/compatibility.rs` calls each method to verify its support level.

use super::table::{code, table};

/// Whether a gRPC method is implemented.
#[derive(Clone, Copy)]
enum RpcSupport {
    /// Behaves like etcd, including error codes and messages.
    Supported,
    /// Returns `Unimplemented`.
    Unsupported,
}

use RpcSupport::{Supported, Unsupported};

/// Name, support level and notes, in the order of the .proto files.
const METHODS: [(&str, RpcSupport, &str); 51] = [
    ("KV.Range", Supported, ""),
    ("KV.Put", Supported, ""),
    ("KV.DeleteRange", Supported, ""),
    ("KV.Txn", Supported, "[differences](../../COMPATIBILITY.md#transactions)"),
    ("KV.Compact", Supported, "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("KV.RangeStream", Supported, "as in etcd 3.7: key order only, no revision filters"),
    ("Watch.Watch", Supported, "[differences](../../COMPATIBILITY.md#watches)"),
    ("Lease.LeaseGrant", Supported, "[differences](../../COMPATIBILITY.md#leases)"),
    ("Lease.LeaseRevoke", Supported, ""),
    ("Lease.LeaseKeepAlive", Supported, ""),
    ("Lease.LeaseTimeToLive", Supported, "keys are sorted"),
    ("Lease.LeaseLeases", Supported, ""),
    ("Lock.Lock", Supported, ""),
    ("Lock.Unlock", Supported, ""),
    ("Election.Campaign", Supported, ""),
    ("Election.Proclaim", Supported, ""),
    ("Election.Leader", Supported, ""),
    ("Election.Observe", Supported, ""),
    ("Election.Resign", Supported, ""),
    ("Cluster.MemberList", Supported, ""),
    ("Cluster.MemberAdd", Supported, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberRemove", Supported, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberUpdate", Supported, "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberPromote", Supported, "[differences](../../COMPATIBILITY.md#members)"),
    ("Maintenance.Status", Supported, "`dbSize` is the size of the retained history, not a file size"),
    ("Maintenance.Alarm", Supported, "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("Maintenance.HashKV", Supported, "equal to Go etcd's checksum for the same history"),
    (
        "Maintenance.Hash",
        Supported,
        "equal to Go etcd 3.5's if users and members were never changed and no compaction is in progress; to compare members, use `HashKV`",
    ),
    ("Maintenance.MoveLeader", Supported, ""),
    (
        "Maintenance.Defragment",
        Supported,
        "returns once the space from earlier compactions is freed; that space is reused even without this call",
    ),
    ("Maintenance.Snapshot", Supported, "the file is compatible with Go etcd and its tools"),
    ("Maintenance.Downgrade", Supported, "to 3.6 and 3.5; `enable` lowers the cluster version before it responds"),
    ("Auth.Authenticate", Supported, ""),
    ("Auth.AuthEnable", Supported, ""),
    ("Auth.AuthDisable", Supported, ""),
    ("Auth.AuthStatus", Supported, ""),
    ("Auth.UserAdd", Supported, ""),
    ("Auth.UserGet", Supported, ""),
    ("Auth.UserList", Supported, ""),
    ("Auth.UserDelete", Supported, ""),
    ("Auth.UserChangePassword", Supported, ""),
    ("Auth.UserGrantRole", Supported, ""),
    ("Auth.UserRevokeRole", Supported, ""),
    ("Auth.RoleAdd", Supported, ""),
    ("Auth.RoleGet", Supported, ""),
    ("Auth.RoleList", Supported, ""),
    ("Auth.RoleDelete", Supported, ""),
    ("Auth.RoleGrantPermission", Supported, ""),
    ("Auth.RoleRevokePermission", Supported, ""),
    ("Health.Check", Supported, "the standard `grpc.health.v1` service"),
    ("Health.Watch", Supported, ""),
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
    ["`/quorate/`", "Quorate only", "status page with this member's view of the cluster; served wherever `/metrics` is"],
    ["`/quorate/status`", "Quorate only", "a member's role, term, indices and latest decisions, as JSON"],
    ["`/quorate/journal`", "Quorate only", "the member's complete decision journal, used by `quorate why`"],
    [
        "`/v3/…`, the JSON gateway",
        "supported",
        "also served at `/v3beta/…` and over WebSockets; disable with `--enable-grpc-gateway=false`",
    ],
    ["`/debug/…`", "not supported", ""],
    ["`/config/local/log`", "not supported", ""],
];

pub(super) fn page() -> String {
    let methods = METHODS.map(|(name, support, notes)| {
        let support = match support {
            Supported => "supported",
            Unsupported => "not supported",
        };
        [code(name), support.to_owned(), notes.to_owned()]
    });
    let paths = PATHS.map(|row| row.map(str::to_owned));
    format!(
        "# etcd RPCs and HTTP paths\n\n- **supported**: same responses, error codes and error messages as etcd 3.5.16.\n- \
         **not supported**: returns `Unimplemented` with an explanation.\n\n{}\ngRPC reflection is not served, as in \
         etcd.\n\n## HTTP\n\n{}",
        table(["method", "support", "notes"], methods),
        table(["path", "support", "notes"], paths)
    )
}

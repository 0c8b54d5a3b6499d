//! etcd's gRPC methods and HTTP paths. `tests/deployment/compatibility.rs` calls each method to
//! verify its support level.

use super::table::{code, table};

/// Name and notes, in the order of the .proto files.
const METHODS: [(&str, &str); 51] = [
    ("KV.Range", ""),
    ("KV.Put", ""),
    ("KV.DeleteRange", ""),
    ("KV.Txn", "[differences](../../COMPATIBILITY.md#transactions)"),
    ("KV.Compact", "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    (
        "KV.RangeStream",
        "as in etcd 3.7: no sort order except ascending by key, no revision filters",
    ),
    ("Watch.Watch", "[differences](../../COMPATIBILITY.md#watches)"),
    ("Lease.LeaseGrant", "[differences](../../COMPATIBILITY.md#leases)"),
    ("Lease.LeaseRevoke", ""),
    ("Lease.LeaseKeepAlive", ""),
    ("Lease.LeaseTimeToLive", "keys are sorted"),
    ("Lease.LeaseLeases", ""),
    ("Lock.Lock", ""),
    ("Lock.Unlock", ""),
    ("Election.Campaign", ""),
    ("Election.Proclaim", ""),
    ("Election.Leader", ""),
    ("Election.Observe", ""),
    ("Election.Resign", ""),
    ("Cluster.MemberList", ""),
    ("Cluster.MemberAdd", "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberRemove", "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberUpdate", "[differences](../../COMPATIBILITY.md#members)"),
    ("Cluster.MemberPromote", "[differences](../../COMPATIBILITY.md#members)"),
    ("Maintenance.Status", "`dbSize` is the size of the retained history, not a file size"),
    ("Maintenance.Alarm", "[differences](../../COMPATIBILITY.md#storage-and-alarms)"),
    ("Maintenance.HashKV", "equal to Go etcd's checksum for the same history"),
    (
        "Maintenance.Hash",
        "equal to Go etcd 3.5's if users and members were never changed and no compaction is in \
         progress; to compare members, use `HashKV`",
    ),
    ("Maintenance.MoveLeader", ""),
    (
        "Maintenance.Defragment",
        "returns once the space from earlier compactions is freed; that space is reused even \
         without this call",
    ),
    ("Maintenance.Snapshot", "the file is compatible with Go etcd and its tools"),
    (
        "Maintenance.Downgrade",
        "to 3.6 and 3.5; `enable` lowers the cluster version before it responds",
    ),
    ("Auth.Authenticate", ""),
    ("Auth.AuthEnable", ""),
    ("Auth.AuthDisable", ""),
    ("Auth.AuthStatus", ""),
    ("Auth.UserAdd", ""),
    ("Auth.UserGet", ""),
    ("Auth.UserList", ""),
    ("Auth.UserDelete", ""),
    ("Auth.UserChangePassword", ""),
    ("Auth.UserGrantRole", ""),
    ("Auth.UserRevokeRole", ""),
    ("Auth.RoleAdd", ""),
    ("Auth.RoleGet", ""),
    ("Auth.RoleList", ""),
    ("Auth.RoleDelete", ""),
    ("Auth.RoleGrantPermission", ""),
    ("Auth.RoleRevokePermission", ""),
    ("Health.Check", "the standard `grpc.health.v1` service"),
    ("Health.Watch", ""),
];

/// Paths, support level and notes.
const PATHS: [[&str; 3]; 11] = [
    [
        "`/health`, `/livez`, `/readyz` and their individual checks, `/version`",
        "supported",
        "also accept `OPTIONS` and `HEAD`; Go etcd rejects `HEAD` on `/health`",
    ],
    [
        "`/metrics`",
        "supported",
        "[supported metrics](etcd-metrics.md) use etcd's names; Prometheus text format, or \
         OpenMetrics on request",
    ],
    [
        "`/quorate/`",
        "Quorate only",
        "status page with this member's view of the cluster; served wherever `/metrics` is",
    ],
    [
        "`/quorate/status`",
        "Quorate only",
        "a member's role, term, indices and latest decisions, as JSON",
    ],
    [
        "`/quorate/journal`",
        "Quorate only",
        "the member's complete decision journal, used by `quorate why`",
    ],
    ["`/quorate/facts`", "Quorate only", "the measurements behind the verdict of `quorate status`"],
    [
        "`/quorate/top`",
        "Quorate only",
        "the largest prefixes and busiest clients, used by `quorate top`",
    ],
    [
        "`/quorate/connections`",
        "Quorate only",
        "lists and closes client connections, used by `quorate connections`",
    ],
    [
        "`/v3/…`, the JSON gateway",
        "supported",
        "also served at `/v3beta/…` and over WebSockets; disable with \
         `--enable-grpc-gateway=false`",
    ],
    ["`/debug/…`", "not supported", ""],
    ["`/config/local/log`", "not supported", ""],
];

pub(super) fn page() -> String {
    let methods = METHODS.map(|(name, notes)| [code(name), notes.to_owned()]);
    let paths = PATHS.map(|row| row.map(str::to_owned));
    format!(
        "# etcd RPCs and HTTP paths\n\nAll methods are supported, with the responses, error codes \
         and error messages of etcd 3.6.18.\n\n{}\ngRPC reflection is not served, as in \
         etcd.\n\n## HTTP\n\n{}",
        table(["method", "notes"], methods),
        table(["path", "support", "notes"], paths)
    )
}

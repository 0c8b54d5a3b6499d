//! Maps HTTP paths to RPCs, following the options in etcd's .proto files.

use consensus::SmallMap;
use etcd_wire::transcode::{MessageType, MethodDescriptor};
use hyper::Uri;
use std::sync::LazyLock;

/// Behind `/v3/`. Some have an older path, too.
const PATHS: [(&str, &str); 51] = [
    ("kv/range", "etcdserverpb.KV/Range"),
    ("kv/put", "etcdserverpb.KV/Put"),
    ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "etcdserverpb.KV/Txn"),
    ("kv/compaction", "etcdserverpb.KV/Compact"),
    ("watch", "etcdserverpb.Watch/Watch"),
    ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock/Lock"),
    ("lock/unlock", "v3lockpb.Lock/Unlock"),
    ("election/campaign", "v3electionpb.Election/Campaign"),
    ("election/proclaim", "v3electionpb.Election/Proclaim"),
    ("election/leader", "v3electionpb.Election/Leader"),
    ("election/observe", "v3electionpb.Election/Observe"),
    ("election/resign", "v3electionpb.Election/Resign"),
];

/// An RPC, as its .proto file describes it.
pub(super) struct RpcDescriptor {
    rpc: &'static str,
    pub(super) input: &'static MessageType,
    pub(super) output: &'static MessageType,
    /// Whether it takes a stream of requests, and whether it answers with one.
    pub(super) takes_many: bool,
    pub(super) answers_many: bool,
    /// Whether it goes on when there are no more requests.
    pub(super) stays_open: bool,
    pub(super) about_leases: bool,
}

/// Built on first use.
static METHODS: LazyLock<SmallMap<&str, RpcDescriptor>> =
    LazyLock::new(|| PATHS.into_iter().map(|(path, rpc)| (path, describe(rpc))).collect());

fn describe(rpc: &'static str) -> RpcDescriptor {
    let MethodDescriptor { input, output, takes_many, answers_many } =
        MethodDescriptor::named(rpc).expect("a method of the .proto files");
    RpcDescriptor {
        rpc,
        input,
        output,
        takes_many,
        answers_many,
        stays_open: rpc == "etcdserverpb.Watch/Watch",
        about_leases: rpc.starts_with("etcdserverpb.Lease/"),
    }
}

/// The RPC at a path.
pub(super) fn find(path: &str) -> Option<&'static RpcDescriptor> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    METHODS.get(path)
}

impl RpcDescriptor {
    pub(super) fn uri(&self) -> Uri {
        format!("/{}", self.rpc).parse().expect("a path")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_is_an_rpc_of_the_proto_files() {
        assert_eq!(find("/v3/kv/range").map(|method| method.rpc), Some("etcdserverpb.KV/Range"));
        assert!(find("/v3beta/watch").is_some_and(|watch| watch.takes_many && watch.answers_many));
        assert!(find("/v3/kv").is_none() && find("/v4/kv/range").is_none());
        assert_eq!(METHODS.len(), PATHS.len());
    }
}

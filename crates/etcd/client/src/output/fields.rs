//! `-w fields`: a line for each field.

use super::super::go::quoted;
use etcd_wire::pb::etcdserverpb::ResponseHeader;
use etcd_wire::pb::mvccpb::KeyValue;
use std::fmt::Display;

/// A field that is printed as it is.
pub(in super::super) fn plain(name: &str, value: impl Display) -> String {
    format!("\"{name}\" : {value}\n")
}

/// A field that is text or bytes.
pub(in super::super) fn text(name: &str, value: impl AsRef<[u8]>) -> String {
    format!("\"{name}\" : {}\n", quoted(value.as_ref()))
}

pub(in super::super) fn header(header: Option<&ResponseHeader>) -> String {
    let header = header.copied().unwrap_or_default();
    [
        plain("ClusterID", header.cluster_id),
        plain("MemberID", header.member_id),
        plain("Revision", header.revision),
        plain("RaftTerm", header.raft_term),
    ]
    .concat()
}

/// A key; `prefix` is `Prev` for what it held before.
pub(in super::super) fn pair(prefix: &str, kv: &KeyValue) -> String {
    let name = |name: &str| format!("{prefix}{name}");
    [
        text(&name("Key"), &kv.key),
        plain(&name("CreateRevision"), kv.create_revision),
        plain(&name("ModRevision"), kv.mod_revision),
        plain(&name("Version"), kv.version),
        text(&name("Value"), &kv.value),
        plain(&name("Lease"), kv.lease),
    ]
    .concat()
}

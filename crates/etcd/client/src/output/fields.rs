//! `-w fields`: one `"Name" : value` line per field.

use super::{Response, go};
use etcd_wire::pb::mvccpb::KeyValue;
use std::fmt::Display;

#[derive(Default)]
pub(super) struct Fields(String);

impl Fields {
    pub(super) fn header(response: &impl Response) -> Fields {
        let header = response.header();
        let ids = Fields::default().plain("ClusterID", header.cluster_id).plain("MemberID", header.member_id);
        ids.plain("Revision", header.revision).plain("RaftTerm", header.raft_term)
    }

    pub(super) fn append(self, other: Fields) -> Fields {
        Fields(self.0 + &other.0)
    }

    pub(super) fn line(self, line: &str) -> Fields {
        Fields(self.0 + line + "\n")
    }

    pub(super) fn plain(self, name: &str, value: impl Display) -> Fields {
        self.line(&format!("\"{name}\" : {value}"))
    }

    pub(super) fn quoted(self, name: &str, value: impl AsRef<[u8]>) -> Fields {
        self.plain(name, go::quote(value.as_ref()))
    }

    pub(super) fn each<T>(self, items: impl IntoIterator<Item = T>, add: impl Fn(Fields, T) -> Fields) -> Fields {
        items.into_iter().fold(self, add)
    }

    /// Adds key-value pairs, with `prefix` before each field name.
    pub(super) fn pairs(self, prefix: &str, kvs: &[KeyValue]) -> Fields {
        let name = |name: &str| format!("{prefix}{name}");
        self.each(kvs, |fields, kv| {
            fields
                .quoted(&name("Key"), &kv.key)
                .plain(&name("CreateRevision"), kv.create_revision)
                .plain(&name("ModRevision"), kv.mod_revision)
                .plain(&name("Version"), kv.version)
                .quoted(&name("Value"), &kv.value)
                .plain(&name("Lease"), kv.lease)
        })
    }
}

impl AsRef<[u8]> for Fields {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

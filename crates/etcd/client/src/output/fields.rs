//! `-w fields`: one `"Name" : value` line per field.

use super::{Response, go};
use etcd_wire::pb::mvccpb::KeyValue;
use std::fmt::Display;

#[derive(Default)]
pub(super) struct Fields {
    text: String,
    /// Whether IDs are hexadecimal.
    hex: bool,
}

impl Fields {
    pub(super) fn header(response: &impl Response, hex: bool) -> Fields {
        let header = response.header();
        Fields { text: String::new(), hex }
            .id("ClusterID", header.cluster_id)
            .id("MemberID", header.member_id)
            .each((header.revision > 0).then_some(header.revision), |fields, revision| {
                fields.plain("Revision", revision)
            })
            .plain("RaftTerm", header.raft_term)
    }

    pub(super) fn append(self, other: Fields) -> Fields {
        Fields { text: self.text + &other.text, ..self }
    }

    pub(super) fn line(self, line: &str) -> Fields {
        Fields { text: self.text + line + "\n", ..self }
    }

    pub(super) fn id(self, name: &str, id: u64) -> Fields {
        if self.hex { self.plain(name, format!("{id:x}")) } else { self.plain(name, id) }
    }

    pub(super) fn lease(self, name: &str, id: i64) -> Fields {
        if self.hex { self.plain(name, go::lease_id(id)) } else { self.plain(name, id) }
    }

    pub(super) fn plain(self, name: &str, value: impl Display) -> Fields {
        self.line(&format!("\"{name}\" : {value}"))
    }

    pub(super) fn quoted(self, name: &str, value: impl AsRef<[u8]>) -> Fields {
        self.plain(name, go::quote(value.as_ref()))
    }

    pub(super) fn each<T>(
        self,
        items: impl IntoIterator<Item = T>,
        add: impl Fn(Fields, T) -> Fields,
    ) -> Fields {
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
                .lease(&name("Lease"), kv.lease)
        })
    }
}

impl AsRef<[u8]> for Fields {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

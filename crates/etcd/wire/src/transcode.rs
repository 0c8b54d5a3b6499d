//! Converts between protobuf and JSON using only the descriptors of the .proto files.
//!
//! ```text
//!   JSON ── from_json ──▶ protobuf ── to_json ──▶ JSON, in the gateway's or in etcdctl's form
//! ```
//!
//! Only the field types in etcd's messages are supported. A full protobuf library is slow to build, so only the tests use one, as
//! a reference.

mod from_json;
mod list_items;
mod schema;
mod to_json;
mod to_text;
mod wire;

pub use from_json::from_json;
pub use list_items::count_list_items;
pub use schema::{MessageType, MethodDescriptor};
pub use to_json::{JsonForm, to_json};
pub use to_text::{redact_url, to_redacted_text};

/// Maximum depth of nested messages, the same as in the protobuf decoder.
const DEPTH_MAX: usize = 100;

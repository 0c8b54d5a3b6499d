//! Converts between protobuf and JSON using only the descriptors of the .proto files.
//!
//! ```text
//!   JSON ── from_json ──▶ protobuf ── to_json ──▶ JSON, in the gateway's or in etcdctl's form
//! ```
//!
//! Only the field types in etcd's messages are supported. The tests use prost-reflect as a
//! reference. The product does not:
//!
//! - It rejects input that etcd's gateway accepts, such as bytes as an array, line breaks in
//!   base64, or two fields of a oneof. If it skips unknown fields, it also skips unknown enum
//!   names. It cannot write a oneof in etcdctl's form.
//! - It needs more than twice the CPU time for a large response. For a range of 10,000 keys,
//!   `to_json` took 13, 18 and 70 ms with values of 16, 256 and 4,096 bytes. Decoding and
//!   serializing a `DynamicMessage` of version 0.16 took 33, 45 and 148 ms, with the same output.
//!   These are medians of 31 alternating runs of a release build with mimalloc, on two busy cores
//!   (AMD EPYC).

mod from_json;
mod list_items;
mod pieces;
mod schema;
mod to_json;
mod to_text;
mod wire;

pub use from_json::{JsonError, from_json};
pub use list_items::count_list_items;
pub use pieces::JsonPieces;
pub use schema::{MessageType, MethodDescriptor};
pub use to_json::{JsonForm, to_json};
pub use to_text::{redact_url, to_redacted_text};

/// Maximum depth of nested messages, the same as in the protobuf decoder.
const DEPTH_MAX: usize = 100;

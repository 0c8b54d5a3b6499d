//! Jute, ZooKeeper's serialization format: big-endian numbers, length prefixes and no tags.
//!
//! ```text
//! boolean  1 byte: 0 is false            ustring   int length, then UTF-8 (Java: [`znodes::text`]); length −1: null
//! int      4 bytes                       buffer    int length, then bytes; length −1: null
//! long     8 bytes                       vector    int count, then the items; count −1: null
//! ```
//!
//! A record is the concatenation of its fields.

mod reader;
mod records;
mod writer;

pub use reader::{DEFAULT_LIMIT, Reader, length_limit};
pub use writer::Writer;

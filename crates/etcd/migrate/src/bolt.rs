//! The files of bbolt, Go's key-value store, in which etcd keeps its data and which are its snapshots.
//!
//! ```text
//!   page 0, 1    meta: magic, version, page size, where the root is, how many pages are in use, FNV-64a      (`meta`)
//!   page n       header: id u64 │ kind u16 │ count u16 │ overflow u32, then `count` elements, then their bytes   (`page`)
//!     leaf       flags u32 │ where u32 │ key's length u32 │ value's length u32
//!     branch     where u32 │ key's length u32 │ page u64                        the first key that is, or was, on that page
//!     freelist   page u64
//! ```
//!
//! Numbers have the byte order of the machine that wrote them, which is little-endian wherever etcd is supported. A page that is too
//! long goes on in the `overflow` pages behind it. "Where" counts from the element itself.
//!
//! A bucket is a tree of branches over leaves. The root is a bucket of buckets: each is a row whose flag says so and whose value is a header,
//! the bucket's root page u64 │ sequence u64. That of a small one is 0, and its only leaf follows the header in the value.
//!
//! [`BoltFile`] reads a file that nobody writes; [`Writer`] writes a new one from front to back. Neither holds more than a few pages, and the
//! largest row, in memory. There is no crate for this that does so: `bbolt-rs` maps the file and casts its bytes.
//!
//! Source: `internal/common` and `node.go` of <https://github.com/etcd-io/bbolt>, whose format has been the same since etcd 3.0.

mod error;
mod meta;
mod page;
mod reader;
mod rows;
mod source;
mod tree;
mod writer;

pub use error::BoltReadError;
pub use reader::{BoltFile, Bucket};
pub use rows::{Row, RowReader, Value};
pub use source::ReadAt;
pub use writer::{FileLayout, PAGE_BYTES, Writer};

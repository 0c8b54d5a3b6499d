//! The file format of bbolt, the Go key-value store that etcd uses for its backend and its
//! snapshots.
//!
//! ```text
//!   page 0, 1    meta: magic, version, page size, root page, page count, FNV-64a                                 (`meta`)
//!   page n       header: id u64 │ kind u16 │ count u16 │ overflow u32, then `count` elements, then their data    (`page`)
//!     leaf       flags u32 │ offset u32 │ key length u32 │ value length u32
//!     branch     offset u32 │ key length u32 │ page u64           the key is the child's current or former first key
//!     freelist   page u64
//! ```
//!
//! Integers use the writer's native byte order, which is little-endian on every platform that etcd
//! supports. An oversized page extends into the next `overflow` pages. Offsets are relative to the
//! element.
//!
//! A bucket is a B+ tree. The root bucket contains the other buckets, each as a row with the bucket
//! flag whose value is a bucket header: root page u64 │ sequence u64. An inline bucket has root
//! page 0, and its single leaf follows the header in the value.
//!
//! [`BoltFile`] reads a file that is not being modified; [`Writer`] writes a new file sequentially.
//! Both keep at most a few pages and the largest row in memory. No existing crate does this:
//! `bbolt-rs` memory-maps the file and casts its bytes.
//!
//! Source: `internal/common` and `node.go` of <https://github.com/etcd-io/bbolt>. The format has
//! not changed since etcd 3.0.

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

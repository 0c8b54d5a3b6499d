//! The Rust types of the .proto files. `cargo xtask fix` generates the modules below; the names are
//! etcd's.
#![allow(missing_docs, unreachable_pub, unused_imports, clippy::all, clippy::pedantic)]

/// The status message of an unimplemented method.
pub const NOT_IMPLEMENTED: &str =
    "Quorate does not serve this method yet; COMPATIBILITY.md lists what it serves";

/// The .proto files themselves, as a google.protobuf.FileDescriptorSet: for code that handles
/// messages without knowing their types.
pub const DESCRIPTORS: &[u8] = include_bytes!("pb/descriptors.bin");

/// Client requests and responses, and log entry payloads.
pub mod etcdserverpb;

// Parts of `etcdserverpb`, which has several files.
mod auth;
mod raft_internal;
mod v2request;

/// Keys with their values, and events.
pub mod mvccpb;

/// Users and roles.
pub mod authpb;

/// Members, as 3.6 writes them to the log.
pub mod membershippb;

/// Peer messages, for decoding only. [`crate::peer`] has a custom encoder.
pub mod raftpb;

/// Lease queries between members.
pub mod leasepb;

/// Locks.
pub mod v3lockpb;

/// Elections.
pub mod v3electionpb;

/// gRPC's standard health check.
#[cfg(feature = "grpc")]
pub mod health;

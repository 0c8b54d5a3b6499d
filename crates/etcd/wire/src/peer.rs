//! The peer protocol, byte for byte the same as Go etcd's (rafthttp, raftpb).
//!
//! ```text
//!             raft::Message
//!                  │ raftpb      protobuf encoding, with explicit zeros as in 3.5
//!        ┌─────────┴─────────┐
//!      frame               msgapp    stream framing
//!   everything else        appends
//!        └─────────┬─────────┘
//!             reassembly           incremental parsing of integers and frames
//!                  │
//!                http              paths, headers, rejections
//! ```

pub mod frame;
pub mod http;
pub mod message;
pub mod msgapp;
pub(crate) mod raftpb;
mod reassembly;

pub use message::{Envelope, ReceivedMessage};

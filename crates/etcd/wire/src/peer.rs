//! The peer protocol, byte for byte the same as Go etcd's (rafthttp, raftpb).
//!
//! ```text
//!             raft::Message
//!                  │ raftpb      one message as protobuf, zeros written as 3.5 writes them
//!        ┌─────────┴─────────┐
//!      frame               msgapp    how messages follow each other on a connection
//!   everything else        appends
//!        └─────────┬─────────┘
//!             reassembly           numbers and frames out of bytes as they arrive
//!                  │
//!                http              paths, headers, refusals
//! ```

pub mod frame;
pub mod http;
pub mod message;
pub mod msgapp;
pub(crate) mod raftpb;
mod reassembly;

pub use message::{Envelope, ReceivedMessage};

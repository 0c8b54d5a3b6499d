//! The protocol between a leader and a learner on the quorum port (Java: `QuorumPacket`, `Leader`,
//! `LearnerHandler`, `Learner`).
//!
//! ```text
//! │ type: int │ zxid: long │ data: buffer or null │ authinfo: vector of ids or null │
//! ```
//!
//! Packets have no length prefix, so a packet must be parsed to find its end. SNAP is followed by
//! the snapshot: see [`snapshot`].

mod decode;
mod encode;
pub(crate) mod packet_type;
pub mod snapshot;

pub use decode::{PacketExtras, ReceivedPacket, TXN_MAX, decode, decode_from_leader};
pub use encode::SenderInfo;

/// The protocol version that learners and leaders announce.
pub const PROTOCOL_VERSION: i32 = 0x10000;

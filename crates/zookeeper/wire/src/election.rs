//! The protocol of the election port: a greeting that identifies the sender, then its votes (Java: `QuorumCnxManager`, `FastLeaderElection`).

mod greeting;
mod notification;

pub use greeting::InitialMessage;
pub use notification::{ReceivedNotification, VERSION, encode, frame, notification};

/// The longest frame that is taken (Java: `QuorumCnxManager.PACKETMAXSIZE`).
pub const FRAME_LIMIT: usize = 512 << 10;

/// The longest list of addresses that is taken in a greeting (Java: `QuorumCnxManager.maxBuffer`).
pub const ADDRESSES_LIMIT: usize = 2048;

//! The election port protocol: an initial message that identifies the sender, followed by
//! notifications (Java: `QuorumCnxManager`, `FastLeaderElection`).

mod initial_message;
mod notification;

pub use initial_message::InitialMessage;
pub use notification::{ReceivedNotification, VERSION, encode, frame, notification};

/// Maximum frame size (Java: `QuorumCnxManager.PACKETMAXSIZE`).
pub const FRAME_LIMIT: usize = 512 << 10;

/// Maximum size of the address list in an initial message (Java: `QuorumCnxManager.maxBuffer`).
pub const ADDRESSES_LIMIT: usize = 2048;

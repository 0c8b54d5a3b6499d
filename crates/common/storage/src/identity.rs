//! The identity of the member that owns the data.

use consensus::NodeId;
use std::fmt;

/// Identifies the owner of a data directory. Every file records it, so another member's files are
/// always detected.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Identity(pub [u8; 16]);

impl Identity {
    /// Builds an identity from a cluster id and a member id.
    pub fn of(cluster: u64, member: NodeId) -> Identity {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&cluster.to_be_bytes());
        bytes[8..].copy_from_slice(&member.0.to_be_bytes());
        Identity(bytes)
    }

    /// The cluster id.
    pub fn cluster(&self) -> u64 {
        u64::from_be_bytes(self.0[..8].try_into().expect("slice is 8 bytes"))
    }

    /// The member id.
    pub fn member(&self) -> NodeId {
        NodeId(u64::from_be_bytes(self.0[8..].try_into().expect("slice is 8 bytes")))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {:x} of cluster {:x}", self.member().0, self.cluster())
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

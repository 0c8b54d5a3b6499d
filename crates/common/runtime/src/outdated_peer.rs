//! The warning about a peer whose release is too old for a rolling upgrade. Each transport
//! recognizes such a peer in its own way.

/// The peer is not rejected, because that could cost the quorum.
pub const WARNING: &str = "the peer runs a Quorate release older than 0.4.0, which is not supported beside this one. \
     Upgrade all members to 0.4.0 first, or stop all members before you start this release; see \
     docs/upgrades.md";

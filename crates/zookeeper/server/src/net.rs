//! Addresses, sockets and TLS, for both client and peer connections.

pub(crate) mod address;
pub(crate) mod encryption;
pub(crate) mod movable;
pub(crate) mod socket;

//! Sockets, TLS and connection limits, for both the client port and the peer port.

pub(crate) mod acceptor;
pub(crate) mod address;
pub(crate) mod connection_slots;

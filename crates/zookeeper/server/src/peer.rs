//! Connections to the other servers. The election and quorum transports both deliver to one inbox.

pub(crate) mod election;
pub(crate) mod identity;
pub(crate) mod inbox;
pub(crate) mod quorum;

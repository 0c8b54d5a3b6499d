//! The handles and state through which request handlers and background tasks reach the replica
//! loop.

pub(crate) mod handle;
pub(crate) mod quota;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod views;
pub(crate) mod watch;
pub(crate) mod workers;

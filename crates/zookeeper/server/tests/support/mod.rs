//! In-process servers on free ports and in temporary directories.

pub(crate) mod standalone;

#[path = "../../../../../tests/support/zookeeper/connection.rs"]
#[allow(unreachable_pub, reason = "the module is shared with other test crates")]
pub(crate) mod connection;

#[path = "../../../../../tests/support/ports.rs"]
#[allow(unreachable_pub, reason = "the module is shared with other test crates")]
mod ports;

pub(crate) fn free_port() -> u16 {
    ports::free_ports(1)[0]
}

/// Runs a future from a synchronous test.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("build runtime").block_on(future)
}

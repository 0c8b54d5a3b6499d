//! Servers in this process, on free ports and in folders that go away.

pub(crate) mod standalone;

#[path = "../../../../../tests/support/ports.rs"]
#[allow(unreachable_pub, reason = "it is theirs as well")]
mod ports;

/// A port that nobody uses.
pub(crate) fn free_port() -> u16 {
    ports::free_ports(1)[0]
}

/// Runs a future from a synchronous test.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
}

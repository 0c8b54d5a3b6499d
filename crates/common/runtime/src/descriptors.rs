//! Keeps file descriptors free for the log, snapshots and peers. A server that cannot open its
//! files must stop.
//!
//! The kernel hands out the lowest free descriptor (POSIX §2.14), so the number of a new socket
//! shows how many are really open, whatever holds them. Clients get only the numbers below a
//! ceiling, which leaves the rest to the server.

use crate::open_files::raise_open_files_max;
use std::fmt;
use std::os::fd::AsRawFd;

/// Number of descriptors for the files, the connections to peers and the monitors that a running
/// server may open.
const RESERVED: u64 = 100;

/// Decides whether a new client connection may keep its descriptor.
#[derive(Clone, Copy, Debug)]
pub struct ClientDescriptors {
    limit: u64,
    ceiling: u64,
}

impl ClientDescriptors {
    /// Raises the process's limit as far as possible. `also_reserved` adds to the reserve, which
    /// takes at most half of the limit.
    pub fn new(also_reserved: u64) -> ClientDescriptors {
        let limit = raise_open_files_max().unwrap_or(u64::MAX);
        ClientDescriptors { limit, ceiling: limit - (RESERVED + also_reserved).min(limit / 2) }
    }

    /// Whether a socket that was just accepted leaves the reserve free.
    pub fn admit(&self, socket: &impl AsRawFd) -> bool {
        number(socket) < self.ceiling
    }
}

/// Explains a rejection.
impl fmt::Display for ClientDescriptors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ClientDescriptors { limit, ceiling } = self;
        write!(
            f,
            "{ceiling} file descriptors are open, and the rest of the limit of {limit} open files \
             is reserved. Raise the limit (ulimit -n, or LimitNOFILE in the systemd unit)"
        )
    }
}

fn number(socket: &impl AsRawFd) -> u64 {
    socket.as_raw_fd().unsigned_abs().into()
}

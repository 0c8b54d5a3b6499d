//! Limits the number of connections, which compete for file descriptors with WAL segments and peer links.
//!
//! A member that cannot open its files must stop, so some descriptors are reserved. When clients use all the rest, new
//! connections get one of a few spare slots. Those serve monitoring requests, and return an error that sends other clients to
//! another member. (etcd reserves 150, does not count connections to its peer port, and lets excess connections wait silently.)

use runtime::process_usage::raise_open_files_max;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// File descriptors reserved for the WAL, snapshots, peer links, the runtime and the spare slots.
const RESERVED_FDS: u64 = 150;
/// Minimum connection limit, even if the descriptor limit is below the reserve.
const CLIENTS_MIN: u64 = 16;
/// Maximum client connection limit, higher than any process's descriptor limit.
const CLIENTS_MAX: u64 = 1 << 20;
/// Maximum number of peer connections. A member of a large cluster has a few dozen, and a leader also has one per in-flight lease
/// query.
const PEERS_MAX: u64 = 384;
/// Under a low descriptor limit, peers get the limit divided by this value.
const PEER_FD_DIVISOR: u64 = 8;
/// Spare slots are held only briefly. Rejected clients keep retrying, and monitors wait in the same queue.
const SPARE_SLOTS: usize = 32;
/// Minimum interval between warnings that the limit is reached.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The connection slots of a port.
pub(crate) struct ConnectionSlots {
    free: Arc<Semaphore>,
    spare: Arc<Semaphore>,
    limit: u64,
    fd_limit: u64,
    last_warning: Mutex<Option<Instant>>,
}

/// A slot for one connection. It is freed when dropped.
pub(crate) struct ConnectionSlot {
    _permit: OwnedSemaphorePermit,
    /// True for a spare slot. The connection must be closed soon.
    pub(crate) is_over_limit: bool,
}

impl ConnectionSlots {
    pub(crate) fn for_clients() -> Arc<ConnectionSlots> {
        let fd_limit = raise_open_files_max().unwrap_or(u64::MAX);
        let limit = fd_limit.saturating_sub(RESERVED_FDS + for_peers(fd_limit)).clamp(CLIENTS_MIN, CLIENTS_MAX);
        ConnectionSlots::new(limit, fd_limit)
    }

    pub(crate) fn for_peers() -> Arc<ConnectionSlots> {
        let fd_limit = raise_open_files_max().unwrap_or(u64::MAX);
        ConnectionSlots::new(for_peers(fd_limit), fd_limit)
    }

    fn new(limit: u64, fd_limit: u64) -> Arc<ConnectionSlots> {
        let free = Semaphore::new(usize::try_from(limit).unwrap_or(usize::MAX));
        Arc::new(ConnectionSlots {
            free: Arc::new(free),
            spare: Arc::new(Semaphore::new(SPARE_SLOTS)),
            limit,
            fd_limit,
            last_warning: Mutex::default(),
        })
    }

    /// Acquires a slot for a client connection, falling back to a spare one.
    pub(crate) async fn acquire_or_spare(&self) -> ConnectionSlot {
        if let Ok(permit) = self.free.clone().try_acquire_owned() {
            return ConnectionSlot { _permit: permit, is_over_limit: false };
        }
        self.warn_limit_reached("clients", "rejecting new ones, except for monitoring");
        let permit = self.spare.clone().acquire_owned().await.expect("semaphore is never closed");
        ConnectionSlot { _permit: permit, is_over_limit: true }
    }

    /// Waits for a slot for a peer connection. Peer connections are either short-lived or needed, so none is rejected.
    pub(crate) async fn acquire(&self) -> ConnectionSlot {
        if self.free.available_permits() == 0 {
            self.warn_limit_reached("peers", "queueing new ones");
        }
        let permit = self.free.clone().acquire_owned().await.expect("semaphore is never closed");
        ConnectionSlot { _permit: permit, is_over_limit: false }
    }

    fn warn_limit_reached(&self, source: &str, action: &str) {
        let mut last_warning = self.last_warning.lock().expect("lock poisoned");
        if last_warning.is_none_or(|last_warning| last_warning.elapsed() >= WARNING_INTERVAL) {
            *last_warning = Some(Instant::now());
            let ConnectionSlots { limit, fd_limit, .. } = self;
            warn!(
                "{limit} connections from {source} are open, the maximum with a limit of {fd_limit} open files; {action}. Raise \
                 the limit (ulimit -n, or LimitNOFILE in the systemd unit)"
            );
        }
    }
}

/// Returns the peer connection limit for a file descriptor limit.
fn for_peers(fd_limit: u64) -> u64 {
    (fd_limit / PEER_FD_DIVISOR).clamp(CLIENTS_MIN, PEERS_MAX)
}

//! Limits the number of connections, which compete for file descriptors with WAL segments and peer
//! links.
//!
//! When clients use all [descriptors outside the reserve](ClientDescriptors), new connections get
//! one of a few spare slots. Those serve monitoring requests, and return an error that sends other
//! clients to another member. (etcd reserves 150, does not count connections to its peer port, and
//! lets excess connections wait silently.)

use runtime::descriptors::ClientDescriptors;
use runtime::open_files::raise_open_files_max;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// Bounds of the number of peer connections. A member of a large cluster has a few dozen, and a
/// leader also has one per in-flight lease query.
const PEERS_MIN: u64 = 16;
const PEERS_MAX: u64 = 384;
/// Under a low descriptor limit, peers get the limit divided by this value.
const PEER_FD_DIVISOR: u64 = 8;
/// Spare slots are held only briefly. Rejected clients keep retrying, and monitors wait in the same
/// queue.
const SPARE_SLOTS: usize = 32;
/// Minimum interval between warnings that a limit is reached.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The connection slots of the client ports.
pub(crate) struct ClientSlots {
    descriptors: ClientDescriptors,
    spare: Arc<Semaphore>,
    warnings: WarningLimit,
}

/// A slot for one client connection. It is freed when dropped.
pub(crate) struct ClientSlot {
    spare: Option<OwnedSemaphorePermit>,
}

/// The connection slots of a peer port.
pub(crate) struct PeerSlots {
    free: Arc<Semaphore>,
    warnings: WarningLimit,
}

impl ClientSlots {
    pub(crate) fn new() -> ClientSlots {
        let descriptors = ClientDescriptors::new(peers_max());
        let spare = Arc::new(Semaphore::new(SPARE_SLOTS));
        ClientSlots { descriptors, spare, warnings: WarningLimit::default() }
    }

    /// Acquires a slot for a connection that was just accepted, falling back to a spare one.
    pub(crate) async fn acquire(&self, socket: &TcpStream) -> ClientSlot {
        if self.descriptors.admit(socket) {
            return ClientSlot { spare: None };
        }
        if self.warnings.admit() {
            warn!(
                "rejecting new connections from clients, except for monitoring: {}",
                self.descriptors
            );
        }
        ClientSlot {
            spare: Some(
                self.spare.clone().acquire_owned().await.expect("semaphore is never closed"),
            ),
        }
    }
}

impl ClientSlot {
    /// Whether this is a spare slot. The connection must be closed soon.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.spare.is_some()
    }
}

impl PeerSlots {
    pub(crate) fn new() -> PeerSlots {
        PeerSlots {
            free: Arc::new(Semaphore::new(peers_max() as usize)),
            warnings: WarningLimit::default(),
        }
    }

    /// Waits for a slot. Peer connections are either short-lived or needed, so none is rejected.
    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        if self.free.available_permits() == 0 && self.warnings.admit() {
            warn!(
                "{} connections from peers are open, the maximum; queueing new ones. Below \
                 {PEERS_MAX}, raise the limit on open files (ulimit -n, or LimitNOFILE in the \
                 systemd unit)",
                peers_max()
            );
        }
        self.free.clone().acquire_owned().await.expect("semaphore is never closed")
    }
}

/// The time of the last warning.
#[derive(Default)]
struct WarningLimit(Mutex<Option<Instant>>);

impl WarningLimit {
    fn admit(&self) -> bool {
        let mut last = self.0.lock().expect("lock poisoned");
        let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

fn peers_max() -> u64 {
    (raise_open_files_max().unwrap_or(u64::MAX) / PEER_FD_DIVISOR).clamp(PEERS_MIN, PEERS_MAX)
}

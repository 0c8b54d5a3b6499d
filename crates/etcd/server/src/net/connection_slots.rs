//! Limits the number of connections, which compete for file descriptors with data files and peer
//! links.
//!
//! When clients use all [descriptors outside the reserve](ClientDescriptors), new connections get
//! one of a few spare slots. Those serve monitoring requests, and return an error that sends other
//! clients to another member. (etcd reserves 150, does not count connections to its peer port, and
//! lets excess connections wait silently.)

use runtime::descriptors::ClientDescriptors;
use runtime::memory_limit::MemoryLimit;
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
/// The data file's new segments get the descriptor limit divided by this value.
const SEGMENT_FD_DIVISOR: u64 = 16;
/// Spare slots are held only briefly. Rejected clients keep retrying, and monitors wait in the same
/// queue.
const SPARE_SLOTS: usize = 32;
/// Approximate memory of an idle connection with TLS or a few streams, including the kernel's. No
/// budget covers it.
const CONNECTION_BYTES: usize = 32 << 10;
/// Idle connections cause a warning if they may take the memory limit divided by this value.
const MEMORY_DIVISOR: usize = 2;
/// Minimum interval between warnings that a limit is reached.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The connection slots of the client ports.
pub(crate) struct ClientSlots {
    descriptors: ClientDescriptors,
    spare: Arc<Semaphore>,
    warnings: WarningLimit,
    /// Each slot has a clone.
    open: Arc<()>,
    memory_limit: MemoryLimit,
    memory_warnings: WarningLimit,
}

/// A slot for one client connection. It is freed when dropped.
pub(crate) struct ClientSlot {
    spare: Option<OwnedSemaphorePermit>,
    _open: Arc<()>,
}

/// The connection slots of a peer port.
pub(crate) struct PeerSlots {
    free: Arc<Semaphore>,
    warnings: WarningLimit,
}

impl ClientSlots {
    pub(crate) fn new(memory_limit: MemoryLimit) -> ClientSlots {
        ClientSlots {
            descriptors: ClientDescriptors::new(peers_max() + segments_max()),
            spare: Arc::new(Semaphore::new(SPARE_SLOTS)),
            warnings: WarningLimit::default(),
            open: Arc::default(),
            memory_limit,
            memory_warnings: WarningLimit::default(),
        }
    }

    /// Acquires a slot for a connection that was just accepted, falling back to a spare one.
    pub(crate) async fn acquire(&self, socket: &TcpStream) -> ClientSlot {
        if self.descriptors.admit(socket) {
            self.warn_of_memory();
            return ClientSlot { spare: None, _open: self.open.clone() };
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
            _open: self.open.clone(),
        }
    }

    /// Only warns, because the size of a connection is an estimate, and the memory may be free.
    fn warn_of_memory(&self) {
        let connections = Arc::strong_count(&self.open);
        if let Some(limit) = self.memory_limit.bytes
            && connections * CONNECTION_BYTES > limit / MEMORY_DIVISOR
            && self.memory_warnings.admit()
        {
            warn!(
                "{connections} client connections are open, and may take {} MiB of the cgroup's \
                 memory limit of {} MiB even while idle; raise the limit, or spread the clients \
                 over more members",
                (connections * CONNECTION_BYTES) >> 20,
                limit >> 20
            );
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

fn segments_max() -> u64 {
    raise_open_files_max().unwrap_or(u64::MAX) / SEGMENT_FD_DIVISOR
}

fn peers_max() -> u64 {
    (raise_open_files_max().unwrap_or(u64::MAX) / PEER_FD_DIVISOR).clamp(PEERS_MIN, PEERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn open_connections_near_the_memory_limit_cause_a_warning() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let slots = ClientSlots::new(MemoryLimit { bytes: Some(20 * CONNECTION_BYTES) });
        let has_warned = || slots.memory_warnings.0.lock().unwrap().is_some();

        let mut open = Vec::new();
        for _ in 0..10 {
            drop(slots.acquire(&socket).await);
            open.push(slots.acquire(&socket).await);
        }
        assert!(!has_warned());
        open.push(slots.acquire(&socket).await);
        assert!(has_warned());
    }
}

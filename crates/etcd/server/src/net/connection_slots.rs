//! Limits the number of connections. Each uses a file descriptor, as do log segments and links to peers.
//!
//! A process that cannot open its own files has to stop, so some descriptors are reserved. When clients use all the rest, new
//! connections get one of a few spare slots. There, monitoring requests are answered, and clients get an error that sends them to
//! another member. (etcd reserves 150, does not count connections to its peer port, and lets excess connections wait silently.)

use runtime::process_usage::raise_open_files_max;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// For the log, snapshots, links to peers, the runtime, and the spare slots.
const RESERVED: u64 = 150;
/// With less even than that, still some.
const CLIENTS_MIN: u64 = 16;
/// More than a process can have files.
const CLIENTS_MAX: u64 = 1 << 20;
/// A member of a large cluster has a few dozen connections from its peers, and a leader one for each question about a lease.
const PEERS_MAX: u64 = 384;
/// Where files are few, peers have this part of them.
const PEERS_PART: u64 = 8;
/// Spare slots are held only briefly. Rejected clients keep retrying, and monitors wait in the same queue.
const SPARE_SLOTS: usize = 32;
/// How often it is said that there is no room.
const TELL: Duration = Duration::from_secs(60);

/// The connection slots of a port.
pub(crate) struct ConnectionSlots {
    free: Arc<Semaphore>,
    spare: Arc<Semaphore>,
    most: u64,
    files: u64,
    told: Mutex<Option<Instant>>,
}

/// A slot for one connection. It is freed when dropped.
pub(crate) struct ConnectionSlot {
    _held: OwnedSemaphorePermit,
    /// There is no room: who has this place is to leave soon.
    pub(crate) is_over_limit: bool,
}

impl ConnectionSlots {
    /// Those of clients.
    pub(crate) fn for_clients() -> Arc<ConnectionSlots> {
        let files = raise_open_files_max().unwrap_or(u64::MAX);
        let most = files.saturating_sub(RESERVED + for_peers(files)).clamp(CLIENTS_MIN, CLIENTS_MAX);
        ConnectionSlots::new(most, files)
    }

    /// Those of peers.
    pub(crate) fn for_peers() -> Arc<ConnectionSlots> {
        let files = raise_open_files_max().unwrap_or(u64::MAX);
        ConnectionSlots::new(for_peers(files), files)
    }

    fn new(most: u64, files: u64) -> Arc<ConnectionSlots> {
        let free = Semaphore::new(usize::try_from(most).unwrap_or(usize::MAX));
        Arc::new(ConnectionSlots {
            free: Arc::new(free),
            spare: Arc::new(Semaphore::new(SPARE_SLOTS)),
            most,
            files,
            told: Mutex::default(),
        })
    }

    /// A place for a client that has come: a spare one if there is no other.
    pub(crate) async fn enter(&self) -> ConnectionSlot {
        if let Ok(held) = self.free.clone().try_acquire_owned() {
            return ConnectionSlot { _held: held, is_over_limit: false };
        }
        self.tell("clients", "refusing more, but for monitors");
        let held = self.spare.clone().acquire_owned().await.expect("never closed");
        ConnectionSlot { _held: held, is_over_limit: true }
    }

    /// A place for a peer that has come, once there is one: peers leave soon, or stay with good reason.
    pub(crate) async fn wait(&self) -> ConnectionSlot {
        if self.free.available_permits() == 0 {
            self.tell("other members", "letting more wait");
        }
        let held = self.free.clone().acquire_owned().await.expect("never closed");
        ConnectionSlot { _held: held, is_over_limit: false }
    }

    fn tell(&self, whose: &str, what: &str) {
        let mut told = self.told.lock().expect("nobody panics while holding it");
        if told.is_none_or(|told| told.elapsed() >= TELL) {
            *told = Some(Instant::now());
            let ConnectionSlots { most, files, .. } = self;
            warn!(
                "{most} connections of {whose} are open, as many as this process can serve with {files} open files: {what}. Let it open more \
                 (ulimit -n, or LimitNOFILE in its systemd unit)"
            );
        }
    }
}

/// How many connections peers may have where there are so many files.
fn for_peers(files: u64) -> u64 {
    (files / PEERS_PART).clamp(CLIENTS_MIN, PEERS_MAX)
}

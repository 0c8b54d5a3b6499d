//! The open client connections and what they hold, for `quorate connections`.
//!
//! Only the opening and the closing of a connection take a lock that other connections share.

use bytes::Bytes;
use runtime::clock::random_u64;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use usage::connections::{Certificate, Connection, ConnectionId, printable_name};

/// Maximum number of leases that are recorded for all connections together.
const LEASES_MAX: usize = 1 << 20;
/// Minimum number of new leases between two removals of a connection's expired ones.
const PRUNING_INTERVAL_MIN: usize = 8;

/// The connections of all client ports.
pub(crate) struct OpenConnections {
    process: u64,
    next_position: AtomicU64,
    by_position: Mutex<BTreeMap<u64, Arc<OpenConnection>>>,
    /// The number of recorded leases.
    leases: Arc<AtomicUsize>,
}

pub(crate) struct OpenConnection {
    id: ConnectionId,
    address: SocketAddr,
    certificate: OnceLock<Certificate>,
    /// The user of the latest valid token, or else of the certificate.
    user: Mutex<Option<Bytes>>,
    watchers: AtomicUsize,
    leases: Mutex<HeldLeases>,
    close_requested: Notify,
}

/// The leases that a connection has granted or renewed within their TTL. Other connections may have
/// revoked some of them.
struct HeldLeases {
    deadlines: BTreeMap<i64, Instant>,
    inserts_until_pruning: usize,
    /// The latest deadline of a lease that did not fit.
    unrecorded_until: Option<Instant>,
    member_total: Arc<AtomicUsize>,
}

/// Lists a connection until it is dropped.
pub(crate) struct Registration {
    all: Arc<OpenConnections>,
    connection: Arc<OpenConnection>,
}

/// Records the activity of a connection. The default records nothing.
#[derive(Clone, Default)]
pub(crate) struct Activity(Option<Arc<OpenConnection>>);

impl OpenConnections {
    pub(crate) fn new() -> OpenConnections {
        OpenConnections {
            process: random_u64(),
            next_position: AtomicU64::new(1),
            by_position: Mutex::default(),
            leases: Arc::default(),
        }
    }

    pub(crate) fn register(self: &Arc<Self>, address: SocketAddr) -> Registration {
        let position = self.next_position.fetch_add(1, Relaxed);
        let connection = Arc::new(OpenConnection {
            id: ConnectionId { process: self.process, position, generation: 0 },
            address,
            certificate: OnceLock::new(),
            user: Mutex::default(),
            watchers: AtomicUsize::new(0),
            leases: Mutex::new(HeldLeases::new(self.leases.clone())),
            close_requested: Notify::new(),
        });
        lock(&self.by_position).insert(position, connection.clone());
        Registration { all: self.clone(), connection }
    }

    /// Returns at most `count` connections, from position `from` on.
    pub(crate) fn list(&self, from: u64, count: usize) -> Vec<Arc<OpenConnection>> {
        lock(&self.by_position).range(from..).take(count).map(|(_, open)| open.clone()).collect()
    }

    /// Closes a connection without waiting for its calls. Returns it, if it was open.
    pub(crate) fn close(&self, id: ConnectionId) -> Option<Arc<OpenConnection>> {
        let mut by_position = lock(&self.by_position);
        by_position.get(&id.position).filter(|open| open.id == id)?.close_requested.notify_one();
        by_position.remove(&id.position)
    }
}

impl OpenConnection {
    pub(crate) fn has_leases(&self) -> bool {
        !lock(&self.leases).deadlines.is_empty()
    }

    /// Counts only the leases for which `exists` holds.
    pub(crate) fn describe(&self, exists: impl Fn(i64) -> bool) -> Connection {
        let now = Instant::now();
        let user = lock(&self.user).clone();
        let mut leases = lock(&self.leases);
        leases.prune(now);
        Connection {
            id: self.id,
            address: cli::socket::canonical(self.address).to_string(),
            user: user.map(|user| printable_name(&String::from_utf8_lossy(&user))),
            certificate: self.certificate.get().cloned(),
            watchers: self.watchers.load(Relaxed),
            leases: Some(leases.deadlines.keys().filter(|&&id| exists(id)).count()),
            has_more_leases: leases.unrecorded_until.is_some_and(|deadline| deadline > now),
            session: None,
            ephemeral_nodes: None,
        }
    }
}

impl HeldLeases {
    fn new(member_total: Arc<AtomicUsize>) -> HeldLeases {
        HeldLeases {
            deadlines: BTreeMap::new(),
            inserts_until_pruning: PRUNING_INTERVAL_MIN,
            unrecorded_until: None,
            member_total,
        }
    }

    fn insert(&mut self, id: i64, now: Instant, ttl: Duration) {
        let Some(deadline) = now.checked_add(ttl) else { return };
        if let Some(recorded) = self.deadlines.get_mut(&id) {
            *recorded = deadline;
            return;
        }

        // Each attempt brings the next pruning closer, so that a full table recovers too.
        self.inserts_until_pruning = self.inserts_until_pruning.saturating_sub(1);
        if self.inserts_until_pruning == 0 {
            self.prune(now);
        }
        if self.member_total.load(Relaxed) < LEASES_MAX {
            self.member_total.fetch_add(1, Relaxed);
            self.deadlines.insert(id, deadline);
        } else {
            self.unrecorded_until = self.unrecorded_until.max(Some(deadline));
        }
    }

    fn remove(&mut self, id: i64) {
        if self.deadlines.remove(&id).is_some() {
            self.member_total.fetch_sub(1, Relaxed);
        }
    }

    fn prune(&mut self, now: Instant) {
        let before = self.deadlines.len();
        self.deadlines.retain(|_, deadline| *deadline > now);
        self.member_total.fetch_sub(before - self.deadlines.len(), Relaxed);
        self.inserts_until_pruning = self.deadlines.len().max(PRUNING_INTERVAL_MIN);
    }
}

impl Drop for HeldLeases {
    fn drop(&mut self) {
        self.member_total.fetch_sub(self.deadlines.len(), Relaxed);
    }
}

impl Registration {
    pub(crate) fn activity(&self) -> Activity {
        Activity(Some(self.connection.clone()))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock(&self.all.by_position).remove(&self.connection.id.position);
    }
}

impl Activity {
    /// Waits until an administrator closes the connection.
    pub(crate) async fn close_requested(&self) {
        match &self.0 {
            Some(open) => open.close_requested.notified().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn set_certificate(&self, certificate: Certificate) {
        if let Some(open) = &self.0 {
            open.certificate.get_or_init(|| certificate);
        }
    }

    pub(crate) fn set_user(&self, name: &[u8]) {
        let Some(open) = &self.0 else { return };
        let mut user = lock(&open.user);
        if user.as_deref() != Some(name) {
            *user = Some(Bytes::copy_from_slice(name));
        }
    }

    pub(crate) fn add_watcher(&self) {
        if let Some(open) = &self.0 {
            open.watchers.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn remove_watchers(&self, count: usize) {
        if let Some(open) = &self.0 {
            open.watchers.fetch_sub(count, Relaxed);
        }
    }

    /// Records the remaining TTL of a lease after a grant, a renewal or a revocation.
    pub(crate) fn set_lease(&self, id: i64, ttl_seconds: i64) {
        let Some(open) = &self.0 else { return };
        let mut leases = lock(&open.leases);
        match u64::try_from(ttl_seconds) {
            Ok(seconds @ 1..) => leases.insert(id, Instant::now(), Duration::from_secs(seconds)),
            _ => leases.remove(id),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock is not poisoned")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_leases_are_bounded_and_released() {
        let total = Arc::new(AtomicUsize::new(0));
        let mut leases = HeldLeases::new(total.clone());
        let second = Duration::from_secs(1);
        let start = Instant::now();
        (0..1000).for_each(|id| leases.insert(id.into(), start + second * id, second));
        assert!(leases.deadlines.len() <= 2 * PRUNING_INTERVAL_MIN);

        let others = LEASES_MAX - leases.deadlines.len();
        total.fetch_add(others, Relaxed);
        (1000..1100).for_each(|id| leases.insert(id, start, second));
        assert!(total.load(Relaxed) == LEASES_MAX && leases.unrecorded_until.is_some());
        drop(leases);
        assert_eq!(total.load(Relaxed), others);
    }
}

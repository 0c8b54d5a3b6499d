//! Clients that a member turns away, or that have stopped reading.

use super::{WINDOW, lock};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Time for which a client must leave watch events unread to count as stalled.
pub const WATCHER_STALL_MIN: Duration = Duration::from_secs(10);
/// Time for which a denied compaction is reported. Kubernetes tries every five minutes.
const DENIED_COMPACTION_WINDOW: Duration = Duration::from_secs(15 * 60);
/// Maximum number of stalled watchers that one check names.
const NAMED_MAX: usize = 20;

/// Clones share the records.
#[derive(Clone, Debug, Default)]
pub struct ClientRecorder(Arc<Mutex<Clients>>);

#[derive(Debug, Default)]
struct Clients {
    rejected_at: Option<Instant>,
    compaction_denied_at: Option<Instant>,
    stalled: BTreeSet<SocketAddr>,
}

impl ClientRecorder {
    /// Records that a client was rejected at the limit on all connections.
    pub fn record_rejection(&self) {
        lock(&self.0).rejected_at = Some(Instant::now());
    }

    pub fn is_at_limit(&self) -> bool {
        lock(&self.0).rejected_at.is_some_and(|at| at.elapsed() < WINDOW)
    }

    pub fn record_denied_compaction(&self) {
        lock(&self.0).compaction_denied_at = Some(Instant::now());
    }

    pub fn record_compaction(&self) {
        lock(&self.0).compaction_denied_at = None;
    }

    pub fn has_denied_compaction(&self) -> bool {
        lock(&self.0).compaction_denied_at.is_some_and(|at| at.elapsed() < DENIED_COMPACTION_WINDOW)
    }

    /// Replaces the addresses of the stalled watchers, and logs the new ones. Facts are public, so
    /// they hold only the number.
    pub fn set_stalled_watchers(&self, stalled: BTreeSet<SocketAddr>) {
        let previous = std::mem::replace(&mut lock(&self.0).stalled, stalled.clone());
        for address in stalled.difference(&previous).take(NAMED_MAX) {
            tracing::warn!(%address, "a client has stopped reading its watch events; check whether its process hangs");
        }
    }

    pub fn stalled_watchers(&self) -> u64 {
        lock(&self.0).stalled.len() as u64
    }
}

//! State shared by all clients of a round: the clock, the channels, the recorded histories and the
//! progress.

use super::Intensity;
use super::wire::Namespace;
use crate::harness::client::{Channels, MemberChannel};
use crate::harness::cluster::Compactions;
use crate::harness::history::keyspace::Record;
use consensus::Rng;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

pub struct Context {
    pub intensity: Intensity,
    pub channels: Channels,
    pub namespace: Namespace,
    pub started: Instant,
    pub invoked: Arc<AtomicU64>,
    /// Highest revision in any response.
    pub head: AtomicI64,
    /// Limited to the revision up to which the audit watcher has received all events.
    pub compactions: Arc<Compactions>,
    /// Counter for unique values.
    pub values: AtomicU64,
    /// When set, clients finish in-flight work and start no more.
    pub stopping: AtomicBool,
    /// Revision that watchers must reach before they stop, or 0 until it is known.
    pub final_revision: AtomicI64,
    pub record: Mutex<Record>,
}

impl Context {
    /// Nanoseconds since the round started.
    pub fn now(&self) -> u64 {
        self.started.elapsed().as_nanos() as u64
    }

    /// Returns the generator of one client.
    pub fn rng(&self, stream: u64) -> Rng {
        Rng::new(self.intensity.seed ^ stream.wrapping_mul(0xa076_1d64_78bd_642f))
    }

    pub fn next_value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    pub fn observe_revision(&self, revision: i64) {
        self.head.fetch_max(revision, Ordering::Relaxed);
    }

    pub fn report_violation(&self, message: String) {
        self.record().malformed.push(message);
    }

    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("lock is not poisoned")
    }

    pub fn channel(&self, member: usize) -> MemberChannel {
        self.channels.to(member)
    }
}

//! State shared by all clients: the clock, endpoints, recorded histories and test progress.

use crate::etcd::under_load::chaos::lease_histories::LeaseHistory;
use crate::etcd::under_load::chaos::model::Operation;
use crate::etcd::under_load::chaos::watch_histories::WatchHistory;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

pub struct TestContext {
    /// Client URL of each member.
    pub endpoints: Vec<String>,
    pub seed: u64,
    started: Instant,
    /// Total number of operations to invoke.
    pub operations: u64,
    pub invoked: AtomicU64,
    /// Highest revision in any response.
    pub head: AtomicI64,
    /// Revision up to which the audit watcher has received all events.
    pub audited: AtomicI64,
    /// Counter for unique values.
    values: AtomicU64,
    /// When set, clients finish in-flight work and start no more.
    pub stopping: AtomicBool,
    /// Revision that watchers must reach before they stop, or 0 until it is known.
    pub final_revision: AtomicI64,
    pub compactions: AtomicU32,
    pub record: Mutex<Record>,
}

/// The histories recorded by clients.
#[derive(Default)]
pub struct Record {
    pub operations: Vec<Operation>,
    pub watches: Vec<WatchHistory>,
    pub leases: Vec<LeaseHistory>,
    /// Violations detected without a history check.
    pub violations: Vec<String>,
    /// Request time and revision of each compaction.
    pub compactions: Vec<(u64, i64)>,
    /// Total number of acknowledged lease renewals.
    pub renewals: u64,
}

impl TestContext {
    pub fn new(endpoints: Vec<String>, seed: u64, operations: u64) -> TestContext {
        TestContext {
            endpoints,
            seed,
            started: Instant::now(),
            operations,
            invoked: AtomicU64::new(0),
            head: AtomicI64::new(0),
            audited: AtomicI64::new(0),
            values: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            final_revision: AtomicI64::new(0),
            compactions: AtomicU32::new(0),
            record: Mutex::default(),
        }
    }

    /// Nanoseconds since the test started.
    pub fn now(&self) -> u64 {
        self.started.elapsed().as_nanos() as u64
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
        self.record().violations.push(message);
    }

    pub fn record(&self) -> std::sync::MutexGuard<'_, Record> {
        self.record.lock().expect("lock is not poisoned")
    }

    /// Returns a lazy channel to a member, which reconnects automatically.
    pub fn channel(&self, member: usize) -> Channel {
        let endpoint = Endpoint::from_shared(self.endpoints[member % self.endpoints.len()].clone()).expect("valid URL");
        endpoint.connect_timeout(Duration::from_secs(1)).tcp_nodelay(true).connect_lazy()
    }
}

/// Seeded SplitMix64 generator.
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64, stream: u64) -> Rng {
        Rng(seed ^ stream.wrapping_mul(0xa076_1d64_78bd_642f))
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (word ^ (word >> 31)) % bound
    }

    pub fn one_in(&mut self, bound: u64) -> bool {
        self.below(bound) == 0
    }
}

//! Keeps etcd's compactions behind a workload that needs every event, and records them for its
//! checks.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

pub struct Compactions {
    revision_max: AtomicI64,
    requests: Mutex<Vec<(Instant, i64)>>,
}

impl Compactions {
    pub fn new() -> Compactions {
        Compactions { revision_max: AtomicI64::new(i64::MAX), requests: Mutex::default() }
    }

    pub fn revision_max(&self) -> i64 {
        self.revision_max.load(Ordering::SeqCst)
    }

    pub fn set_revision_max(&self, revision: i64) {
        self.revision_max.store(revision, Ordering::SeqCst);
    }

    /// Records a request, and returns the revision at which it may compact.
    pub fn begin(&self, revision: i64) -> i64 {
        let revision = revision.min(self.revision_max());
        self.requests.lock().unwrap().push((Instant::now(), revision));
        revision
    }

    /// The nanoseconds since `start`, and the revision, of each later request.
    pub fn since(&self, start: Instant) -> Vec<(u64, i64)> {
        let requests = self.requests.lock().unwrap();
        requests
            .iter()
            .filter_map(|&(at, revision)| {
                Some((at.checked_duration_since(start)?.as_nanos() as u64, revision))
            })
            .collect()
    }
}

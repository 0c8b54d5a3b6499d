//! The state that `health_facts` keeps on the replica's thread between two reports.

use consensus::NodeId;
use health::{Certificate, DiskSpace};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use znodes::{QuotaLimit, QuotaResource, QuotaViolations};
use zookeeper_health::EnsembleReport;

#[derive(Default)]
pub(crate) struct HealthState {
    pub(crate) ensemble: OnDemand<EnsembleReport>,
    pub(crate) files: OnDemand<(Option<DiskSpace>, Vec<Certificate>)>,
    /// The bytes received on each quorum link, and the time at which that number was first seen.
    pub(crate) received_bytes: RefCell<BTreeMap<NodeId, (u64, Instant)>>,
    /// The limits that have recently rejected a write.
    pub(crate) quota_rejections: RefCell<BTreeMap<(String, QuotaResource), (QuotaLimit, Instant)>>,
}

impl HealthState {
    pub(crate) fn record_quota_violations(&self, violations: QuotaViolations) {
        let rejections = violations.into_iter().filter(|(_, violation)| violation.is_rejected);
        self.quota_rejections
            .borrow_mut()
            .extend(rejections.map(|(key, violation)| (key, (violation.limit, Instant::now()))));
    }
}

/// A cached value that one task computes when it is needed.
pub(crate) struct OnDemand<T> {
    latest: watch::Sender<Option<(Instant, Rc<T>)>>,
    needed: Notify,
}

impl<T> Default for OnDemand<T> {
    fn default() -> Self {
        OnDemand { latest: watch::Sender::new(None), needed: Notify::new() }
    }
}

impl<T> OnDemand<T> {
    /// Computes the value whenever it is needed.
    pub(crate) async fn serve(&self, compute: impl AsyncFn() -> T) {
        loop {
            self.needed.notified().await;
            let value = Rc::new(compute().await);
            self.latest.send_replace(Some((Instant::now(), value)));
        }
    }

    /// Returns the value if it is recent enough, and otherwise requests a new one.
    pub(crate) fn try_get(&self, age_max: Duration) -> Option<Rc<T>> {
        let recent = self.latest.borrow().clone().filter(|(at, _)| at.elapsed() <= age_max);
        if recent.is_none() {
            self.needed.notify_one();
        }
        recent.map(|(_, value)| value)
    }

    pub(crate) async fn get(&self, age_max: Duration) -> Rc<T> {
        if let Some(value) = self.try_get(age_max) {
            return value;
        }
        self.latest.subscribe().changed().await.expect("self holds the sender");
        self.try_get(Duration::MAX).expect("a value was just computed")
    }
}

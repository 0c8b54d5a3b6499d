//! Measurements of the recent past. Nothing here runs per request.

mod clients;
mod link;
mod sync;
mod tcp;
mod tls;

pub use clients::{ClientRecorder, WATCHER_STALL_MIN};
pub use link::LinkRecorder;
pub use sync::{PendingSync, SyncRecorder};
pub use tls::TlsFailures;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Interval between calls of [`Recorders::tick`].
pub const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a measurement no longer affects the verdict.
const WINDOW: Duration = Duration::from_secs(15);
/// Minimum age of a committed entry that every member should have applied.
const LAG_MAX: Duration = Duration::from_secs(2);
const TICKS_MAX: usize = 121;

/// The recorders of one member. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Recorders {
    pub sync: SyncRecorder,
    /// The flushes to etcd's data file, which may be on another disk than the log.
    pub data_sync: SyncRecorder,
    pub clients: ClientRecorder,
    pub tls: TlsFailures,
    links: Arc<Mutex<BTreeMap<u64, LinkRecorder>>>,
    unbound_ports: Arc<Mutex<BTreeSet<&'static str>>>,
    ticks: Arc<Mutex<VecDeque<Tick>>>,
}

/// Counters since the member started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTotals {
    pub requests: u64,
    /// Number of requests that contributed to `latency`, which may be a sample.
    pub timed: u64,
    pub latency: Duration,
}

/// The requests between two ticks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RequestPoint {
    /// End of the interval, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    pub per_second: u64,
    /// Mean latency. `None` if no request was timed.
    pub latency_us: Option<u64>,
}

#[derive(Debug)]
struct Tick {
    at: Instant,
    wall_ms: u64,
    committed: u64,
    totals: RequestTotals,
}

impl Recorders {
    /// Records whether a port, such as "client", listens at its address in the membership.
    pub fn set_port_bound(&self, port: &'static str, is_bound: bool) {
        let mut unbound_ports = lock(&self.unbound_ports);
        if is_bound {
            unbound_ports.remove(port);
        } else {
            unbound_ports.insert(port);
        }
    }

    pub fn unbound_ports(&self) -> Vec<String> {
        lock(&self.unbound_ports).iter().map(|&port| port.to_owned()).collect()
    }

    /// The syncs of the log. A pending flush counts only if it hangs.
    pub fn sync_facts(&self) -> crate::SyncFacts {
        /// Age from which a flush hangs. It exceeds the largest flush on a slow disk.
        const HUNG_FLUSH_US: u64 = 30_000_000;
        let mut facts = self.sync.facts();
        if let flush_us @ HUNG_FLUSH_US.. = self.data_sync.facts().pending_us {
            facts.pending_us = facts.pending_us.max(flush_us);
        }
        facts
    }

    /// Returns the recorder for a member. Do not pass unverified ids.
    pub fn link(&self, peer: u64) -> LinkRecorder {
        lock(&self.links).entry(peer).or_default().clone()
    }

    /// Records the committed log index or zxid and the request counters, and samples the links.
    pub fn tick(&self, committed: u64, totals: RequestTotals) {
        self.tick_at(Instant::now(), committed, totals);
    }

    /// The value for [`MemberFacts::committed_earlier`](crate::MemberFacts::committed_earlier).
    pub fn committed_earlier(&self) -> Option<u64> {
        self.committed_before(Instant::now())
    }

    /// Request rate and latency of the last two minutes, oldest first.
    pub fn requests(&self) -> Vec<RequestPoint> {
        let ticks = lock(&self.ticks);
        let point = |(start, end): (&Tick, &Tick)| {
            // ZooKeeper's counters can be reset.
            let requests = end.totals.requests.saturating_sub(start.totals.requests);
            let latency = end.totals.latency.saturating_sub(start.totals.latency);
            RequestPoint {
                wall_ms: end.wall_ms,
                per_second: (requests as f64 / (end.at - start.at).as_secs_f64().max(0.001)).round()
                    as u64,
                latency_us: micros(latency)
                    .checked_div(end.totals.timed.saturating_sub(start.totals.timed)),
            }
        };
        ticks.iter().zip(ticks.iter().skip(1)).map(point).collect()
    }

    fn tick_at(&self, at: Instant, committed: u64, totals: RequestTotals) {
        lock(&self.links).values().for_each(|link| link.tick(at));
        let wall_ms =
            micros(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()) / 1000;
        push_bounded(&mut lock(&self.ticks), TICKS_MAX, Tick { at, wall_ms, committed, totals });
    }

    fn committed_before(&self, now: Instant) -> Option<u64> {
        lock(&self.ticks).iter().rfind(|tick| now - tick.at >= LAG_MAX).map(|tick| tick.committed)
    }
}

fn push_bounded<T>(queue: &mut VecDeque<T>, length_max: usize, item: T) {
    if queue.len() == length_max {
        queue.pop_front();
    }
    queue.push_back(item);
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_yield_rates_and_the_earlier_commit() {
        let recorders = Recorders::default();
        let start = Instant::now();
        for (second, requests) in [(0, 0), (2, 100), (3, 0)] {
            let totals = RequestTotals {
                requests,
                timed: requests / 10,
                latency: Duration::from_millis(requests),
            };
            recorders.tick_at(start + Duration::from_secs(second), second * 10, totals);
        }
        let points: Vec<_> =
            recorders.requests().iter().map(|point| (point.per_second, point.latency_us)).collect();
        assert_eq!(points, [(50, Some(10_000)), (0, None)]);
        assert_eq!(
            [1, 4].map(|second| recorders.committed_before(start + Duration::from_secs(second))),
            [None, Some(20)]
        );
    }
}

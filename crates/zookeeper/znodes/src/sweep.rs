//! Deletes empty containers and expired TTL nodes (Java: `ContainerManager`).

use crate::digest::StoredStat;
use crate::nodes::NodeSlot;
use crate::owner::EphemeralOwner;
use crate::{Settings, Tree};
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::Instant;
use core::ops::Bound;
use core::time::Duration;

/// Number of nodes scanned before yielding to other work.
const SCAN_BATCH_SIZE: usize = 1_000;

/// The leader's periodic search for containers and TTL nodes to delete: its schedule and its
/// results.
#[derive(Debug)]
pub(crate) struct ContainerSweep {
    interval: Duration,
    /// Minimum delay between deletions.
    delete_interval: Duration,
    /// Time at which the next scan starts or the current one continues.
    next_scan: Instant,
    cursor: Option<SweepCursor>,
    candidates: VecDeque<String>,
    next_delete: Instant,
}

/// The position of a sweep in progress.
#[derive(Clone, Copy, Debug)]
enum SweepCursor {
    Containers(Option<NodeSlot>),
    Ttls(Option<NodeSlot>),
}

impl ContainerSweep {
    pub(crate) fn new(now: Instant, settings: &Settings) -> ContainerSweep {
        let interval = settings.container_check_interval;
        ContainerSweep {
            interval,
            delete_interval: Duration::from_secs(60) / settings.containers_per_minute.max(1),
            next_scan: now + interval,
            cursor: None,
            candidates: VecDeque::new(),
            next_delete: now,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        if self.candidates.is_empty() { self.next_scan } else { self.next_delete }
    }

    /// Returns the paths to delete now.
    pub(crate) fn due(&mut self, now: Instant, tree: &Tree) -> Vec<String> {
        if self.candidates.is_empty() && self.next_scan <= now {
            self.scan(now, tree);
        }
        let mut due = Vec::new();
        while self.next_delete <= now
            && let Some(path) = self.candidates.pop_front()
        {
            due.push(path);
            // Do not catch up on missed intervals: the delay exists to spread the load.
            self.next_delete = now + self.delete_interval;
        }
        due
    }

    fn scan(&mut self, now: Instant, tree: &Tree) {
        let cursor = self.cursor.take().unwrap_or(SweepCursor::Containers(None));
        let (slots, after) = match cursor {
            SweepCursor::Containers(after) => (&tree.containers, after),
            SweepCursor::Ttls(after) => (&tree.ttls, after),
        };
        let batch = batch(slots, after);
        let expired = batch
            .iter()
            .map(|&slot| tree.nodes.get(slot))
            .filter(|node| node.children() == 0 && tree.is_expired(&node.stat));
        self.candidates.extend(expired.map(|node| node.path.to_string()));
        let last = if batch.len() == SCAN_BATCH_SIZE { batch.last().copied() } else { None };
        self.cursor = match (cursor, last) {
            (SweepCursor::Containers(_), Some(last)) => Some(SweepCursor::Containers(Some(last))),
            (SweepCursor::Containers(_), None) => Some(SweepCursor::Ttls(None)),
            (SweepCursor::Ttls(_), Some(last)) => Some(SweepCursor::Ttls(Some(last))),
            (SweepCursor::Ttls(_), None) => None,
        };
        self.next_scan = if self.cursor.is_some() { now } else { now + self.interval };
    }
}

fn batch(slots: &BTreeSet<NodeSlot>, after: Option<NodeSlot>) -> Vec<NodeSlot> {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    slots.range((from, Bound::Unbounded)).take(SCAN_BATCH_SIZE).copied().collect()
}

impl Tree {
    /// Whether a childless node is a used container, a container unused for too long, or an expired
    /// TTL node.
    pub(crate) fn is_expired(&self, stat: &StoredStat) -> bool {
        let age = self.wall.saturating_sub(stat.mtime);
        let never_used =
            i64::try_from(self.settings.container_never_used.as_millis()).unwrap_or(i64::MAX);
        match self.owner(stat) {
            // A newly created container is empty too, but must be kept.
            EphemeralOwner::Container => stat.cversion > 0 || (never_used != 0 && age > never_used),
            EphemeralOwner::Ttl(ttl) => ttl != 0 && age > ttl,
            EphemeralOwner::Persistent | EphemeralOwner::Session(_) => false,
        }
    }
}

//! The peers whose processes accept connections, but with which TLS fails.

use super::lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// The reason for each such peer. Clones share the records.
#[derive(Clone, Debug, Default)]
pub struct TlsFailures(Arc<(AtomicBool, Mutex<Failures>)>);

#[derive(Debug, Default)]
struct Failures {
    reasons: BTreeMap<u64, String>,
    /// The starts and ends of failures that the journal has yet to record.
    changes: BTreeMap<u64, Option<String>>,
}

impl TlsFailures {
    /// Records the outcome of a connection attempt. `None` means that it succeeded, or did not
    /// reach TLS.
    pub fn record(&self, peer: u64, reason: Option<String>) {
        let (has_changes, failures) = &*self.0;
        let mut failures = lock(failures);
        let previous = match reason.clone() {
            Some(reason) => failures.reasons.insert(peer, reason),
            None => failures.reasons.remove(&peer),
        };
        if previous.is_some() != reason.is_some() {
            failures.changes.insert(peer, reason);
            has_changes.store(true, Ordering::Release);
        }
    }

    /// Ends the failures of the peers that have left the membership.
    pub fn retain(&self, is_member: impl Fn(u64) -> bool) {
        let departed: Vec<u64> =
            lock(&self.0.1).reasons.keys().copied().filter(|&peer| !is_member(peer)).collect();
        departed.into_iter().for_each(|peer| self.record(peer, None));
    }

    pub fn reason(&self, peer: u64) -> Option<String> {
        lock(&self.0.1).reasons.get(&peer).cloned()
    }

    /// Takes the peers whose failure has started or ended. Cheap enough for every iteration of an
    /// event loop.
    pub fn take_changes(&self) -> BTreeMap<u64, Option<String>> {
        let (has_changes, failures) = &*self.0;
        if !has_changes.load(Ordering::Acquire) {
            return BTreeMap::new();
        }
        let mut failures = lock(failures);
        has_changes.store(false, Ordering::Release);
        std::mem::take(&mut failures.changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_ends_when_its_peer_is_removed() {
        let failures = TlsFailures::default();
        (1..=2).for_each(|peer| failures.record(peer, Some("untrusted".to_owned())));
        assert_eq!(failures.take_changes().len(), 2);
        failures.retain(|peer| peer == 1);
        assert_eq!(failures.take_changes(), BTreeMap::from([(2, None)]));
    }
}

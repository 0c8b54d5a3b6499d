//! Decides when a member reads the manifest, and when it takes the lease.
//!
//! | fraction of the interval | event |
//! |---|---|
//! | 0.84 | the holder uploads a segment if it has writes, and renews the lease |
//! | 0.91, and twice the holder's upload time | the lease ends: a member with a write of this age reads the manifest, and takes over unless the write is archived |
//! | 2.5 leases | the owner counts as silent |
//!
//! So the holder sends two requests in each round, and every other member one.

use super::Settings;
use super::view::View;
use crate::Manifest;
use crate::manifest::Lease;

const RENEWAL_PERCENT: u64 = 84;
const LEASE_PERCENT: u64 = 91;
/// Maximum random delay, which keeps members from taking over at the same time.
pub(super) const JITTER_PERCENT: u64 = 3;
/// An idle member of version 0.2.0 writes every six intervals.
const LEGACY_LEASE_PERCENT: u64 = 350;
/// The delay after a first failure. It doubles up to the time between renewals.
const RETRY_PERCENT: u64 = 5;
/// Maximum average number of listing requests in a round.
const REQUESTS_PER_ROUND_MAX: u64 = 4;
/// The number of rounds after which the time of an upload no longer extends a lease.
const UPLOAD_TIME_ROUNDS: u64 = 6;

pub(super) struct Turn {
    settings: Settings,
    jitter_ms: u64,
    /// When the last successful read began.
    read_ms: u64,
    read_requests: u64,
    /// Since when all reads have shown the same manifest.
    unchanged_since_ms: Option<u64>,
    /// Until when the members that could continue the timeline have their chance, once the archive has accepted a probe.
    probed_until_ms: Option<u64>,
    /// A decaying maximum of the time that this member's uploads took.
    upload_ms: u64,
    /// When the last of them ended.
    uploaded_ms: u64,
    failures: u32,
}

/// The next step of a member that has to wait for the owner's silence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Vacancy {
    ReadAgainAt(u64),
    Probe,
    Vacant,
}

impl Turn {
    pub(super) fn new(settings: Settings, jitter_ms: u64) -> Turn {
        Turn {
            settings,
            jitter_ms,
            read_ms: 0,
            read_requests: 1,
            unchanged_since_ms: None,
            probed_until_ms: None,
            upload_ms: 0,
            uploaded_ms: 0,
            failures: 0,
        }
    }

    pub(super) fn round_ms(&self) -> u64 {
        self.settings.part(RENEWAL_PERCENT)
    }

    /// The time between the reads of a member that cannot take turns.
    pub(super) fn read_pause_ms(&self) -> u64 {
        self.round_ms() * self.read_requests.div_ceil(REQUESTS_PER_ROUND_MAX)
    }

    /// Whether the holder is likely to renew its lease while this member uploads a segment.
    pub(super) fn is_slow(&self) -> bool {
        self.upload_ms > self.round_ms() / 2
    }

    /// A read of an archive without a manifest lists all objects.
    pub(super) fn set_read_cost(&mut self, requests: u64) {
        self.read_requests = requests;
    }

    /// Sets the times of this member's lease. Its segment has just taken `took_ms`.
    pub(super) fn set_duration(&self, lease: &mut Lease, took_ms: u64) {
        lease.upload_ms = self.upload_ms.max(took_ms);
        lease.duration_ms = self.settings.part(LEASE_PERCENT) + 2 * lease.upload_ms;
    }

    /// When a member in the holder's tenure reads again. `oldest_ms` is the time of its oldest unarchived write.
    pub(super) fn next_read_ms(&self, manifest: &Manifest, oldest_ms: Option<u64>) -> u64 {
        let lease_ms = self.lease_ms(manifest);
        match oldest_ms.map(|oldest_ms| oldest_ms + lease_ms) {
            Some(overdue_ms) if overdue_ms > self.read_ms => overdue_ms,
            _ => self.read_ms.max(self.unchanged_since_ms.unwrap_or(0)) + lease_ms,
        }
    }

    /// Whether a member in the holder's tenure replaces it.
    pub(super) fn takes_over(&self, manifest: &Manifest, view: &View, is_impaired: bool) -> bool {
        let lease = &manifest.lease;
        let lease_ms = self.lease_ms(manifest);
        if !view.progress.is_current(view.now) {
            return self.silence_ms() >= 2 * lease_ms;
        }

        // While no write waits, even an unfit holder may finish its base snapshot.
        let has_writes = view.progress.oldest_ms().is_some();
        let may_finish = !has_writes && manifest.next_base.claim.is_some_and(|(process, _)| process == lease.holder);

        let is_fitter = !may_finish && (!lease.is_current || (lease.is_impaired && !is_impaired));
        let is_overdue = self.is_overdue(manifest, view);
        let is_much_faster = has_writes && !lease.has_base && lease.upload_ms > (4 * self.upload_ms).max(self.round_ms());
        is_fitter || (is_overdue && !lease.has_backlog) || is_much_faster || self.silence_ms() >= lease_ms
    }

    /// Whether the holder should have archived the member's oldest write before the last read.
    pub(super) fn is_overdue(&self, manifest: &Manifest, view: &View) -> bool {
        view.progress.oldest_ms().is_some_and(|oldest_ms| oldest_ms + self.lease_ms(manifest) <= self.read_ms)
    }

    /// If the owner is silent only because the archive is full, another member's log may still prevent a gap. So a member that
    /// would leave one first tests the archive.
    pub(super) fn vacancy(&self, manifest: &Manifest, leaves_gap: bool) -> Vacancy {
        let lease_ms = self.lease_ms(manifest);
        let since_ms = self.unchanged_since_ms.unwrap_or(self.read_ms);
        let (due_ms, step) = match self.probed_until_ms {
            _ if !leaves_gap => (since_ms + lease_ms * 5 / 2, Vacancy::Vacant),
            Some(until_ms) => (until_ms, Vacancy::Vacant),
            None => (since_ms + lease_ms, Vacancy::Probe),
        };
        if self.read_ms >= due_ms { step } else { Vacancy::ReadAgainAt(due_ms.min(self.read_ms + self.read_pause_ms())) }
    }

    pub(super) fn on_read(&mut self, has_changed: bool, started_ms: u64, now_ms: u64) {
        if has_changed {
            self.on_unreadable();
        }
        self.read_ms = started_ms;
        self.unchanged_since_ms.get_or_insert(now_ms);
    }

    /// After an outage, the owner gets its full time again.
    pub(super) fn on_unreadable(&mut self) {
        self.unchanged_since_ms = None;
        self.probed_until_ms = None;
    }

    pub(super) fn on_probed(&mut self, manifest: &Manifest, took_ms: u64, now_ms: u64) {
        self.probed_until_ms = Some(now_ms + 2 * self.lease_ms(manifest) + 2 * took_ms);
    }

    pub(super) fn forget_outdated_upload_time(&mut self, now_ms: u64) {
        if now_ms > self.uploaded_ms + UPLOAD_TIME_ROUNDS * self.round_ms() {
            self.upload_ms = 0;
        }
    }

    pub(super) fn on_uploaded(&mut self, took_ms: u64, now_ms: u64) {
        self.uploaded_ms = now_ms;
        self.upload_ms = took_ms.max(self.upload_ms * 3 / 4);
    }

    /// Returns the delay before the next request.
    pub(super) fn on_failure(&mut self) -> u64 {
        let delay_ms = self.settings.part(RETRY_PERCENT) << self.failures.min(8);
        self.failures = self.failures.saturating_add(1);
        self.probed_until_ms = None;
        delay_ms.min(self.read_pause_ms())
    }

    pub(super) fn on_success(&mut self) {
        self.failures = 0;
    }

    fn lease_ms(&self, manifest: &Manifest) -> u64 {
        let legacy_ms = self.settings.part(LEGACY_LEASE_PERCENT);
        self.jitter_ms + if manifest.lease.holder == 0 { legacy_ms } else { manifest.lease.duration_ms }
    }

    fn silence_ms(&self) -> u64 {
        self.unchanged_since_ms.map_or(0, |since_ms| self.read_ms.saturating_sub(since_ms))
    }
}

//! Decides when a member reads the manifest, and when it takes over the lease.
//!
//! | Time | Event |
//! |---|---|
//! | 0.84 backup intervals: one *round* | The holder uploads a segment if it has new writes, and renews the lease |
//! | 0.91 intervals, plus twice the holder's upload time | The lease expires. A member with a write of this age reads the manifest, and takes over unless the write is archived |
//! | 2.5 lease durations | The owner counts as stopped, so a cluster that was restarted, recovered or restored may take over |
//!
//! So the holder sends two requests in each round, and every other member one.
//!
//! A holder with nothing to add is *idle*. It only reads in each round, and announces ever longer
//! pauses between its renewals. A pause delays no write, because another member takes over as usual
//! if a write is overdue. A member that must know whether the owner is running *wakes* the holder:
//! it clears the pause in the manifest, and waits for a renewal.

use super::Settings;
use super::view::View;
use crate::Manifest;
use crate::manifest::Lease;

/// Duration of a round. All percentages are of the backup interval.
const RENEWAL_PERCENT: u64 = 84;
/// Duration of a lease, without the allowance for uploads.
const LEASE_PERCENT: u64 = 91;
/// Maximum random delay, which keeps members from taking over at the same time.
pub(super) const JITTER_PERCENT: u64 = 3;
/// Lease duration that is assumed if the manifest names no holder.
const LEGACY_LEASE_PERCENT: u64 = 350;
/// The delay after a first failure. It doubles up to the time between renewals.
const RETRY_PERCENT: u64 = 5;
/// Maximum average number of listing requests in a round.
const REQUESTS_PER_ROUND_MAX: u64 = 5;
/// Number of rounds after which the duration of an upload no longer extends the lease.
const UPLOAD_TIME_ROUNDS: u64 = 6;
/// Minimum and maximum pause of an idle holder, in rounds. With the default interval, the maximum
/// keeps the latest restorable time less than five minutes old.
const IDLE_ROUNDS_MIN: u64 = 3;
const IDLE_ROUNDS_MAX: u64 = 28;

/// A member's observations of the lease, and of its own upload times.
pub(super) struct Turn {
    settings: Settings,
    jitter_ms: u64,
    /// When the last successful read began.
    read_ms: u64,
    /// The number of requests that the last read took.
    read_requests: u64,
    /// The number of manifest versions that this process has seen. The pause in the first may have
    /// been announced by a dead holder.
    versions: u32,
    /// Since when all reads have shown the same manifest.
    unchanged_since_ms: Option<u64>,
    /// After a successful probe, the time until which this member waits for one that can continue
    /// the timeline without a gap.
    probed_until_ms: Option<u64>,
    /// A decaying maximum of the time that this member's uploads took.
    upload_ms: u64,
    /// When the last upload ended.
    uploaded_ms: u64,
    failures: u32,
}

/// The next step of a member that may write only once the owner has stopped renewing the lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Vacancy {
    /// Read the manifest again at this time.
    ReadAgainAt(u64),
    /// Clear the idle holder's pause.
    Wake,
    /// Test whether the archive accepts writes.
    Probe,
    /// Take the lease.
    Vacant,
}

impl Turn {
    pub(super) fn new(settings: Settings, jitter_ms: u64) -> Turn {
        Turn {
            settings,
            jitter_ms,
            read_ms: 0,
            read_requests: 1,
            versions: 0,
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

    /// The time between the reads of a member that is not in the owner's tenure.
    pub(super) fn read_pause_ms(&self) -> u64 {
        self.round_ms() * self.read_requests.div_ceil(REQUESTS_PER_ROUND_MAX)
    }

    /// Whether the holder is likely to renew its lease while this member uploads a segment.
    pub(super) fn is_slow(&self) -> bool {
        self.upload_ms > self.round_ms() / 2
    }

    /// Records the number of requests that a read took. Without a manifest, a read lists all
    /// objects.
    pub(super) fn set_read_cost(&mut self, requests: u64) {
        self.read_requests = requests;
    }

    /// Sets the duration of this member's lease. The upload of its segment has just taken
    /// `took_ms`.
    pub(super) fn set_duration(&self, lease: &mut Lease, took_ms: u64) {
        lease.upload_ms = self.upload_ms.max(took_ms);
        lease.duration_ms = self.settings.part(LEASE_PERCENT) + 2 * lease.upload_ms;
    }

    /// The pause that a holder announces if it has nothing to add to `manifest`.
    pub(super) fn next_idle_ms(&self, manifest: &Manifest) -> u64 {
        manifest
            .lease
            .idle_ms
            .saturating_mul(2)
            .clamp(IDLE_ROUNDS_MIN * self.round_ms(), IDLE_ROUNDS_MAX * self.round_ms())
    }

    /// When a member in the holder's tenure reads again. `oldest_ms` is the time of its oldest
    /// unarchived write.
    pub(super) fn next_read_ms(&self, manifest: &Manifest, oldest_ms: Option<u64>) -> u64 {
        let lease_ms = self.lease_ms(manifest);
        match oldest_ms.map(|oldest_ms| oldest_ms + lease_ms) {
            Some(overdue_ms) if overdue_ms > self.read_ms => overdue_ms,
            _ => self.read_ms.max(self.unchanged_since_ms.unwrap_or(0)) + lease_ms,
        }
    }

    /// Whether a member of the owner's cluster takes the lease from the holder.
    pub(super) fn takes_over(&self, manifest: &Manifest, view: &View, is_impaired: bool) -> bool {
        let lease = &manifest.lease;
        let lease_ms = self.lease_ms(manifest);
        if !view.progress.is_current(view.now) {
            let idle_ms =
                if view.progress.oldest_ms().is_some() { 0 } else { self.idle_ms(manifest) };
            return self.silence_ms() >= 2 * lease_ms + idle_ms;
        }

        // While no write waits, even a lagging or impaired holder may finish its base snapshot.
        let has_writes = view.progress.oldest_ms().is_some();
        let may_finish = !has_writes
            && manifest.next_base.claim.is_some_and(|(process, _)| process == lease.holder);

        let is_fitter = !may_finish && (!lease.is_current || (lease.is_impaired && !is_impaired));
        let is_overdue = self.is_overdue(manifest, view);
        let is_much_faster = has_writes
            && !lease.has_base
            && lease.upload_ms > (4 * self.upload_ms).max(self.round_ms());
        let is_silent = self.silence_ms() >= lease_ms + self.idle_ms(manifest);
        is_fitter || (is_overdue && !lease.has_backlog) || is_much_faster || is_silent
    }

    /// Whether the holder should have archived the member's oldest write before the last read.
    pub(super) fn is_overdue(&self, manifest: &Manifest, view: &View) -> bool {
        view.progress
            .oldest_ms()
            .is_some_and(|oldest_ms| oldest_ms + self.lease_ms(manifest) <= self.read_ms)
    }

    /// Decides how to wait for the owner to stop. `leaves_gap`: this member's log does not reach
    /// back to the archive's end.
    ///
    /// The owner may be silent only because the archive is full, and another member's log may still
    /// close the gap. So a member that would leave one first tests that the archive accepts writes,
    /// and then gives the others time.
    pub(super) fn vacancy(&self, manifest: &Manifest, view: &View, leaves_gap: bool) -> Vacancy {
        if manifest.lease.idle_ms != 0
            && (self.idle_ms(manifest) == 0 || self.is_overdue(manifest, view))
        {
            return Vacancy::Wake;
        }

        let lease_ms = self.lease_ms(manifest);
        let since_ms = self.unchanged_since_ms.unwrap_or(self.read_ms) + self.idle_ms(manifest);
        let (due_ms, step) = match self.probed_until_ms {
            _ if !leaves_gap => (since_ms + lease_ms * 5 / 2, Vacancy::Vacant),
            Some(until_ms) => (until_ms, Vacancy::Vacant),
            None => (since_ms + lease_ms, Vacancy::Probe),
        };
        if self.read_ms >= due_ms {
            step
        } else {
            Vacancy::ReadAgainAt(due_ms.min(self.read_ms + self.read_pause_ms()))
        }
    }

    pub(super) fn on_read(&mut self, has_changed: bool, started_ms: u64, now_ms: u64) {
        if has_changed {
            self.versions = self.versions.saturating_add(1);
            self.on_unreadable();
        }
        self.read_ms = started_ms;
        self.unchanged_since_ms.get_or_insert(now_ms);
    }

    /// Restarts the measurement of the owner's silence. The owner cannot renew its lease during an
    /// outage of the archive.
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
        self.jitter_ms
            + if manifest.lease.holder == 0 { legacy_ms } else { manifest.lease.duration_ms }
    }

    /// The holder's announced pause, or 0 unless this process has seen the manifest change, and so
    /// knows that the holder was running.
    fn idle_ms(&self, manifest: &Manifest) -> u64 {
        if self.versions > 1 { manifest.lease.idle_ms } else { 0 }
    }

    /// The time for which the reads have shown no change.
    fn silence_ms(&self) -> u64 {
        self.unchanged_since_ms.map_or(0, |since_ms| self.read_ms.saturating_sub(since_ms))
    }
}

//! Compares the manifest with a listing of the archive. That finds the lost objects, the objects
//! that can be deleted, and a sample of objects to check for readability.

use super::{Event, Job, Settings};
use crate::retention::Legacy;
use crate::{Catalog, Listing, Manifest, Missing, Note, Now};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// Maximum time between two listings, in backup intervals for each request that a listing takes.
const INTERVALS_PER_REQUEST: u64 = 5;
/// Maximum number of deletions in one job, so that a base snapshot does not wait for all.
const DELETIONS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Audit {
    due_ms: u64,
    /// The earliest time at which the last listing may be repeated.
    repeat_ms: u64,
    sample: Option<Vec<String>>,
    /// The unreferenced objects in the last listing. They are deleted if the next listing finds
    /// them unreferenced too.
    doomed: BTreeSet<String>,
    deletions: Vec<String>,
    expiry: Option<Note>,
    findings: Option<Findings>,
    /// The shortest retention of the manifests since the last listing. A restart may have
    /// lengthened it after a deletion.
    retention_ms_min: Option<u64>,
}

struct Findings {
    /// The manifest from before the listing.
    manifest: Manifest,
    missing: Vec<Missing>,
    /// See [`Manifest::unrecorded_expiry`].
    expired_before: Option<u64>,
    is_head_lost: bool,
    legacy: Option<Legacy>,
}

impl Audit {
    /// An audit that shares no results with this one.
    pub(super) fn restarted(&self) -> Audit {
        Audit { retention_ms_min: self.retention_ms_min, ..Audit::default() }
    }

    pub(super) fn on_manifest(&mut self, manifest: &Manifest) {
        if manifest.newest_base().is_some() {
            self.retention_ms_min =
                Some(manifest.retention_ms().min(self.retention_ms_min.unwrap_or(u64::MAX)));
        }
    }

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.due_ms
    }

    /// Repeats the audit as soon as the cost of a listing permits.
    pub(super) fn hurry(&mut self) {
        self.due_ms = self.repeat_ms;
    }

    pub(super) fn take_sample(&mut self) -> Option<Vec<String>> {
        self.sample.take()
    }

    pub(super) fn next_deletions(&mut self) -> Option<Job> {
        let count = self.deletions.len().min(DELETIONS_MAX);
        (count > 0).then(|| Job::Delete(self.deletions.drain(..count).collect(), self.expiry))
    }

    pub(super) fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Evaluates a listing. `manifest` was read before the listing began. `expiry` is present if
    /// more has expired in `manifest` than in the stored version.
    pub(super) fn on_listed(
        &mut self,
        manifest: Manifest,
        expiry: Option<Note>,
        listing: Listing,
        settings: &Settings,
        now: Now,
    ) {
        let now_ms = now.monotonic_ms;
        let pause_min_ms = listing.requests() * settings.interval_ms;
        self.repeat_ms = now_ms + pause_min_ms;
        self.due_ms = now_ms
            + (manifest.retention_ms() / 4)
                .clamp(pause_min_ms, pause_min_ms * INTERVALS_PER_REQUEST);

        // An object is deleted only after two listings, so that running restores can finish.
        let garbage = manifest.garbage(&listing);
        self.deletions =
            garbage.iter().filter(|name| self.doomed.contains(*name)).cloned().collect();
        self.expiry = expiry;
        self.doomed = garbage.into_iter().collect();

        let retention_ms = self.retention_ms_min.take().unwrap_or(manifest.retention_ms());
        let expired_before =
            manifest.unrecorded_expiry(&listing, now.wall_ms.saturating_sub(retention_ms));
        let legacy = Legacy::find(&listing);
        let catalog = Catalog::of_timelines(&manifest, listing);
        self.sample = Some(catalog.iter().flat_map(Catalog::sample_of_latest).collect());
        self.findings = catalog.map(|catalog| Findings {
            missing: catalog.missing_objects().to_vec(),
            is_head_lost: catalog.unrestorable_end().is_some() && manifest.newest_base().is_some(),
            expired_before,
            legacy,
            manifest,
        });
    }

    /// Adds the findings to the next manifest.
    pub(super) fn report(&self, manifest: &mut Manifest, events: &mut Vec<Event>) {
        let Some(findings) = &self.findings else { return };
        if let Some(legacy) = findings.legacy {
            manifest.record_legacy(legacy);
        }

        if let Some(base_id) = findings.expired_before
            && !findings.missing.is_empty()
        {
            manifest.expire_before(base_id);
        }

        // A missing object is no loss if it has expired since the listing.
        let missing: Vec<Missing> =
            findings.missing.iter().copied().filter(|object| manifest.needs(object)).collect();
        events.extend(manifest.record_missing(&missing).into_iter().map(Event::Lost));

        if findings.is_head_lost && findings.manifest.newest_base() == manifest.newest_base() {
            let generation = manifest.newest_base().map_or(0, |base| base.name.generation() + 1);
            manifest.next_base.generation_min = manifest.next_base.generation_min.max(generation);
        }
    }

    pub(super) fn forget_findings(&mut self) {
        self.findings = None;
    }

    pub(super) fn has_findings(&self) -> bool {
        self.findings.is_some()
    }
}

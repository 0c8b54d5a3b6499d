//! Decides what expires.
//!
//! - Time is the manifest's age, so no wall clock matters, and nothing expires while the cluster is stopped.
//! - The longest setting of any member applies. A shorter one replaces it only when no member has asked for it for its whole
//!   duration, so every write is kept for as long as was configured when it was made.
//! - The manifest stops naming an object some time before the object is deleted, so readers can finish.

use crate::manifest::Base;
use crate::{Listing, Manifest, Missing, Moment, SegmentName};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Maximum retention that is inferred for a legacy archive. It is the default setting.
const LEGACY_RETENTION_MS_MAX: u64 = 7 * 24 * 3_600_000;
/// Minimum number of times that a member confirms the retention within its duration.
const CONFIRMATIONS_MIN: u64 = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Retention {
    pub(crate) duration_ms: u64,
    /// The archive's age when a member with this setting last wrote the manifest.
    confirmed_age_ms: u64,
    /// The longest of the shorter settings since then.
    next_ms: u64,
}

/// The objects in the legacy format. They expire together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Legacy {
    pub(crate) head: SegmentName,
    /// The archive's age when `head` was found.
    age_ms: u64,
    /// The time that the objects span. They do not record their retention.
    retention_ms: u64,
    pub(crate) is_expired: bool,
}

impl Retention {
    /// Records the setting of the member that writes the manifest.
    pub(crate) fn confirm(&mut self, setting_ms: u64, age_ms: u64) {
        self.next_ms = self.next_ms.max(setting_ms);
        if setting_ms >= self.duration_ms || age_ms.saturating_sub(self.confirmed_age_ms) >= self.duration_ms {
            *self = Retention { duration_ms: self.next_ms, confirmed_age_ms: age_ms, next_ms: 0 };
        }
    }

    /// Whether a member must write the manifest so that its setting is honored.
    pub(crate) fn overlooks(&self, setting_ms: u64) -> bool {
        setting_ms > if self.next_ms == 0 { self.duration_ms } else { self.next_ms }
    }

    /// Whether this setting or a longer one was confirmed recently.
    pub(crate) fn is_fresh(&self, setting_ms: u64, age_ms: u64) -> bool {
        setting_ms <= self.duration_ms && age_ms.saturating_sub(self.confirmed_age_ms) < self.duration_ms / CONFIRMATIONS_MIN
    }
}

impl Legacy {
    pub(crate) fn find(listing: &Listing) -> Option<Legacy> {
        let head = *listing.legacy_segments.last()?;
        let span_ms = head.end.time_ms.saturating_sub(listing.legacy_segments[0].end.time_ms);
        Some(Legacy { head, age_ms: 0, retention_ms: span_ms.min(LEGACY_RETENTION_MS_MAX), is_expired: false })
    }

    /// False if a member of the earlier version has written `segment` since.
    pub(crate) fn includes(&self, segment: &SegmentName) -> bool {
        segment.archive == self.head.archive && *segment <= self.head
    }
}

impl Manifest {
    pub fn retention_ms(&self) -> u64 {
        self.retention.duration_ms
    }

    /// The shorter retention that all members are configured with, while it does not apply yet.
    pub fn pending_retention_ms(&self) -> Option<u64> {
        Some(self.retention.next_ms).filter(|next_ms| *next_ms != 0)
    }

    /// Applies the pending retention now, for an operator.
    pub fn shorten_retention(&mut self) {
        self.generation += 1;
        let duration_ms = self.pending_retention_ms().unwrap_or(self.retention.duration_ms);
        self.retention = Retention { duration_ms, confirmed_age_ms: self.age_ms, next_ms: 0 };
        self.legacy.iter_mut().for_each(|legacy| legacy.retention_ms = 0);
    }

    /// Drops what no point within the retention needs. If there was anything, returns the oldest base snapshot that remains.
    pub(crate) fn expire(&mut self) -> Option<Moment> {
        let horizon_ms = self.age_ms.checked_sub(self.retention.duration_ms)?;
        let is_old = |base: &Base| base.age_ms <= horizon_ms && !self.missing.contains(&base.name.id);
        let (timelines, bases) =
            self.timelines.iter().enumerate().rev().find_map(|(index, it)| Some((index, it.bases.iter().rposition(is_old)?)))?;

        let is_due = |legacy: &&mut Legacy| {
            !legacy.is_expired && legacy.age_ms <= horizon_ms && legacy.age_ms + legacy.retention_ms <= self.age_ms
        };
        let legacy = self.legacy.as_mut().filter(is_due);
        if timelines == 0 && bases == 0 && legacy.is_none() {
            return None;
        }

        legacy.into_iter().for_each(|legacy| legacy.is_expired = true);
        self.timelines.drain(..timelines);
        let oldest = &mut self.timelines[0];
        oldest.bases.drain(..bases);
        oldest.is_trimmed = true;
        oldest.periods.forget_before(oldest.bases[0].age_ms.saturating_sub(self.retention.duration_ms));
        Some(oldest.bases[0].name.moment)
    }

    /// False if the object has expired.
    pub(crate) fn needs(&self, object: &Missing) -> bool {
        let timeline_of =
            |segment: &SegmentName| self.timelines.iter().find(|timeline| timeline.head.timeline == segment.timeline);
        match object {
            Missing::Base { id, .. } => self.bases().any(|base| base.name.id == *id),
            Missing::Head(segment) => timeline_of(segment).is_some(),
            Missing::ParentOf(segment) => timeline_of(segment).is_some_and(|timeline| {
                let oldest = timeline.bases.first().filter(|_| timeline.is_trimmed);
                oldest.is_none_or(|base| segment.follows(&base.name) || segment.base_id > base.name.id)
            }),
        }
    }

    /// Keeps the legacy objects for another retention if they have grown.
    pub(crate) fn record_legacy(&mut self, found: Legacy) {
        if self.legacy.is_none_or(|known| !known.includes(&found.head)) {
            self.legacy = Some(Legacy { age_ms: self.age_ms, ..found });
        }
    }

    /// Whether the legacy objects in `listing` have expired.
    pub(crate) fn has_expired_legacy(&self, listing: &Listing) -> bool {
        self.legacy.is_some_and(|legacy| legacy.is_expired && listing.legacy_segments.last().is_none_or(|it| legacy.includes(it)))
    }

    /// The objects that neither this manifest nor a later one can name.
    pub(crate) fn garbage(&self, listing: &Listing) -> Vec<String> {
        let has_expired_legacy = self.has_expired_legacy(listing);

        // A base snapshot is only added if it began after the newest one.
        let newest_id = self.bases().next_back().map_or(0, |base| base.name.id);
        let bases = listing.parts.iter().filter(|(name, _)| {
            if name.is_legacy { has_expired_legacy } else { name.id < newest_id && self.bases().all(|base| base.name != **name) }
        });

        let oldest = self.timelines.first().filter(|timeline| timeline.is_trimmed);
        let first_kept = oldest.and_then(|timeline| timeline.segments(listing).first().map(|segment| segment.sequence));
        let segments = listing.segments.iter().filter(|it| it.archive == self.archive && Some(it.sequence) < first_kept);
        let legacy_segments = listing.legacy_segments.iter().filter(|_| has_expired_legacy);

        let parts = bases.flat_map(|(_, parts)| parts).map(ToString::to_string);
        parts.chain(segments.chain(legacy_segments).map(ToString::to_string)).collect()
    }
}

//! Decides which base snapshots and segments expire, and which objects can then be deleted.
//!
//! - Retention is measured in the archive's age. So no wall clock matters, and nothing expires
//!   while the cluster is stopped.
//! - If the members have different settings, the longest applies. A shorter one replaces it only
//!   after no member has confirmed the longer one for its whole duration. So every write is kept
//!   for as long as was configured when it was made.
//! - An object is removed from the manifest some time before it is deleted, so that running
//!   restores can finish. A full archive may reject the new manifest; a [`Note`] then records the
//!   expiry.
//! - An archive may reject the note too, and a restart loses the age that the member could not
//!   record. So the loss of the oldest objects is no damage if they have expired by the wall clock.
//!   That clock only decides about objects that restore nothing.

use crate::manifest::Base;
use crate::{Listing, Manifest, Missing, Moment, Note, SegmentName};
use alloc::collections::BTreeMap;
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
    pub(crate) confirmed_age_ms: u64,
    /// The longest of the shorter settings that members have reported since then, or 0. It replaces
    /// `duration_ms` when that expires.
    next_ms: u64,
}

/// The objects in the legacy format. They expire together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Legacy {
    pub(crate) head: SegmentName,
    /// The archive's age when `head` was found.
    age_ms: u64,
    /// The time that the objects span. It stands in for their retention, which the legacy format
    /// does not record.
    retention_ms: u64,
    pub(crate) is_expired: bool,
}

impl Retention {
    /// Records the setting of the member that writes the manifest.
    pub(crate) fn confirm(&mut self, setting_ms: u64, age_ms: u64) {
        self.next_ms = self.next_ms.max(setting_ms);
        if setting_ms >= self.duration_ms
            || age_ms.saturating_sub(self.confirmed_age_ms) >= self.duration_ms
        {
            *self = Retention { duration_ms: self.next_ms, confirmed_age_ms: age_ms, next_ms: 0 };
        }
    }

    /// Whether the manifest would keep less than `setting_ms`, now or later. A member with that
    /// setting must then write the manifest.
    pub(crate) fn overlooks(&self, setting_ms: u64) -> bool {
        setting_ms > if self.next_ms == 0 { self.duration_ms } else { self.next_ms }
    }

    /// Whether this setting or a longer one was confirmed recently.
    pub(crate) fn is_fresh(&self, setting_ms: u64, age_ms: u64) -> bool {
        setting_ms <= self.duration_ms
            && age_ms.saturating_sub(self.confirmed_age_ms) < self.duration_ms / CONFIRMATIONS_MIN
    }
}

impl Legacy {
    pub(crate) fn find(listing: &Listing) -> Option<Legacy> {
        let head = *listing.legacy_segments.last()?;
        let span_ms = head.end.time_ms.saturating_sub(listing.legacy_segments[0].end.time_ms);
        Some(Legacy {
            head,
            age_ms: 0,
            retention_ms: span_ms.min(LEGACY_RETENTION_MS_MAX),
            is_expired: false,
        })
    }

    /// Whether `segment` was known when `head` was recorded. If not, a member of version 0.2.0 has
    /// uploaded it since.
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

    /// Applies the [notes](Note) that members wrote instead of the manifest while the archive was
    /// full.
    pub fn apply_notes(&mut self, listing: &Listing) {
        let mut settings = BTreeMap::new();
        for note in &listing.notes {
            match *note {
                Note::Expired { base_id } => self.expire_before(base_id),
                Note::Retention { generation, directory, wall_ms, age_ms, retention_ms }
                    if generation == self.generation =>
                {
                    let latest = settings.entry(directory).or_default();
                    *latest = (wall_ms, retention_ms).max(*latest);
                    self.age_ms = self.age_ms.max(age_ms);
                }
                Note::Retention { .. } => {}
            }
        }

        if let Some(longest_ms) = settings.into_values().map(|(_, retention_ms)| retention_ms).max()
        {
            self.retention.next_ms =
                if longest_ms < self.retention.duration_ms { longest_ms } else { 0 };
        }
    }

    /// The note that records what has expired in this version. If the version cannot be stored, the
    /// note must be written before the expired objects are deleted.
    pub fn expiry_note(&self) -> Option<Note> {
        let oldest = self.timelines.first().filter(|timeline| timeline.is_trimmed)?;
        Some(Note::Expired { base_id: oldest.bases.first()?.name.id })
    }

    /// Applies a shorter retention immediately, at an operator's request.
    pub fn shorten_retention(&mut self, retention_ms: u64) {
        self.begin_request();
        let duration_ms = retention_ms.min(self.retention.duration_ms);
        self.retention = Retention { duration_ms, confirmed_age_ms: self.age_ms, next_ms: 0 };
        if let Some(legacy) = &mut self.legacy {
            legacy.retention_ms = 0;
        }
        self.expire();
    }

    /// Drops the timelines and base snapshots that no restore within the retention needs. If any
    /// were dropped, returns the oldest remaining base snapshot.
    pub(crate) fn expire(&mut self) -> Option<Moment> {
        let horizon_ms = self.age_ms.checked_sub(self.retention.duration_ms)?;
        let is_old =
            |base: &Base| base.age_ms <= horizon_ms && !self.missing.contains(&base.name.id);
        let (timelines, bases) = self.find_last_base(is_old)?;

        let is_due = |legacy: &&mut Legacy| {
            !legacy.is_expired
                && legacy.age_ms <= horizon_ms
                && legacy.age_ms + legacy.retention_ms <= self.age_ms
        };
        let legacy = self.legacy.as_mut().filter(is_due);
        if timelines == 0 && bases == 0 && legacy.is_none() {
            return None;
        }

        if let Some(legacy) = legacy {
            legacy.is_expired = true;
        }
        Some(self.drop_before(timelines, bases))
    }

    /// The id of the oldest base snapshot that is complete in `listing`, if it began by the wall
    /// time `horizon_ms`. A member may have deleted everything before it without a record.
    pub(crate) fn unrecorded_expiry(&self, listing: &Listing, horizon_ms: u64) -> Option<u64> {
        // Earlier segments can still be replayed on a legacy snapshot.
        if listing.complete_bases().any(|base| base.is_legacy) {
            return None;
        }

        let oldest =
            self.bases().map(|base| base.name).find(|base| listing.parts_of(base).is_some())?;
        (oldest.moment.time_ms <= horizon_ms).then_some(oldest.id)
    }

    /// Drops everything before a base snapshot, if this version has it.
    pub(crate) fn expire_before(&mut self, base_id: u64) {
        if let Some((timelines, bases)) = self.find_last_base(|base| base.name.id == base_id) {
            self.drop_before(timelines, bases);
        }
    }

    /// Finds the newest base snapshot that matches. Returns the index of its timeline, and its
    /// index in that timeline.
    fn find_last_base(&self, matches: impl Fn(&Base) -> bool) -> Option<(usize, usize)> {
        self.timelines
            .iter()
            .enumerate()
            .rev()
            .find_map(|(index, it)| Some((index, it.bases.iter().rposition(&matches)?)))
    }

    /// Drops everything before the base snapshot at these indexes, and returns that snapshot's
    /// state.
    fn drop_before(&mut self, timelines: usize, bases: usize) -> Moment {
        self.timelines.drain(..timelines);
        let oldest = &mut self.timelines[0];
        oldest.bases.drain(..bases);
        oldest.is_trimmed = true;
        oldest
            .periods
            .forget_before(oldest.bases[0].age_ms.saturating_sub(self.retention.duration_ms));
        oldest.bases[0].name.moment
    }

    /// Whether a restore may still need a lost object. False if the object has expired anyway.
    pub(crate) fn needs(&self, object: &Missing) -> bool {
        let timeline_of = |segment: &SegmentName| {
            self.timelines.iter().find(|timeline| timeline.head.timeline == segment.timeline)
        };
        match object {
            Missing::Base { id, .. } => self.bases().any(|base| base.name.id == *id),
            Missing::Head(segment) => timeline_of(segment).is_some(),
            Missing::ParentOf(segment) => timeline_of(segment).is_some_and(|timeline| {
                let oldest = timeline.trimmed_to();
                oldest.is_none_or(|base| {
                    segment.follows(&base.name) || segment.base_id > base.name.id
                })
            }),
        }
    }

    /// Restarts the retention of the legacy objects if more have been uploaded.
    pub(crate) fn record_legacy(&mut self, found: Legacy) {
        if self.legacy.is_none_or(|known| !known.includes(&found.head)) {
            self.legacy = Some(Legacy { age_ms: self.age_ms, ..found });
        }
    }

    /// Whether the legacy objects in `listing` have expired.
    pub(crate) fn has_expired_legacy(&self, listing: &Listing) -> bool {
        self.legacy.is_some_and(|legacy| {
            legacy.is_expired && listing.legacy_segments.last().is_none_or(|it| legacy.includes(it))
        })
    }

    /// The objects that can be deleted, because neither this version nor a later one can refer to
    /// them. Oldest first within each kind.
    pub fn garbage(&self, listing: &Listing) -> Vec<String> {
        let has_expired_legacy = self.has_expired_legacy(listing);

        // A base snapshot is only added if it began after the newest one.
        let newest_id = self.bases().next_back().map_or(0, |base| base.name.id);
        let bases = listing.parts.iter().filter(|(name, _)| {
            if name.is_legacy {
                has_expired_legacy
            } else {
                name.id < newest_id && self.bases().all(|base| base.name != **name)
            }
        });

        let oldest = self.timelines.first().filter(|timeline| timeline.is_trimmed);
        let first_kept = oldest.and_then(|timeline| {
            timeline.segments(listing).first().map(|segment| segment.sequence)
        });
        let segments = listing
            .segments
            .iter()
            .filter(|it| it.archive == self.archive && Some(it.sequence) < first_kept);
        let legacy_segments = if has_expired_legacy { &listing.legacy_segments[..] } else { &[] };

        let oldest_id = self.bases().next().map_or(0, |base| base.name.id);
        let notes = listing.notes.iter().filter(|note| match **note {
            Note::Expired { base_id } => base_id < oldest_id,
            Note::Retention { generation, .. } => generation < self.generation,
        });

        let parts = bases.flat_map(|(_, parts)| parts).map(ToString::to_string);
        let segments = segments.chain(legacy_segments).map(ToString::to_string);
        parts.chain(segments).chain(notes.map(ToString::to_string)).collect()
    }
}

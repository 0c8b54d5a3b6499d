//! The manifest lists an archive's timelines and base snapshots, and records its lease and its
//! retention.
//!
//! It is the only object that is overwritten. Every write is a compare-and-swap on the version that
//! the writer has read. Each segment contains the version that adds it, so a restore does not
//! depend on the stored one.

use crate::clock::Periods;
use crate::retention::{Legacy, Retention};
use crate::{BaseName, Listing, Missing, Moment, SegmentName};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::{DirIds, Position};
use identity::{History, Lineage};
use serde::{Deserialize, Serialize};

/// Maximum number of segments after the head of the latest manifest. A segment is uploaded before
/// the manifest that adds it.
const UNCOMMITTED_SEGMENTS_MAX: u64 = 2;
/// Maximum number of lost segments that the manifest names.
const MISSING_SEGMENTS_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The archive's random id.
    pub(crate) archive: u64,
    /// The version number. Every write increments it, except one that only clears
    /// [`Lease::idle_ms`].
    pub(crate) generation: u64,
    /// The time for which members have used the archive, by their monotonic clocks. Retention uses
    /// no other time.
    pub(crate) age_ms: u64,
    pub(crate) lease: Lease,
    /// The process that an operator has chosen to adopt the archive, until it has taken the lease.
    pub(crate) heir: Option<u64>,
    /// The tenure that began with the last adoption, or 0. Members of earlier tenures may not
    /// write.
    pub(crate) tenure_min: u64,
    pub(crate) retention: Retention,
    /// Oldest first.
    pub(crate) timelines: Vec<Timeline>,
    pub(crate) legacy: Option<Legacy>,
    pub(crate) next_base: NextBase,
    /// The ids of the newest objects that are known to be lost.
    pub(crate) missing: BTreeSet<u64>,
    /// Whether an object was lost since an operator last requested a base snapshot.
    pub(crate) is_damaged: bool,
    /// The highest revision or zxid of all timelines before the newest, including those that have
    /// expired.
    #[serde(default)]
    pub(crate) point_max: u64,
}

/// Describes the process that uploads, and its cluster. The other members decide from it whether to
/// take over.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// The random id of the process, or 0 if there is none.
    pub(crate) holder: u64,
    /// Identifies the running cluster that owns the archive. It is the generation at which a member
    /// of that cluster first took the lease.
    pub(crate) tenure: u64,
    /// The epoch and index that the cluster had applied when this tenure took the lease.
    pub(crate) tenure_start: (u64, u64),
    /// Hashes of the cluster's addresses.
    pub(crate) site: BTreeSet<u64>,
    pub(crate) history: StoredHistory,
    /// The time within which the holder archives a write, and renews the lease.
    pub(crate) duration_ms: u64,
    /// The time that the holder needs for an upload.
    pub(crate) upload_ms: u64,
    /// Whether the holder applies writes as they are committed. If not, any member that does so
    /// takes over.
    pub(crate) is_current: bool,
    /// Whether the holder's clock is wrong, or its base snapshots fail.
    pub(crate) is_impaired: bool,
    /// Whether the holder has more entries than fit in its last segment, and uploads the next one
    /// immediately.
    pub(crate) has_backlog: bool,
    /// Whether the holder has uploaded a base snapshot, which its next segment adds.
    pub(crate) has_base: bool,
    /// The additional delay until an idle holder's next renewal. The holder writes earlier if it
    /// has something to add, or if another member resets this field to 0.
    #[serde(default)]
    pub(crate) idle_ms: u64,
    /// Whether the holder has failed to read the objects that the latest state needs.
    #[serde(default)]
    pub(crate) is_unreadable: bool,
}

/// The serialized form of a [`History`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredHistory {
    cluster: Option<u64>,
    dir_ids: String,
    founders: String,
    lineage: Option<Lineage>,
}

/// A chain of segments from one history of the cluster, and its base snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Timeline {
    /// The id of its first segment.
    pub(crate) id: u64,
    pub(crate) origin: Origin,
    pub(crate) head: SegmentName,
    /// Oldest first.
    pub(crate) bases: Vec<Base>,
    /// Whether the segments before the oldest base snapshot have expired.
    pub(crate) is_trimmed: bool,
    pub(crate) periods: Periods,
}

/// Why a timeline began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The archive was empty.
    Start,
    /// The timeline continues an archive in the legacy format.
    Upgrade,
    /// No member's log reached back to the previous timeline, as after an online restore or a long
    /// outage.
    Gap,
    /// The cluster lacks writes that the previous timeline has.
    Recovery,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) name: BaseName,
    /// The archive's age when the snapshot was complete.
    pub(crate) age_ms: u64,
}

/// Decides when the next base snapshot is due, and which member uploads it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NextBase {
    /// A snapshot is due unless one began at this generation or later.
    pub(crate) generation_min: u64,
    /// The size of the entries that may still be archived before a snapshot is due.
    pub(crate) log_bytes_left: u64,
    /// The process that has reserved the upload, and the archive's age when it last renewed the
    /// reservation.
    pub(crate) claim: Option<(u64, u64)>,
    /// The data directory of that process. After a restart on it, the member need not wait for the
    /// reservation to expire.
    pub(crate) claim_directory: u64,
}

impl Manifest {
    pub const NAME: &str = "manifest";

    /// Builds a manifest from the objects' names, for an archive whose manifest is lost or does not
    /// exist yet. The result has no owner and no clock periods. `new_id` becomes the archive's id
    /// if the archive is empty.
    pub fn rebuild(listing: &Listing, new_id: u64) -> Manifest {
        let newest = if listing.needs_manifest() { listing.segments.last() } else { None };
        let archive = newest.or(listing.legacy_segments.last()).map_or(new_id, |head| head.archive);

        let segments = listing
            .segments
            .iter()
            .filter(|segment| newest.is_some() && segment.archive == archive);
        let heads: BTreeMap<u64, &SegmentName> =
            segments.map(|segment| (segment.timeline, segment)).collect();
        let mut timelines: Vec<Timeline> =
            heads.values().map(|head| Timeline::rebuild(listing, head)).collect();
        // A timeline without a base snapshot may be only a first segment that no manifest ever
        // referred to.
        timelines.retain(|timeline| timeline.head.base_id != 0);

        Manifest {
            archive,
            generation: listing
                .parts
                .keys()
                .filter(|base| !base.is_legacy)
                .map(BaseName::generation)
                .max()
                .unwrap_or(0),
            timelines,
            legacy: Legacy::find(listing),
            ..Manifest::default()
        }
    }

    /// Returns the manifest in the newest segment, if `stored` is missing or does not match the
    /// `listing`. That happens if an archive is copied while it is written. `read` fetches the
    /// manifest in a segment.
    pub fn from_segments<E>(
        stored: Option<&Manifest>,
        listing: &Listing,
        read: impl FnOnce(&SegmentName) -> Result<Option<Manifest>, E>,
    ) -> Result<Option<Manifest>, E> {
        // Find the archive's id by a segment with a base snapshot. Any other may be a late upload
        // to an archive that was deleted.
        let head = stored.and_then(Manifest::head);
        let base_ids: BTreeSet<u64> = listing.complete_bases().map(|base| base.id).collect();
        let with_base =
            listing.segments.iter().rfind(|segment| base_ids.contains(&segment.base_id));
        let archive = head.as_ref().or(with_base).map(|segment| segment.archive);

        // Skip the segments that may never have been committed: another with the head's sequence
        // number, and a timeline's first.
        let is_candidate = |segment: &&SegmentName| {
            segment.base_id != 0
                && Some(segment.archive) == archive
                && head.is_none_or(|head| segment.sequence != head.sequence)
        };
        let Some(newest) = listing.segments.iter().rfind(is_candidate) else { return Ok(None) };

        match stored.zip(head).filter(|(_, head)| listing.contains(head)) {
            // The manifest that adds the head's successor may never have been written.
            Some((_, head)) if newest.sequence <= head.sequence.saturating_add(1) => Ok(None),
            Some((stored, _)) => {
                Ok(read(newest)?.filter(|found| found.generation > stored.generation))
            }
            None => Ok(read(newest)?
                .filter(|found| found.bases().any(|base| listing.parts_of(&base.name).is_some()))),
        }
    }

    /// The same archive without an owner, for an adoption.
    #[must_use]
    pub fn without_lease(self) -> Manifest {
        Manifest { lease: Lease::default(), ..self }
    }

    /// Whether the manifest was replaced by an old version. `listing` must have been taken before
    /// the manifest was read.
    pub fn is_older_than(&self, listing: &Listing) -> bool {
        let newest = listing.segments.iter().rfind(|segment| segment.archive == self.archive);
        self.head().zip(newest).is_some_and(|(head, newest)| {
            // A member may have uploaded the same writes again, in fewer segments.
            let has_later_writes = (newest.timeline, newest.last) > (head.timeline, head.last);
            has_later_writes
                && newest.sequence.saturating_sub(head.sequence) > UNCOMMITTED_SEGMENTS_MAX
        })
    }

    /// Lets the cluster of the process `heir` adopt the archive.
    pub fn offer_to(&mut self, heir: u64) {
        self.begin_request();
        self.heir = Some(heir);
    }

    pub fn is_offered(&self) -> bool {
        self.heir.is_some()
    }

    /// Whether a cluster has adopted the archive after `generation`.
    pub fn is_adopted_since(&self, generation: u64) -> bool {
        self.tenure_min > generation
    }

    /// Whether a base snapshot was requested at `generation` or later.
    pub fn has_requested_base(&self, generation: u64) -> bool {
        self.next_base.generation_min >= generation
    }

    /// Requests a base snapshot, and acknowledges the loss of the `missing` objects. Returns the
    /// argument for [`Self::base_since`].
    pub fn request_base(&mut self, missing: &[Missing]) -> u64 {
        self.record_missing(missing);
        self.begin_request();
        self.next_base.generation_min = self.generation;
        self.is_damaged = false;
        self.generation
    }

    /// The newest base snapshot, if it began at `generation` or later.
    pub fn base_since(&self, generation: u64) -> Option<Moment> {
        self.newest_base()
            .filter(|base| base.name.generation() >= generation)
            .map(|base| base.name.moment)
    }

    /// The history and the address hashes of the cluster that has last held the lease.
    pub fn owner(&self) -> (History, BTreeSet<u64>) {
        (self.lease.history.parse(), self.lease.site.clone())
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The time within which a running cluster writes the manifest again, unless it is idle.
    pub fn lease_ms(&self) -> u64 {
        self.lease.duration_ms
    }

    /// The segment that the next one would continue.
    pub fn head(&self) -> Option<SegmentName> {
        self.timelines
            .last()
            .map(|timeline| timeline.head)
            .or(self.legacy.map(|legacy| legacy.head))
    }

    pub(crate) fn aged(&self, elapsed_ms: u64) -> Manifest {
        Manifest { age_ms: self.age_ms + elapsed_ms, ..self.clone() }
    }

    /// Begins the next version, for an operator's request. It ends an idle holder's delay, so that
    /// another member takes over and serves the request if the holder has failed.
    pub(crate) fn begin_request(&mut self) {
        self.generation += 1;
        self.lease.idle_ms = 0;
    }

    /// Whether this version differs from `previous` only by the time that has passed.
    pub(crate) fn only_renews(&self, previous: &Manifest) -> bool {
        let Lease { duration_ms, upload_ms, idle_ms, .. } = previous.lease;
        let mut same =
            Manifest { generation: previous.generation, age_ms: previous.age_ms, ..self.clone() };
        same.lease = Lease { duration_ms, upload_ms, idle_ms, ..same.lease };
        same.retention.confirmed_age_ms = previous.retention.confirmed_age_ms;
        if let Some((timeline, previous)) = same.timelines.last_mut().zip(previous.timelines.last())
        {
            timeline.periods.take_end_from(&previous.periods);
        }
        same == *previous
    }

    /// Records lost objects. Returns those that were not recorded before.
    pub(crate) fn record_missing(&mut self, missing: &[Missing]) -> Vec<Missing> {
        let (mut recorded, segments): (Vec<Missing>, Vec<Missing>) =
            missing.iter().partition(|it| matches!(it, Missing::Base { .. }));
        recorded.extend(segments.iter().rev().take(MISSING_SEGMENTS_MAX));

        let known =
            core::mem::replace(&mut self.missing, recorded.iter().map(Missing::id).collect());
        recorded.retain(|object| !known.contains(&object.id()));
        self.is_damaged = !recorded.is_empty() || (self.is_damaged && !missing.is_empty());
        recorded
    }

    /// The last position of the newest timeline. Entries without data may lie between its head and
    /// a base snapshot.
    pub fn end(&self) -> Position {
        // Not every ZooKeeper server applies the zxid that starts an epoch.
        let base = self
            .newest_base()
            .map(|base| base.name.position)
            .filter(|position| position.index != 0);
        self.head().map(|head| head.last).max(base).unwrap_or(Position::ZERO)
    }

    pub(crate) fn highest_point(&self) -> u64 {
        let heads = self
            .timelines
            .iter()
            .map(|timeline| timeline.head)
            .chain(self.legacy.map(|legacy| legacy.head));
        heads.map(|head| head.end.point).fold(self.point_max, u64::max)
    }

    pub(crate) fn timeline_id(&self) -> u64 {
        self.timelines.last().map_or(0, |timeline| timeline.id)
    }

    /// The newest base snapshot of the newest timeline.
    pub(crate) fn newest_base(&self) -> Option<&Base> {
        self.timelines.last()?.bases.last()
    }

    pub(crate) fn bases(&self) -> impl DoubleEndedIterator<Item = &Base> {
        self.timelines.iter().flat_map(|timeline| &timeline.bases)
    }
}

impl Lease {
    pub(crate) fn start(&self) -> Position {
        Position::new(self.tenure_start.0, self.tenure_start.1)
    }
}

impl StoredHistory {
    pub(crate) fn new(history: &History) -> StoredHistory {
        let History { cluster, dir_ids, founders, lineage } = history;
        StoredHistory {
            cluster: *cluster,
            dir_ids: dir_ids.to_string(),
            founders: founders.to_string(),
            lineage: *lineage,
        }
    }

    /// Whether the two histories are known to differ.
    pub(crate) fn contradicts(&self, other: &History) -> bool {
        self.parse().compare(other).is_err()
    }

    /// Whether both histories descend from one bootstrap. Directory ids are random, and a recovery
    /// changes only the surviving member's.
    pub(crate) fn shares_directory(&self, other: &History) -> bool {
        let own = self.parse();
        let overlap = |own: &DirIds, theirs: &DirIds| {
            own.iter().any(|(member, dir_id)| theirs.get(member) == Some(dir_id))
        };
        overlap(&own.dir_ids, &other.dir_ids) || overlap(&own.founders, &other.founders)
    }

    fn parse(&self) -> History {
        let [dir_ids, founders] =
            [&self.dir_ids, &self.founders].map(|text| DirIds::parse(text).unwrap_or_default());
        History { cluster: self.cluster, dir_ids, founders, lineage: self.lineage }
    }
}

impl Timeline {
    pub(crate) fn new(first: SegmentName, origin: Origin) -> Timeline {
        Timeline {
            id: first.id,
            origin,
            head: first,
            bases: Vec::new(),
            is_trimmed: false,
            periods: Periods::default(),
        }
    }

    fn rebuild(listing: &Listing, head: &SegmentName) -> Timeline {
        let segments = listing.ancestry(head);
        let first = segments[0];
        let base_ids: BTreeSet<u64> = segments.iter().map(|segment| segment.base_id).collect();
        let bases =
            listing.complete_bases().filter(|base| !base.is_legacy && base_ids.contains(&base.id));

        let continues_legacy =
            listing.legacy_segments.iter().any(|segment| segment.id == first.parent);
        Timeline {
            head: *head,
            bases: bases.map(|name| Base { name, age_ms: 0 }).collect(),
            is_trimmed: !continues_legacy,
            ..Timeline::new(first, if continues_legacy { Origin::Upgrade } else { Origin::Gap })
        }
    }

    /// The oldest base snapshot, if the segments before it have expired.
    pub(crate) fn trimmed_to(&self) -> Option<&Base> {
        if self.is_trimmed { self.bases.first() } else { None }
    }

    /// The segments that exist and have not expired, oldest first.
    pub(crate) fn segments(&self, listing: &Listing) -> Vec<SegmentName> {
        let mut segments = listing.ancestry(&self.head);
        let first_needed = match self.trimmed_to() {
            Some(base) => segments.iter().position(|segment| segment.follows(&base.name)),
            None => segments.iter().position(|segment| segment.id == self.id),
        };

        // Keep the parent of the first needed segment too: it shows since when the cluster had the
        // base snapshot's state.
        let first = first_needed.unwrap_or(0);
        let has_parent = first > 0 && segments[first - 1].id == segments[first].parent;
        segments.split_off(first - usize::from(has_parent))
    }
}

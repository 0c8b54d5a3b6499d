//! The only object that changes. Every write is conditional on the version that the writer has read.

use crate::clock::Periods;
use crate::retention::{Legacy, Retention};
use crate::{BaseName, Listing, Missing, Moment, SegmentName};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consensus::{DirIds, Position};
use identity::{History, Lineage};
use serde::{Deserialize, Serialize};

/// The number of segments that may follow the head although the manifest is the latest one.
const UNCOMMITTED_SEGMENTS_MAX: u64 = 2;
/// Maximum number of lost segments that the manifest names.
const MISSING_SEGMENTS_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// Random.
    pub(crate) archive: u64,
    /// Grows with every write.
    pub(crate) generation: u64,
    /// The time for which members have used the archive, by their monotonic clocks. Retention uses no other time.
    pub(crate) age_ms: u64,
    pub(crate) lease: Lease,
    /// The process to which an operator has given the archive, until it has taken the lease.
    pub(crate) heir: Option<u64>,
    /// The tenure of the last heir, or 0. Earlier ones have no rights.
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
}

/// The member that wrote the manifest last, and its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// The random id of a process, or 0.
    pub(crate) holder: u64,
    /// Shared by the members that are known to be in one running cluster. It is the generation at which the first of them began.
    pub(crate) tenure: u64,
    /// The epoch and index that the cluster had reached when its tenure took the lease.
    pub(crate) tenure_start: (u64, u64),
    /// Hashes of the cluster's addresses.
    pub(crate) site: BTreeSet<u64>,
    pub(crate) history: StoredHistory,
    /// The time within which the holder archives a write, and renews the lease.
    pub(crate) duration_ms: u64,
    /// The time that the holder needs for an upload.
    pub(crate) upload_ms: u64,
    /// Whether the holder applies writes as they are committed. Otherwise any member that does so takes over.
    pub(crate) is_current: bool,
    /// Whether the holder's clock is wrong, or its base snapshots fail.
    pub(crate) is_impaired: bool,
    /// Whether the holder has more to upload at once.
    pub(crate) has_backlog: bool,
    /// Whether the holder has uploaded a base snapshot, which its next segment adds.
    pub(crate) has_base: bool,
}

/// A [`History`] as text.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredHistory {
    cluster: Option<u64>,
    dir_ids: String,
    founders: String,
    lineage: Option<Lineage>,
}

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
    Start,
    /// It continues an archive in the legacy format.
    Upgrade,
    /// No member's log reached back to the previous timeline, as after an online restore or a long outage.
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

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NextBase {
    /// A snapshot is due unless one began at this generation or later.
    pub(crate) generation_min: u64,
    /// The size of the entries that may follow before one is due.
    pub(crate) log_bytes_left: u64,
    /// The process that uploads one, and the archive's age when it last said so.
    pub(crate) claim: Option<(u64, u64)>,
    /// That process's data directory. Its next process need not wait for the claim to lapse.
    pub(crate) claim_directory: u64,
}

impl Manifest {
    pub const NAME: &str = "manifest";

    /// Describes an archive whose manifest is lost or does not exist yet. It has no owner, and its timelines have no times.
    /// `new_id` is used if the archive is empty.
    pub fn rebuild(listing: &Listing, new_id: u64) -> Manifest {
        let newest = listing.segments.last().filter(|_| listing.needs_manifest());
        let archive = newest.or(listing.legacy_segments.last()).map_or(new_id, |head| head.archive);

        let segments = listing.segments.iter().filter(|segment| newest.is_some() && segment.archive == archive);
        let heads: BTreeMap<u64, &SegmentName> = segments.map(|segment| (segment.timeline, segment)).collect();
        let mut timelines: Vec<Timeline> = heads.values().map(|head| Timeline::rebuild(listing, head)).collect();
        // The first segment of a timeline may have lost a race.
        timelines.retain(|timeline| timeline.head.base_id != 0);

        Manifest {
            archive,
            generation: listing.parts.keys().filter(|base| !base.is_legacy).map(BaseName::generation).max().unwrap_or(0),
            timelines,
            legacy: Legacy::find(listing),
            ..Manifest::default()
        }
    }

    /// Whether the manifest was replaced by an old version. `listing` must have been taken before the manifest was read.
    pub fn is_older_than(&self, listing: &Listing) -> bool {
        let newest = listing.segments.iter().rfind(|segment| segment.archive == self.archive);
        self.head().zip(newest).is_some_and(|(head, newest)| {
            // A member may have uploaded the same writes again, in fewer segments.
            let has_later_writes = (newest.timeline, newest.last) > (head.timeline, head.last);
            has_later_writes && newest.sequence.saturating_sub(head.sequence) > UNCOMMITTED_SEGMENTS_MAX
        })
    }

    /// Gives the archive to the cluster of the process `heir`.
    pub fn offer_to(&mut self, heir: u64) {
        self.generation += 1;
        self.heir = Some(heir);
    }

    pub fn is_offered(&self) -> bool {
        self.heir.is_some()
    }

    /// Whether an heir has taken the archive after `generation`.
    pub fn is_adopted_since(&self, generation: u64) -> bool {
        self.tenure_min > generation
    }

    /// Whether a base snapshot was requested at `generation` or later.
    pub fn has_requested_base(&self, generation: u64) -> bool {
        self.next_base.generation_min >= generation
    }

    /// Requests a base snapshot, and accepts that objects are `missing`. Returns the argument for [`Self::base_since`].
    pub fn request_base(&mut self, missing: &[Missing]) -> u64 {
        self.record_missing(missing);
        self.generation += 1;
        self.next_base.generation_min = self.generation;
        self.is_damaged = false;
        self.generation
    }

    /// The newest base snapshot, if it began at `generation` or later.
    pub fn base_since(&self, generation: u64) -> Option<Moment> {
        self.newest_base().filter(|base| base.name.generation() >= generation).map(|base| base.name.moment)
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The time within which a running cluster writes the manifest again.
    pub fn lease_ms(&self) -> u64 {
        self.lease.duration_ms
    }

    /// The segment that the next one would continue.
    pub fn head(&self) -> Option<SegmentName> {
        self.timelines.last().map(|timeline| timeline.head).or(self.legacy.map(|legacy| legacy.head))
    }

    /// Returns the objects that were not known to be missing.
    pub(crate) fn record_missing(&mut self, missing: &[Missing]) -> Vec<Missing> {
        let (mut recorded, segments): (Vec<Missing>, Vec<Missing>) =
            missing.iter().partition(|it| matches!(it, Missing::Base { .. }));
        recorded.extend(segments.iter().rev().take(MISSING_SEGMENTS_MAX));

        let known = core::mem::replace(&mut self.missing, recorded.iter().map(Missing::id).collect());
        recorded.retain(|object| !known.contains(&object.id()));
        self.is_damaged = !recorded.is_empty() || (self.is_damaged && !missing.is_empty());
        recorded
    }

    /// The last position of the newest timeline. Entries without data may lie between its head and a base snapshot.
    pub(crate) fn end(&self) -> Position {
        // Not every ZooKeeper server applies the zxid that starts an epoch.
        let base = self.newest_base().map(|base| base.name.position).filter(|position| position.index != 0);
        self.head().map(|head| head.last).max(base).unwrap_or(Position::ZERO)
    }

    pub(crate) fn timeline_id(&self) -> u64 {
        self.timelines.last().map_or(0, |timeline| timeline.id)
    }

    /// Of the newest timeline.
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
        StoredHistory { cluster: *cluster, dir_ids: dir_ids.to_string(), founders: founders.to_string(), lineage: *lineage }
    }

    pub(crate) fn contradicts(&self, other: &History) -> bool {
        let [dir_ids, founders] = [&self.dir_ids, &self.founders].map(|text| DirIds::parse(text).unwrap_or_default());
        History { cluster: self.cluster, dir_ids, founders, lineage: self.lineage }.compare(other).is_err()
    }
}

impl Timeline {
    pub(crate) fn new(first: SegmentName, origin: Origin) -> Timeline {
        Timeline { id: first.id, origin, head: first, bases: Vec::new(), is_trimmed: false, periods: Periods::default() }
    }

    fn rebuild(listing: &Listing, head: &SegmentName) -> Timeline {
        let segments = listing.ancestry(head);
        let first = segments[0];
        let base_ids: BTreeSet<u64> = segments.iter().map(|segment| segment.base_id).collect();
        let bases = listing.complete_bases().filter(|base| !base.is_legacy && base_ids.contains(&base.id));

        let continues_legacy = listing.legacy_segments.iter().any(|segment| segment.id == first.parent);
        Timeline {
            head: *head,
            bases: bases.map(|name| Base { name, age_ms: 0 }).collect(),
            is_trimmed: !continues_legacy,
            ..Timeline::new(first, if continues_legacy { Origin::Upgrade } else { Origin::Gap })
        }
    }

    /// The segments that exist and have not expired, oldest first.
    pub(crate) fn segments(&self, listing: &Listing) -> Vec<SegmentName> {
        let mut segments = listing.ancestry(&self.head);
        let oldest = self.bases.first().filter(|_| self.is_trimmed);
        let first_needed = match oldest {
            Some(base) => segments.iter().position(|segment| segment.follows(&base.name)),
            None => segments.iter().position(|segment| segment.id == self.id),
        };

        // The segment before the base snapshot shows when its state began.
        let first = first_needed.unwrap_or(0);
        let has_parent = first > 0 && segments[first - 1].id == segments[first].parent;
        segments.split_off(first - usize::from(has_parent))
    }
}

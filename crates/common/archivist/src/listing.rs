//! The parsed result of listing an archive's objects.

use crate::name::{BASE_DIR, LEGACY_BASE_DIR, LEGACY_SEGMENT_DIR, NOTE_DIR, SEGMENT_DIR};
use crate::{BaseName, Note, PartName, SegmentName};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Maximum number of names in one S3 list response.
const NAMES_PER_REQUEST: usize = 1000;

/// The objects that exist, whether or not the manifest refers to them. Includes expired objects,
/// incomplete base snapshots, and segments whose uploader failed to write the manifest.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub(crate) segments: Vec<SegmentName>,
    pub(crate) legacy_segments: Vec<SegmentName>,
    pub(crate) parts: BTreeMap<BaseName, Vec<PartName>>,
    pub(crate) notes: Vec<Note>,
}

impl Listing {
    /// The directories to list, in this order and after the manifest was read. An object is written
    /// before another refers to it, and a note before the deletions that it explains. So in this
    /// order, a concurrent upload never looks like a lost object.
    pub const DIRS: [&str; 5] =
        [SEGMENT_DIR, LEGACY_SEGMENT_DIR, BASE_DIR, LEGACY_BASE_DIR, NOTE_DIR];

    /// Ignores any name that is not that of an archive object.
    pub fn new(names: impl IntoIterator<Item: AsRef<str>>) -> Listing {
        let mut listing = Listing::default();
        for name in names {
            match (SegmentName::parse(name.as_ref()), PartName::parse(name.as_ref())) {
                (Some(segment), _) if segment.is_legacy() => listing.legacy_segments.push(segment),
                (Some(segment), _) => listing.segments.push(segment),
                (_, Some(part)) => listing.parts.entry(part.base).or_default().push(part),
                (None, None) => listing.notes.extend(Note::parse(name.as_ref())),
            }
        }

        listing.segments.sort_unstable();
        listing.legacy_segments.sort_unstable();
        for parts in listing.parts.values_mut() {
            parts.sort_unstable();
            parts.dedup();
        }
        listing
    }

    /// The parts of a base snapshot. Returns `None` if one is missing.
    pub fn parts_of(&self, base: &BaseName) -> Option<&[PartName]> {
        let parts = self.parts.get(base)?;
        let last = parts.last()?;
        (last.is_last && last.number == parts.len() as u64 - 1).then_some(parts)
    }

    /// Whether the objects prove that a manifest was written. A segment does not, because the first
    /// one precedes the manifest.
    pub fn needs_manifest(&self) -> bool {
        self.parts.keys().any(|base| !base.is_legacy)
    }

    pub(crate) fn contains(&self, segment: &SegmentName) -> bool {
        if segment.is_legacy() { &self.legacy_segments } else { &self.segments }
            .binary_search(segment)
            .is_ok()
    }

    pub(crate) fn complete_bases(&self) -> impl Iterator<Item = BaseName> {
        self.parts.keys().copied().filter(|base| self.parts_of(base).is_some())
    }

    /// The approximate number of requests that this listing took.
    pub(crate) fn requests(&self) -> u64 {
        let names = self.segments.len()
            + self.legacy_segments.len()
            + self.parts.values().map(Vec::len).sum::<usize>();
        (Listing::DIRS.len() + names / NAMES_PER_REQUEST) as u64
    }

    /// The chain of segments that ends at `head`, oldest first. After a missing parent, it
    /// continues with an earlier segment of the same timeline.
    pub(crate) fn ancestry(&self, head: &SegmentName) -> Vec<SegmentName> {
        let segments = if head.is_legacy() { &self.legacy_segments } else { &self.segments };
        let earlier =
            &segments[..segments.partition_point(|segment| segment.sequence <= head.sequence)];
        let is_related = |segment: &&SegmentName| {
            segment.archive == head.archive
                && (head.is_legacy() || segment.timeline == head.timeline)
        };

        let mut ancestry: Vec<SegmentName> = Vec::new();
        for rivals in earlier.chunk_by(|a, b| a.sequence == b.sequence).rev() {
            let expected = ancestry.last().map_or(head.id, |child| child.parent);
            let found =
                rivals.iter().filter(is_related).max_by_key(|segment| segment.id == expected);

            // Do not substitute a segment that has the missing one's sequence number. Its upload
            // lost the race for the manifest, so no clock period covers its timestamps.
            let sequence = ancestry.last().map_or(head.sequence, |child| child.sequence - 1);
            ancestry.extend(found.filter(|segment| {
                segment.id == expected || segment.sequence != sequence || head.is_legacy()
            }));
        }
        ancestry.reverse();
        ancestry
    }
}

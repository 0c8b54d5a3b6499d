//! The immutable state of a data file after one flush or one step of the cleaner.

use super::error::DataError;
use super::locations::Location;
use super::manifest::CommitRecord;
use super::record::RecordReader;
use super::segment::Segment;
use bytes::Bytes;
use keyspace::row::WireRow;
use keyspace::{KeyChange, Revision};
use std::sync::Arc;

/// A point-in-time view of the changes. It keeps its segments open, and so holds their space.
#[derive(Clone, Default)]
pub(super) struct Commit {
    /// The keyspace's metadata. Empty while a snapshot is being received.
    pub(super) head: Bytes,
    pub(super) is_received: bool,
    /// In revision order.
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) change_count: u64,
    pub(super) lease_count: u64,
    /// The size of the changes and leases as snapshot frames.
    pub(super) bytes: u64,
    /// The number of removed records that segments still hold.
    pub(super) dead_count: u64,
}

impl Commit {
    /// Finds a change that has not been removed.
    pub(super) fn locate(&self, at: Revision) -> Option<(&Segment, Location)> {
        let segment = &self.segments[self.position_of(at)?];
        Some((segment, segment.locations.get(at)?))
    }

    /// The changes from `from` on that have not been removed.
    pub(super) fn live_from(&self, from: Revision) -> impl Iterator<Item = (&Segment, Location)> {
        self.segments[self.position_of(from).unwrap_or(0)..].iter().flat_map(move |segment| {
            segment.live_from(from).map(move |location| (&**segment, location))
        })
    }

    /// Passes the changes from `from` on to `visit`, until it returns false.
    pub(super) fn visit_rows(
        &self,
        reader: &mut RecordReader,
        from: Revision,
        visit: &mut dyn FnMut(WireRow<'_>) -> bool,
    ) -> Result<(), DataError> {
        for (segment, location) in self.live_from(from) {
            let row = reader.row(segment.meta.number, &segment.file.file, &location);
            if !visit(row.map_err(|error| segment.file.record_error(&location, error))?) {
                break;
            }
        }
        Ok(())
    }

    /// Marks a change as removed. Returns whether it existed.
    pub(super) fn remove(&mut self, at: Revision) -> bool {
        let removed = self
            .position_of(at)
            .and_then(|position| Arc::make_mut(&mut self.segments[position]).locations.remove(at));
        if let Some(location) = &removed {
            self.change_count -= 1;
            self.dead_count += 1;
            self.bytes -= u64::from(location.frame_bytes);
        }
        removed.is_some()
    }

    /// The revisions of the removed records that segments still hold.
    pub(super) fn removed(&self) -> Vec<Revision> {
        let sparse = self.segments.iter().filter(|segment| segment.dead_bytes() > 0);
        let locations = sparse.flat_map(|segment| segment.locations.iter_from(Revision::default()));
        locations.filter(|location| !location.is_live()).map(|location| location.at).collect()
    }

    /// The manifest's record of this commit.
    pub(super) fn record(&self, generation: u64) -> CommitRecord {
        CommitRecord {
            generation,
            is_received: self.is_received,
            change_count: self.change_count,
            lease_count: self.lease_count,
            segments: self.segments.iter().map(|segment| segment.meta).collect(),
            head: self.head.clone(),
        }
    }

    /// The position of the last segment that starts at or before `at`.
    fn position_of(&self, at: Revision) -> Option<usize> {
        self.segments.partition_point(|segment| segment.meta.first <= at).checked_sub(1)
    }
}

/// Reads the change at `location`.
pub(super) fn read_change(
    reader: &mut RecordReader,
    segment: &Segment,
    location: &Location,
) -> Result<KeyChange, DataError> {
    let change = reader.change(segment.meta.number, &segment.file.file, location);
    change.map_err(|error| segment.file.record_error(location, error))
}

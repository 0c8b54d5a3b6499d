//! Finds the record of a revision within a segment, with about 13 bytes of memory per record.

use keyspace::Revision;
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of records per chunk. A search of a larger chunk misses the CPU cache more often.
const CHUNK_RECORDS_MAX: usize = 64;

/// The position of a record in its segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) at: Revision,
    pub(super) bytes: Range<u64>,
    /// The size of the change as a snapshot frame, or 0 if a compaction has removed it.
    pub(super) frame_bytes: u32,
}

impl Location {
    pub(super) fn is_live(&self) -> bool {
        self.frame_bytes != 0
    }
}

/// The locations of a segment's records, which are contiguous. Clones share their chunks.
#[derive(Clone, Default)]
pub(super) struct Locations {
    chunks: Vec<Chunk>,
    live_bytes: u64,
}

#[derive(Clone)]
struct Chunk {
    first: Revision,
    /// The end of the last record.
    end: u64,
    slots: Arc<Vec<Slot>>,
}

/// A location whose revision is relative to the first one of its chunk.
#[derive(Clone, Copy)]
struct Slot {
    main: u16,
    sub: u16,
    offset: u32,
    frame_bytes: u32,
}

impl Locations {
    /// The end of the last record.
    pub(super) fn end(&self) -> u64 {
        self.chunks.last().map_or(0, |chunk| chunk.end)
    }

    /// The size of the records that are not removed.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    /// Adds the next record, which must start below 4 GiB.
    pub(super) fn push(&mut self, at: Revision, record_bytes: u32, frame_bytes: u32) {
        let start = self.end();
        let relative = self.chunks.last().and_then(|chunk| chunk.relative(at));
        if relative.is_none() {
            if let Some(slots) =
                self.chunks.last_mut().and_then(|last| Arc::get_mut(&mut last.slots))
            {
                slots.shrink_to_fit();
            }
            self.chunks.push(Chunk { first: at, end: start, slots: Arc::default() });
        }

        let (main, sub) = relative.unwrap_or_default();
        let offset = u32::try_from(start).expect("a segment is sealed below 4 GiB");
        let chunk = self.chunks.last_mut().expect("a chunk was added");
        Arc::make_mut(&mut chunk.slots).push(Slot { main, sub, offset, frame_bytes });
        chunk.end += u64::from(record_bytes);
        self.live_bytes += if frame_bytes == 0 { 0 } else { u64::from(record_bytes) };
    }

    /// The location of a live record.
    pub(super) fn get(&self, at: Revision) -> Option<Location> {
        let (chunk, slot) = self.seek(at)?;
        self.chunks[chunk].location(slot).filter(|found| found.at == at && found.is_live())
    }

    /// Marks a live record as removed, and returns its former location.
    pub(super) fn remove(&mut self, at: Revision) -> Option<Location> {
        let (chunk, slot) = self.seek(at)?;
        let chunk = &mut self.chunks[chunk];
        let location = chunk.location(slot).filter(|found| found.at == at && found.is_live())?;
        Arc::make_mut(&mut chunk.slots)[slot].frame_bytes = 0;
        self.live_bytes -= location.bytes.end - location.bytes.start;
        Some(location)
    }

    /// The locations from `from` on, including those of removed records.
    pub(super) fn iter_from(&self, from: Revision) -> impl Iterator<Item = Location> {
        let (first_chunk, first_slot) = self.seek(from).unwrap_or_default();
        self.chunks[first_chunk..].iter().enumerate().flat_map(move |(number, chunk)| {
            (if number == 0 { first_slot } else { 0 }..).map_while(|slot| chunk.location(slot))
        })
    }

    /// The last chunk that starts at or before `at`, and its number of records before `at`.
    fn seek(&self, at: Revision) -> Option<(usize, usize)> {
        let number = self.chunks.partition_point(|chunk| chunk.first <= at).checked_sub(1)?;
        let chunk = &self.chunks[number];
        Some((number, chunk.slots.partition_point(|slot| chunk.revision(*slot) < at)))
    }
}

impl Chunk {
    /// Returns `None` if a record at `at` needs a new chunk.
    fn relative(&self, at: Revision) -> Option<(u16, u16)> {
        let main = u16::try_from(at.main - self.first.main).ok()?;
        let sub = u16::try_from(if main == 0 { at.sub - self.first.sub } else { at.sub }).ok()?;
        (self.slots.len() < CHUNK_RECORDS_MAX).then_some((main, sub))
    }

    fn revision(&self, slot: Slot) -> Revision {
        let first_sub = if slot.main == 0 { self.first.sub } else { 0 };
        Revision::new(self.first.main + i64::from(slot.main), first_sub + i64::from(slot.sub))
    }

    fn location(&self, number: usize) -> Option<Location> {
        let slot = *self.slots.get(number)?;
        let end = self.slots.get(number + 1).map_or(self.end, |next| next.offset.into());
        Some(Location {
            at: self.revision(slot),
            bytes: slot.offset.into()..end,
            frame_bytes: slot.frame_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Rng;

    #[test]
    fn matches_a_list_for_any_distance_between_revisions() {
        let mut rng = Rng::new(1);
        let mut locations = Locations::default();
        let mut model: Vec<Location> = Vec::new();
        let mut at = Revision::new(1, 0);
        for _ in 0..3_000 {
            let step = if rng.one_in(1, 700) { 1 << (15 + rng.below(20)) } else { 2 };
            at = if rng.one_in(1, 3) {
                Revision::new(at.main + step, 0)
            } else {
                Revision::new(at.main, at.sub + step)
            };
            let start = locations.end();
            let length = 1 + rng.below(100);
            locations.push(at, length as u32, 7);
            model.push(Location { at, bytes: start..start + length, frame_bytes: 7 });
        }

        let before = locations.clone();
        for location in model.iter_mut().step_by(3) {
            assert_eq!(locations.remove(location.at).as_ref(), Some(&*location));
            assert_eq!(locations.remove(location.at), None);
            location.frame_bytes = 0;
        }
        assert!(before.iter_from(Revision::default()).all(|location| location.is_live()));

        for (number, location) in model.iter().enumerate() {
            let gap = Revision::new(location.at.main, location.at.sub + 1);
            assert_eq!(locations.get(location.at), location.is_live().then(|| location.clone()));
            assert_eq!(locations.get(gap), None);
            assert_eq!(locations.iter_from(gap).next().as_ref(), model.get(number + 1));
        }
        assert!(locations.iter_from(Revision::default()).eq(model.iter().cloned()));
    }
}

//! Verifies a data file that is in use, as the next startup would find it on the disk.
//!
//! A failed read here does not fail the file for its other users, so a leader can still transfer
//! leadership.

use super::error::DataError;
use super::file::DataFile;
use super::load::read_whole;
use super::manifest::Manifest;
use super::names::MANIFEST;
use super::record::{RecordError, RecordReader};
use super::segment::Segment;
use super::writer::Writer;
use keyspace::Revision;
use std::ops::Range;
use storage::repair::{Component, Damage};
use storage::scrub::{ScrubError, Scrubber};
use storage::{DiskOperation, File};

/// The unit in which the OS caches a file.
const PAGE_BYTES: u64 = 4096;

impl DataFile {
    /// Verifies the file, until a snapshot replaces it. `seed` selects the first segment, so that
    /// interrupted passes cover different parts. Damage that could be rewritten from memory or from
    /// the OS cache is returned as `Ok`.
    pub fn scrub(
        &self,
        scrubber: &mut Scrubber<'_>,
        seed: u64,
    ) -> Result<Option<Damage>, ScrubError> {
        let mut numbers: Vec<u64> =
            self.commit().segments.iter().map(|segment| segment.meta.number).collect();
        let first = seed % numbers.len().max(1) as u64;
        numbers.rotate_left(first as usize);

        let result = self.scrub_manifest(scrubber).and_then(|rewritten| {
            numbers.into_iter().try_fold(rewritten, |rewritten, number| {
                Ok(self.scrub_segment(scrubber, number)?.or(rewritten))
            })
        });
        if self.is_replaced() { Ok(None) } else { result }
    }

    fn scrub_manifest(&self, scrubber: &mut Scrubber<'_>) -> Result<Option<Damage>, ScrubError> {
        // A commit changes the file, so a failure counts only if it repeats while none can.
        if matches!(self.verify_manifest(scrubber, None), Ok(())) {
            return scrubber.pause().map(|()| None);
        }
        let mut writer = self.writer();
        let damage = match self.verify_manifest(scrubber, Some(&writer)) {
            Err(ScrubError::Damaged(damage)) if self.is_in_place(&writer) && self.is_intact() => {
                damage
            }
            result => return result.map(|()| None),
        };

        let rewritten = self.rewrite_manifest(&mut writer).map_err(|error| self.fail(error));
        rewritten.map_err(|error| ScrubError::Incomplete(error.to_string()))?;
        self.verify_manifest(scrubber, Some(&writer)).map(|()| Some(damage))
    }

    fn verify_manifest(
        &self,
        scrubber: &Scrubber<'_>,
        writer: Option<&Writer>,
    ) -> Result<(), ScrubError> {
        let length =
            |writer: &Writer| writer.manifest.as_ref().map_or(0, |manifest| manifest.length);
        let expected = writer.map_or_else(|| length(&self.writer()), length);
        let bytes = scrubber.open(self.disk(), MANIFEST).and_then(|file| read_whole(&file));
        let bytes = bytes.map_err(|error| {
            ScrubError::of_read(Component::DataFile, self.disk(), MANIFEST, error)
        })?;

        let manifest = Manifest::replay(self.0.dir.identity(), &bytes);
        match manifest.corrupt_offset.or((manifest.end < expected).then_some(manifest.end)) {
            Some(offset) => Err(self.scrub_error(MANIFEST, offset, RecordError::Corrupt)),
            None => Ok(()),
        }
    }

    fn scrub_segment(
        &self,
        scrubber: &mut Scrubber<'_>,
        number: u64,
    ) -> Result<Option<Damage>, ScrubError> {
        let find =
            || self.commit().segments.iter().find(|segment| segment.meta.number == number).cloned();
        let Some(segment) = find().filter(|_| !self.is_replaced()) else { return Ok(None) };
        match self.verify_segment(scrubber, &segment) {
            // The cleaner has removed the segment meanwhile.
            Err(ScrubError::Damaged(_)) if find().is_none() => Ok(None),
            result => result,
        }
    }

    fn verify_segment(
        &self,
        scrubber: &mut Scrubber<'_>,
        segment: &Segment,
    ) -> Result<Option<Damage>, ScrubError> {
        let Segment { meta, file: cached, .. } = segment;
        let uncached = scrubber.open(self.disk(), &cached.path).map_err(|error| {
            ScrubError::of_read(Component::DataFile, self.disk(), &cached.path, error)
        })?;
        let mut rewritten = None;

        let mut reader = self.reader();
        for location in segment.live_from(Revision::default()) {
            if reader.row(meta.number, &uncached, &location).is_err() {
                let verify = |file: &File| {
                    RecordReader::new(self.0.seed).row(meta.number, file, &location).map(drop)
                };
                rewritten =
                    self.write_back(segment, &uncached, &location.bytes, verify)?.or(rewritten);
                reader = self.reader();
            }
            scrubber.pause()?;
        }

        if meta.is_sealed {
            let verify = |file: &File| meta.read_index(self.0.seed, file).map(drop);
            let index = meta.records_bytes..meta.bytes();
            rewritten = self.write_back(segment, &uncached, &index, verify)?.or(rewritten);
        }
        scrubber.pause().map(|()| rewritten)
    }

    /// Verifies a part of a segment on the disk. If that fails, the OS cache may have the last intact
    /// copy, which is then written again.
    fn write_back(
        &self,
        segment: &Segment,
        uncached: &File,
        part: &Range<u64>,
        verify: impl Fn(&File) -> Result<(), RecordError>,
    ) -> Result<Option<Damage>, ScrubError> {
        let cached = &segment.file;
        let check =
            |file| verify(file).map_err(|error| self.scrub_error(&cached.path, part.start, error));
        let damage = match check(uncached) {
            Err(ScrubError::Damaged(damage)) => damage,
            result => return result.map(|()| None),
        };
        check(&cached.file)?;

        // Whole pages let the device replace a bad sector. No flush may append to them meanwhile.
        let _writer = self.writer();
        let start = part.start - part.start % PAGE_BYTES;
        let mut bytes = vec![0; (part.end.next_multiple_of(PAGE_BYTES) - start) as usize];
        let count = cached.file.read_at(start, &mut bytes);
        let count = count
            .map_err(|error| self.scrub_error(&cached.path, start, RecordError::Disk(error)))?;
        let written = cached.file.write_at(start, &bytes[..count]).and_then(|()| uncached.sync());
        written.map_err(|error| cached.disk_error(DiskOperation::Write, error))?;
        check(uncached).map(|()| Some(damage))
    }

    fn scrub_error(&self, path: &str, offset: u64, error: RecordError) -> ScrubError {
        match error {
            RecordError::Disk(error) => {
                ScrubError::of_read(Component::DataFile, self.disk(), path, error)
            }
            RecordError::Corrupt => {
                let error = DataError::Corrupt { file: self.disk().describe(path), offset };
                Damage::new(Component::DataFile, path, error).into()
            }
        }
    }
}

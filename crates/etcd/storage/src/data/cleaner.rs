//! Returns the space of removed changes to the file system.
//!
//! ```text
//!   ▓░░░▓ │ ░░▓░░ │ ▓░░░░ ──▶ copy the live records, in steps ──▶ ▓▓▓▓ ──▶ commit ──▶ remove the three files
//! ```
//!
//! A merge takes neighbors whose live records fit in one segment, so it needs no more free space
//! than that. If the disk has less, smaller merges make room for the larger ones. Flushes run between
//! the steps of a merge. Whatever they remove meanwhile is marked as removed in the new segment.

use super::commit::Commit;
use super::error::DataError;
use super::file::DataFile;
use super::manifest::Delta;
use super::names;
use super::segment::{Segment, SegmentWriter};
use keyspace::Revision;
use std::ops::Range;
use std::sync::Arc;
use storage::without_reserve;

/// A segment is small below this fraction of the usual size. Small neighbors are merged to limit the
/// number of files.
const SMALL_SEGMENT_DIVISOR: u64 = 4;

/// The segments that are worth cleaning.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CleaningGoal {
    /// Those of which a third is removed. A merge then copies at most twice as much as it frees.
    Sparse,
    /// All that have a removed change.
    Complete,
}

/// The result of [`DataFile::clean`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleaningStep {
    /// No segment is worth cleaning.
    Done,
    /// This many bytes were written.
    Copied(u64),
    /// Segments were replaced, which frees this many bytes once no reader holds them.
    Freed(u64),
    /// The merge was abandoned, because the disk is full. The next one is smaller, if possible.
    OutOfSpace,
}

/// The state of the cleaner between two steps.
#[derive(Default)]
pub(super) struct Cleaner {
    merge: Option<Merge>,
    /// An estimate of the free space, from when a merge has not fit until the cleaning is done.
    room_bytes: Option<u64>,
}

/// A merge in progress.
struct Merge {
    /// The numbers of the segments to replace.
    sources: Vec<u64>,
    /// The expected size of the output.
    live_bytes: u64,
    /// The revision from which records remain to be copied.
    next: Revision,
    /// `None` until a record is copied.
    output: Option<SegmentWriter>,
}

/// The outcome of copying one batch of records.
enum Copied {
    Part(Merge, u64),
    All(Vec<u64>, Option<Segment>),
}

impl DataFile {
    /// Runs one step of the cleaner, which copies about `bytes_max` at most. Call it on the thread
    /// that flushes.
    pub fn clean(&self, goal: CleaningGoal, bytes_max: u64) -> Result<CleaningStep, DataError> {
        let mut cleaner = self.cleaner();
        if self.is_replaced() {
            cleaner.merge = None;
            self.remove_files()?;
            return Ok(CleaningStep::Done);
        }
        if cleaner.merge.is_none() {
            cleaner.merge = self.plan(goal, cleaner.room_bytes.unwrap_or(u64::MAX))?;
        }
        let Some(merge) = cleaner.merge.take() else {
            cleaner.room_bytes = None;
            return Ok(CleaningStep::Done);
        };
        let live_bytes = merge.live_bytes;

        // The reserve is for the WAL and for flushes, which cannot be abandoned.
        let mut output_path = None;
        match without_reserve(|| self.copy(merge, bytes_max, &mut output_path)) {
            (Ok(Copied::Part(merge, bytes)), _) => {
                cleaner.merge = Some(merge);
                Ok(CleaningStep::Copied(bytes))
            }
            (Ok(Copied::All(sources, output)), _) => {
                let freed_bytes = self.replace(&sources, output)?;
                cleaner.room_bytes = cleaner.room_bytes.map(|bytes| bytes + freed_bytes);
                Ok(CleaningStep::Freed(freed_bytes))
            }
            (Err(_), true) => {
                cleaner.room_bytes = Some(live_bytes / 2);
                output_path.map_or(Ok(()), |path| names::remove(self.disk(), &path))?;
                Ok(CleaningStep::OutOfSpace)
            }
            (Err(error), false) => Err(self.fail(error)),
        }
    }

    /// Closes the removed segments that no reader holds any more. Returns whether others remain.
    pub fn close_removed_segments(&self) -> bool {
        let mut retired = self.retired();
        retired.retain(|file| Arc::strong_count(file) > 1);
        !retired.is_empty()
    }

    fn plan(&self, goal: CleaningGoal, room_bytes: u64) -> Result<Option<Merge>, DataError> {
        let commit = self.commit();
        let Some(run) = choose(&commit.segments, goal, self.segment_bytes(&commit), room_bytes)
        else {
            return Ok(None);
        };
        let sources = &commit.segments[run];

        // No flush may append to a segment that is being copied.
        if sources.iter().any(|source| !source.meta.is_sealed) {
            self.update(|writer, commit| {
                if let Some(last) = self.resume_segment(writer, commit) {
                    commit.segments.push(Arc::new(last.seal()?));
                }
                self.write_commit(writer, commit, &Delta::default())
            })?;
        }
        let live_bytes = sources.iter().map(|source| source.live_bytes()).sum();
        let sources = sources.iter().map(|source| source.meta.number).collect();
        Ok(Some(Merge { sources, live_bytes, next: Revision::default(), output: None }))
    }

    fn copy(
        &self,
        mut merge: Merge,
        bytes_max: u64,
        output_path: &mut Option<String>,
    ) -> Result<Copied, DataError> {
        let commit = self.commit();
        let mut reader = self.reader();
        let mut bytes = 0;
        *output_path = merge.output.as_ref().map(|output| output.path().to_owned());

        for source in &commit.segments[run_of(&commit, &merge.sources)] {
            for location in source.live_from(merge.next) {
                let output = match &mut merge.output {
                    Some(output) => output,
                    None => merge.output.insert(self.create_segment(&mut self.writer())?),
                };
                output_path.get_or_insert_with(|| output.path().to_owned());
                if bytes >= bytes_max {
                    output.sync()?;
                    return Ok(Copied::Part(Merge { next: location.at, ..merge }, bytes));
                }

                let row = reader.row(source.meta.number, &source.file.file, &location);
                let row = row.map_err(|error| source.file.record_error(&location, error))?;
                output.append(row.change)?;
                bytes += location.bytes.end - location.bytes.start;
            }
        }
        Ok(Copied::All(merge.sources, merge.output.map(SegmentWriter::seal).transpose()?))
    }

    /// Commits `output` in place of the segments with these numbers, and removes their files.
    /// Returns the number of bytes that this frees.
    fn replace(&self, sources: &[u64], mut output: Option<Segment>) -> Result<u64, DataError> {
        let mut freed_bytes = 0;
        self.update(|writer, commit| {
            if let Some(output) = &mut output {
                let copied = output.locations.clone();
                for location in copied.iter_from(Revision::default()) {
                    if commit.locate(location.at).is_none() {
                        output.locations.remove(location.at);
                        commit.dead_count += 1;
                    }
                }
            }

            let output_bytes = output.as_ref().map_or(0, |output| output.meta.bytes());
            let run = run_of(commit, sources);
            let replaced: Vec<_> = commit.segments.splice(run, output.map(Arc::new)).collect();
            for segment in &replaced {
                let locations = segment.locations.iter_from(Revision::default());
                commit.dead_count -=
                    locations.filter(|location| !location.is_live()).count() as u64;
                freed_bytes += segment.meta.bytes();
            }
            freed_bytes = freed_bytes.saturating_sub(output_bytes);
            let delta = Delta { index_offset: writer.unsealed.index.len(), ..Delta::default() };
            self.write_commit(writer, commit, &delta)?;

            self.retired().extend(replaced.iter().map(|segment| segment.file.clone()));
            if self.is_in_place(writer) {
                replaced
                    .iter()
                    .try_for_each(|segment| names::remove(self.disk(), &segment.file.path))?;
                names::sync_dir(self.disk(), names::FILE)?;
            }
            Ok(())
        })?;
        Ok(freed_bytes)
    }
}

/// The positions of the neighboring segments with these numbers.
fn run_of(commit: &Commit, numbers: &[u64]) -> Range<usize> {
    let start = commit.segments.iter().position(|segment| segment.meta.number == numbers[0]);
    let start = start.expect("only the cleaner drops segments");
    start..start + numbers.len()
}

/// Chooses the neighbors to merge next, into a segment of at most `segment_bytes`. If no merge fits
/// in `room_bytes`, chooses the smallest one that frees space.
fn choose(
    segments: &[Arc<Segment>],
    goal: CleaningGoal,
    segment_bytes: u64,
    room_bytes: u64,
) -> Option<Range<usize>> {
    let small_bytes = segment_bytes / SMALL_SEGMENT_DIVISOR;
    let is_small = |segment: &Segment| segment.meta.is_sealed && segment.meta.bytes() < small_bytes;
    let is_sparse = |segment: &Segment| match goal {
        CleaningGoal::Complete => segment.dead_bytes() > 0,
        // Sealing the last segment for a few bytes would make many small ones.
        CleaningGoal::Sparse => {
            3 * segment.dead_bytes() >= segment.meta.records_bytes
                && (segment.meta.is_sealed || segment.dead_bytes() >= small_bytes)
        }
    };

    // The emptiest segment frees the most space for the least copying.
    let live_share = |segment: &Segment| {
        segment.locations.live_bytes() * 1024 / segment.meta.records_bytes.max(1)
    };
    let sparse = (0..segments.len()).filter(|position| is_sparse(&segments[*position]));
    let cost = |segment: &Segment| {
        let excess_bytes = segment.live_bytes().saturating_sub(room_bytes);
        (excess_bytes, live_share(segment), segment.live_bytes())
    };
    let is_small_pair = |pair: &[Arc<Segment>]| {
        pair.iter().all(|segment| is_small(segment))
            && pair[0].live_bytes() + pair[1].live_bytes() <= room_bytes
    };
    let start = sparse
        .min_by_key(|position| cost(&segments[*position]))
        .or_else(|| segments.windows(2).position(is_small_pair))?;

    let mut run = start..start + 1;
    let mut bytes = segments[start].live_bytes();
    // Dropping an empty segment must not depend on free space.
    let is_empty = bytes == 0;
    let mut joins = |neighbor: &Segment| {
        let fits = !is_empty && bytes + neighbor.live_bytes() <= segment_bytes.min(room_bytes);
        let joins = fits && (is_sparse(neighbor) || is_small(neighbor));
        bytes += if joins { neighbor.live_bytes() } else { 0 };
        joins
    };
    run.end += segments[run.end..].iter().take_while(|next| joins(next)).count();
    run.start -= segments[..run.start].iter().rev().take_while(|previous| joins(previous)).count();
    Some(run)
}

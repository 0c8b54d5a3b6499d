//! Reads the WAL of a Go etcd member across all its segments.
//!
//! The first pass builds a summary, and later passes read entries. Overwritten entries are skipped by comparing their term with
//! the final term at that index: entries with the same index and term are identical (Raft §5.3).

use super::ImportError;
use consensus::{Entry, NodeId, Position, Promise};
use etcd_wire::wal::{Record, SegmentReader, WalError, WalReader, segment_name};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

const BUFFER_BYTES: usize = 1 << 20;

/// A summary of a Go member's log.
#[derive(Debug)]
pub(super) struct GoLogSummary {
    /// In sequence order.
    segments: Vec<PathBuf>,
    pub(super) member: NodeId,
    pub(super) cluster: u64,
    /// The last hard state. Its commit index does not exceed the last entry.
    pub(super) promise: Promise,
    /// Positions of the snapshot records.
    pub(super) snapshots: Vec<Position>,
    history: GoLogTerms,
}

/// The index range of the log's entries, and their terms.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct GoLogTerms {
    /// The position that precedes the first entry.
    base: Position,
    /// (first index, term) of each run of entries with the same term, in ascending order.
    runs: Vec<(u64, u64)>,
    last: u64,
    /// Whether `base` has been set.
    begun: bool,
}

impl GoLogSummary {
    /// Scans all segments in `dir`.
    pub(super) fn read(folder: &Path) -> Result<GoLogSummary, ImportError> {
        let segments = segments(folder)?;
        let (mut owner, mut promise, mut snapshots) = (None, Promise::default(), Vec::new());
        let mut history = GoLogTerms::default();
        // A snapshot received from a peer, which takes effect once entries follow it.
        let mut received: Option<Position> = None;
        each(&segments, |path, record| {
            let senseless = |what: String| ImportError::Log { path: path.to_owned(), what };
            match record {
                Record::Owner { member, cluster } => {
                    if owner.is_some_and(|owner| owner != (member, cluster)) {
                        return Err(senseless("the segment belongs to a different member than the previous one".to_owned()));
                    }
                    owner = Some((member, cluster));
                }
                Record::State(state) => promise = state,
                Record::Snapshot(Position::ZERO) => {}
                Record::Snapshot(position) => {
                    snapshots.push(position);
                    match history.term_at(position.index) {
                        Some(term) if term != position.epoch => history = GoLogTerms::after(position),
                        Some(_) => {}
                        None => received = Some(position),
                    }
                }
                Record::Entry(Entry { position, .. }) => {
                    let follows =
                        received.filter(|received| received.index + 1 == position.index && history.last < received.index);
                    if let Some(received) = follows {
                        history = GoLogTerms::after(received);
                    }
                    if !history.take(position) {
                        return Err(senseless(format!("entries are missing between index {} and entry {position}", history.last)));
                    }
                }
            }
            Ok(())
        })?;
        if let Some(received) = received.filter(|received| (history.last + 1..=promise.committed).contains(&received.index)) {
            history = GoLogTerms::after(received);
        }
        let lost = |what| ImportError::Log { path: folder.to_owned(), what };
        let (member, cluster) = owner.ok_or_else(|| lost("the metadata record with the member and cluster IDs is missing".to_owned()))?;
        if history.last < promise.committed {
            let (last, committed) = (history.last, promise.committed);
            return Err(lost(format!(
                "the last index is {last}, but the commit index is {committed}: synced entries were lost"
            )));
        }
        let last = history.position(history.last).expect("the last entry has a term");
        if promise.epoch < last.epoch {
            // A vote is synced before it is sent, so the member did not vote in this term.
            promise = Promise { epoch: last.epoch, vote: None, ..promise };
        }
        Ok(GoLogSummary { segments, member, cluster, promise, snapshots, history })
    }

    /// Returns the position at `index`, or `None` if it is outside `base..=last`.
    pub(super) fn position(&self, index: u64) -> Option<Position> {
        self.history.position(index)
    }

    /// Returns the position that precedes the first entry.
    pub(super) fn base(&self) -> Position {
        self.history.base
    }

    /// Returns the last index.
    pub(super) fn last(&self) -> u64 {
        self.history.last
    }

    /// Visits the entries in `indexes` in order. They must all exist.
    pub(super) fn entries(
        &self,
        indexes: RangeInclusive<u64>,
        mut take: impl FnMut(Entry) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let mut next = *indexes.start();
        each(&self.segments, |_, record| match record {
            Record::Entry(entry) if entry.position.index == next && indexes.contains(&next) => {
                if self.history.position(next) != Some(entry.position) {
                    return Ok(());
                }
                next += 1;
                take(entry)
            }
            _ => Ok(()),
        })?;
        assert!(next > *indexes.end(), "entry {next} disappeared after the first pass over the WAL");
        Ok(())
    }
}

impl GoLogTerms {
    fn after(base: Position) -> GoLogTerms {
        GoLogTerms { base, runs: Vec::new(), last: base.index, begun: true }
    }

    /// Appends an entry, first truncating the log at its index. Returns false if this would leave a gap.
    fn take(&mut self, position: Position) -> bool {
        if !self.begun && position.index == 1 {
            *self = GoLogTerms::after(Position::ZERO);
        }
        // The predecessor of the earliest entry is unknown, so the entry itself becomes the base.
        if !self.begun || position.index <= self.base.index {
            *self = GoLogTerms::after(position);
            return true;
        }
        if position.index > self.last + 1 {
            return false;
        }
        while self.runs.last().is_some_and(|&(first, _)| first >= position.index) {
            self.runs.pop();
        }
        if self.runs.last().is_none_or(|&(_, term)| term != position.epoch) {
            self.runs.push((position.index, position.epoch));
        }
        self.last = position.index;
        true
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if !self.begun || !(self.base.index..=self.last).contains(&index) {
            return None;
        }
        let run = self.runs.iter().rev().find(|&&(first, _)| first <= index);
        Some(run.map_or(self.base.epoch, |&(_, term)| term))
    }

    fn position(&self, index: u64) -> Option<Position> {
        if index == 0 && self.base == Position::ZERO {
            return Some(Position::ZERO);
        }
        self.term_at(index).map(|term| Position::new(term, index))
    }
}

fn segments(folder: &Path) -> Result<Vec<PathBuf>, ImportError> {
    let disk = |source| ImportError::Disk { what: "list", path: folder.to_owned(), source };
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(disk)? {
        let entry = entry.map_err(disk)?;
        if let Some((number, _)) = entry.file_name().to_str().and_then(segment_name) {
            found.push((number, entry.path()));
        }
    }
    found.sort();
    let gap = found.windows(2).find(|pair| pair[0].0 + 1 != pair[1].0);
    let wrong = |what: String| Err(ImportError::Log { path: folder.to_owned(), what });
    match (found.is_empty(), gap) {
        (true, _) => wrong("no segments found".to_owned()),
        (_, Some(gap)) => wrong(format!("a segment is missing after {}", gap[0].1.display())),
        _ => Ok(found.into_iter().map(|(_, path)| path).collect()),
    }
}

/// Visits the records of all segments in order.
fn each(segments: &[PathBuf], mut take: impl FnMut(&Path, Record) -> Result<(), ImportError>) -> Result<(), ImportError> {
    let mut reader = WalReader::default();
    for (number, path) in segments.iter().enumerate() {
        let disk = |source: io::Error| ImportError::Disk { what: "read", path: path.clone(), source };
        let file = File::open(path).map_err(disk)?;
        let length = file.metadata().map_err(disk)?.len();
        let mut segment = SegmentReader::new(BufReader::with_capacity(BUFFER_BYTES, file), length, number + 1 == segments.len());
        let damaged = |source: WalError| ImportError::Log { path: path.clone(), what: source.to_string() };
        while let Some(record) = reader.next(&mut segment).map_err(damaged)? {
            take(path, record)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_come_again_replace_what_was_there() {
        let mut history = GoLogTerms::default();
        let take = |history: &mut GoLogTerms, term, index| history.take(Position::new(term, index));
        for (term, index) in [(1, 1), (1, 2), (2, 3), (2, 4), (2, 5)] {
            assert!(take(&mut history, term, index));
        }
        assert!(take(&mut history, 3, 4));
        assert_eq!((history.last, history.term_at(3), history.term_at(4), history.term_at(5)), (4, Some(2), Some(3), None));
        assert!(!take(&mut history, 3, 6), "index 5 is missing");
        assert_eq!(history.position(0), Some(Position::ZERO));
    }

    #[test]
    fn a_log_whose_beginning_is_gone_begins_after_its_first_entry() {
        let mut history = GoLogTerms::default();
        assert!(history.take(Position::new(5, 100)) && history.take(Position::new(5, 101)));
        assert_eq!((history.base, history.position(99), history.last), (Position::new(5, 100), None, 101));
    }
}

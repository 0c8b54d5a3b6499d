//! The log of a Go member, over all its segments.
//!
//! It is read more than once: first for what it comes to, then for entries. An entry that was replaced later is passed over: of two with the
//! same index only one has the term that counts, and those with the same term are the same (Raft §5.3).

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
    /// In order.
    segments: Vec<PathBuf>,
    pub(super) member: NodeId,
    pub(super) cluster: u64,
    /// The last promise. What it says is committed is in the log.
    pub(super) promise: Promise,
    /// The entries that there were snapshots of.
    pub(super) snapshots: Vec<Position>,
    history: GoLogTerms,
}

/// The index range of the log's entries, and their terms.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct GoLogTerms {
    /// What the entries follow.
    base: Position,
    /// (First index of a run, its term), ascending.
    runs: Vec<(u64, u64)>,
    last: u64,
    /// Whether anything is known yet.
    begun: bool,
}

impl GoLogSummary {
    /// Reads all of it.
    pub(super) fn read(folder: &Path) -> Result<GoLogSummary, ImportError> {
        let segments = segments(folder)?;
        let (mut owner, mut promise, mut snapshots) = (None, Promise::default(), Vec::new());
        let mut history = GoLogTerms::default();
        // A snapshot that came from another member, until entries follow it.
        let mut received: Option<Position> = None;
        each(&segments, |path, record| {
            let senseless = |what: String| ImportError::Log { path: path.to_owned(), what };
            match record {
                Record::Owner { member, cluster } => {
                    if owner.is_some_and(|owner| owner != (member, cluster)) {
                        return Err(senseless("it is of another member than the segment before it".to_owned()));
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
                        return Err(senseless(format!("entry {position} comes after entry {}", history.last)));
                    }
                }
            }
            Ok(())
        })?;
        if let Some(received) = received.filter(|received| (history.last + 1..=promise.committed).contains(&received.index)) {
            history = GoLogTerms::after(received);
        }
        let lost = |what| ImportError::Log { path: folder.to_owned(), what };
        let (member, cluster) = owner.ok_or_else(|| lost("it does not say whose it is".to_owned()))?;
        if history.last < promise.committed {
            let (last, committed) = (history.last, promise.committed);
            return Err(lost(format!(
                "it ends with entry {last}, though entry {committed} was committed: what was synced is lost"
            )));
        }
        let last = history.position(history.last).expect("the last entry is there");
        if promise.epoch < last.epoch {
            // The vote of that term would have been synced before it was given, so none was.
            promise = Promise { epoch: last.epoch, vote: None, ..promise };
        }
        Ok(GoLogSummary { segments, member, cluster, promise, snapshots, history })
    }

    /// The entry at an index, or what the log begins after; `None` if neither is there.
    pub(super) fn position(&self, index: u64) -> Option<Position> {
        self.history.position(index)
    }

    /// What the first entry follows.
    pub(super) fn base(&self) -> Position {
        self.history.base
    }

    /// The last index.
    pub(super) fn last(&self) -> u64 {
        self.history.last
    }

    /// Shows the entries of these indexes, which are there, in order.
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
        assert!(next > *indexes.end(), "entry {next} was there when the log was read first");
        Ok(())
    }
}

impl GoLogTerms {
    fn after(base: Position) -> GoLogTerms {
        GoLogTerms { base, runs: Vec::new(), last: base.index, begun: true }
    }

    /// The next entry, or one that replaces what was there. False if some are missing before it.
    fn take(&mut self, position: Position) -> bool {
        if !self.begun && position.index == 1 {
            *self = GoLogTerms::after(Position::ZERO);
        }
        // What is before the first entry of all is not known.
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
    let disk = |source| ImportError::Disk { what: "look into", path: folder.to_owned(), source };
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
        (true, _) => wrong("there is no segment in it".to_owned()),
        (_, Some(gap)) => wrong(format!("a segment is missing after {}", gap[0].1.display())),
        _ => Ok(found.into_iter().map(|(_, path)| path).collect()),
    }
}

/// Shows all records.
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
        assert!(!take(&mut history, 3, 6), "one is missing");
        assert_eq!(history.position(0), Some(Position::ZERO));
    }

    #[test]
    fn a_log_whose_beginning_is_gone_begins_after_its_first_entry() {
        let mut history = GoLogTerms::default();
        assert!(history.take(Position::new(5, 100)) && history.take(Position::new(5, 101)));
        assert_eq!((history.base, history.position(99), history.last), (Position::new(5, 100), None, 101));
    }
}

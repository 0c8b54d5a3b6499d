//! Reads the WAL of a Go etcd member across all its segments.
//!
//! The first pass builds a summary, and later passes read entries. Overwritten entries are skipped
//! by comparing their term with the final term at that index: entries with the same index and term
//! are identical (Raft §5.3).

use super::ImportError;
use consensus::{Entry, HardState, NodeId, Position};
use etcd_wire::wal::{Record, SegmentReader, WalError, WalReader, parse_segment_name};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

const BUFFER_BYTES: usize = 1 << 20;

/// A summary of a Go member's log.
#[derive(Debug)]
pub(crate) struct GoLogSummary {
    /// In sequence order.
    segments: Vec<PathBuf>,
    pub(super) member: NodeId,
    pub(super) cluster: u64,
    /// The last hard state. Its commit index does not exceed the last entry.
    pub(crate) hard_state: HardState,
    /// Positions of the snapshot records.
    pub(super) snapshots: Vec<Position>,
    terms: GoLogTerms,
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
    initialized: bool,
}

impl GoLogSummary {
    /// Scans all segments in `dir`.
    pub(crate) fn read(dir: &Path) -> Result<GoLogSummary, ImportError> {
        let segments = segments(dir)?;
        let mut owner = None;
        let mut hard_state = HardState::default();
        let mut snapshots = Vec::new();
        let mut terms = GoLogTerms::default();
        // A snapshot received from a peer, which takes effect once entries follow it.
        let mut received: Option<Position> = None;
        for_each_record(&segments, |path, record| {
            let invalid = |detail: String| ImportError::Wal { path: path.to_owned(), detail };
            match record {
                Record::Owner { member, cluster } => {
                    if owner.is_some_and(|owner| owner != (member, cluster)) {
                        return Err(invalid(
                            "the segment belongs to a different member than the previous one"
                                .to_owned(),
                        ));
                    }
                    owner = Some((member, cluster));
                }
                Record::State(state) => hard_state = state,
                Record::Snapshot(Position::ZERO) => {}
                Record::Snapshot(position) => {
                    snapshots.push(position);
                    match terms.term_at(position.index) {
                        Some(term) if term != position.epoch => terms = GoLogTerms::after(position),
                        Some(_) => {}
                        None => received = Some(position),
                    }
                }
                Record::Entry(Entry { position, .. }) => {
                    let follows = received.filter(|received| {
                        received.index + 1 == position.index && terms.last < received.index
                    });
                    if let Some(received) = follows {
                        terms = GoLogTerms::after(received);
                    }
                    if !terms.append(position) {
                        return Err(invalid(format!(
                            "entries are missing between index {} and entry {position}",
                            terms.last
                        )));
                    }
                }
            }
            Ok(())
        })?;
        if let Some(received) = received
            .filter(|received| (terms.last + 1..=hard_state.committed).contains(&received.index))
        {
            terms = GoLogTerms::after(received);
        }
        let incomplete = |detail| ImportError::Wal { path: dir.to_owned(), detail };
        let (member, cluster) = owner.ok_or_else(|| {
            incomplete("the metadata record with the member and cluster IDs is missing".to_owned())
        })?;
        if terms.last < hard_state.committed {
            let last = terms.last;
            let committed = hard_state.committed;
            return Err(incomplete(format!(
                "the last index is {last}, but the commit index is {committed}: synced entries \
                 were lost"
            )));
        }
        let last = terms.position(terms.last).expect("the last entry has a term");
        if hard_state.epoch < last.epoch {
            // A vote is synced before it is sent, so the member did not vote in this term.
            hard_state = HardState { epoch: last.epoch, vote: None, ..hard_state };
        }
        Ok(GoLogSummary { segments, member, cluster, hard_state, snapshots, terms })
    }

    /// Returns the position at `index`, or `None` if it is outside `base..=last`.
    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        self.terms.position(index)
    }

    /// Returns the position that precedes the first entry.
    pub(crate) fn base(&self) -> Position {
        self.terms.base
    }

    /// Returns the last index.
    pub(crate) fn last(&self) -> u64 {
        self.terms.last
    }

    /// Visits the entries in `indexes` in order. They must all exist.
    pub(crate) fn entries(
        &self,
        indexes: RangeInclusive<u64>,
        mut visit: impl FnMut(Entry) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let mut next = *indexes.start();
        for_each_record(&self.segments, |_, record| match record {
            Record::Entry(entry) if entry.position.index == next && indexes.contains(&next) => {
                if self.terms.position(next) != Some(entry.position) {
                    return Ok(());
                }
                next += 1;
                visit(entry)
            }
            _ => Ok(()),
        })?;
        if next > *indexes.end() {
            return Ok(());
        }
        let path = self.segments.last().cloned().unwrap_or_default();
        Err(ImportError::Wal { path, detail: format!("entry {next} was replaced; try again") })
    }
}

impl GoLogTerms {
    fn after(base: Position) -> GoLogTerms {
        GoLogTerms { base, runs: Vec::new(), last: base.index, initialized: true }
    }

    /// Appends an entry, first truncating the log at its index. Returns false if this would leave a
    /// gap.
    fn append(&mut self, position: Position) -> bool {
        if !self.initialized && position.index == 1 {
            *self = GoLogTerms::after(Position::ZERO);
        }
        // The predecessor of the earliest entry is unknown, so the entry itself becomes the base.
        if !self.initialized || position.index <= self.base.index {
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
        if !self.initialized || !(self.base.index..=self.last).contains(&index) {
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

fn segments(dir: &Path) -> Result<Vec<PathBuf>, ImportError> {
    let io_error = |source| ImportError::Io { detail: "list", path: dir.to_owned(), source };
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error)? {
        let entry = entry.map_err(io_error)?;
        if let Some((number, _)) = entry.file_name().to_str().and_then(parse_segment_name) {
            found.push((number, entry.path()));
        }
    }
    found.sort();
    let gap = found.windows(2).find(|pair| pair[0].0 + 1 != pair[1].0);
    let invalid = |detail: String| Err(ImportError::Wal { path: dir.to_owned(), detail });
    match (found.is_empty(), gap) {
        (true, _) => invalid("no segments found".to_owned()),
        (_, Some(gap)) => invalid(format!("a segment is missing after {}", gap[0].1.display())),
        _ => Ok(found.into_iter().map(|(_, path)| path).collect()),
    }
}

/// Visits the records of all segments in order.
fn for_each_record(
    segments: &[PathBuf],
    mut visit: impl FnMut(&Path, Record) -> Result<(), ImportError>,
) -> Result<(), ImportError> {
    let mut reader = WalReader::default();
    for (number, path) in segments.iter().enumerate() {
        let io_error =
            |source: io::Error| ImportError::Io { detail: "read", path: path.clone(), source };
        let file = File::open(path).map_err(io_error)?;
        let length = file.metadata().map_err(io_error)?.len();
        let mut segment = SegmentReader::new(
            BufReader::with_capacity(BUFFER_BYTES, file),
            length,
            number + 1 == segments.len(),
        );
        let corrupt =
            |source: WalError| ImportError::Wal { path: path.clone(), detail: source.to_string() };
        while let Some(record) = reader.next(&mut segment).map_err(corrupt)? {
            visit(path, record)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_entry_truncates_the_log() {
        let mut terms = GoLogTerms::default();
        let append = |terms: &mut GoLogTerms, term, index| terms.append(Position::new(term, index));
        for (term, index) in [(1, 1), (1, 2), (2, 3), (2, 4), (2, 5)] {
            assert!(append(&mut terms, term, index));
        }
        assert!(append(&mut terms, 3, 4));
        assert_eq!(
            (terms.last, terms.term_at(3), terms.term_at(4), terms.term_at(5)),
            (4, Some(2), Some(3), None)
        );
        assert!(!append(&mut terms, 3, 6), "index 5 is missing");
        assert_eq!(terms.position(0), Some(Position::ZERO));
    }

    #[test]
    fn compacted_log_uses_first_entry_as_base() {
        let mut terms = GoLogTerms::default();
        assert!(terms.append(Position::new(5, 100)) && terms.append(Position::new(5, 101)));
        assert_eq!(
            (terms.base, terms.position(99), terms.last),
            (Position::new(5, 100), None, 101)
        );
    }
}

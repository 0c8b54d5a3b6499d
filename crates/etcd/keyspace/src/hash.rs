//! HashKV: the checksum with which etcd members verify that their histories match.
//!
//! It is the CRC-32C of `key`, followed by etcd's row for each change up to the requested revision, in order. A row is the
//! revision (8 bytes main, `_`, 8 bytes sub, and `t` for a tombstone) and the mvccpb.KeyValue. Two kinds of rows are excluded:
//!
//! - Changes below the compaction revision that are not their key's latest at the requested revision, unless no key exists at
//!   that revision.
//! - Tombstones exactly at the compaction revision, which members before 3.5.16 do not keep.
//!
//! Hashing reads the entire history, so it is incremental. A [`HashInProgress`] tracks the position and pins the rows it needs
//! against sweeps.
//!
//! ```text
//!   begin ──▶ does any key exist at that revision? ──▶ the rows, in order ──▶ checksum
//! ```
//!
//! As in etcd, each compaction also hashes the history up to its revision, relative to the *previous* compaction, since that data
//! is gone afterward. The most recent of these hashes are cached and returned for requests at exactly that revision (etcd:
//! hashStorage), so members can compare each compaction at no extra cost.
//!
//! etcd's older Hash RPC covers the entire database file, in which the changes that survive compaction are one bucket of several.
//! The caller supplies the bytes before and after that bucket ([`Keyspace::begin_full_hash`]).

mod row;

use crate::checksum::Checksum;
use crate::view::BorrowedKeyspaceView;
use crate::{HashKv, KeyChange, KeyRange, Keyspace, KeyspaceError, ReadValues, Revision, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;
pub use row::etcd_row;

/// Maximum number of cached compaction hashes (etcd: hashStorageMaxSize).
const KEPT: usize = 10;
/// Row bytes per additional unit of budget.
const ROW_BYTES: usize = 1024;

/// A checksum in progress.
#[derive(Debug)]
pub struct HashInProgress {
    /// The pin that blocks sweeps. `None` if the hash is computed in one step.
    pin: Option<u64>,
    /// The current revision when hashing started.
    revision: i64,
    /// The compaction revision at which the hashed range starts.
    compacted: i64,
    /// The last revision to include.
    upto: i64,
    of: HashSubject,
    stage: Stage,
    /// Only a tombstone exactly at `upto` remained.
    only_deletion: bool,
    checksum: Checksum,
}

/// The checksum of a compaction.
#[derive(Debug)]
pub(crate) struct CompactionHash {
    hash: HashKv,
    /// False if only a tombstone remained. A member that has not applied the compaction yet then computes a different hash for
    /// the same revision.
    comparable: bool,
}

/// The data that a checksum covers.
#[derive(Debug)]
enum HashSubject {
    /// The history, for a HashKV request.
    History,
    /// The history, for a compaction. In this case etcd counts a tombstone exactly at `upto` as retained.
    Compaction,
    /// The entire database. Holds the bytes that follow the history.
    Whole(Vec<u8>),
}

/// The stage of a checksum in progress.
#[derive(Debug)]
enum Stage {
    /// Searching from this key for any key that exists at `upto`.
    Exists(Bytes),
    /// Hashing rows from this revision. The flag records whether any key exists.
    Rows(Revision, bool),
    Known(HashKv),
}

impl<V: ValueStore> Keyspace<V> {
    /// Starts hashing the history up to a revision, or 0 for the current one. Must be paired with [`Keyspace::end_hash`].
    pub fn begin_hash(&mut self, asked: i64) -> Result<HashInProgress, KeyspaceError> {
        let mut hashing = match self.hashes.iter().find(|known| known.hash.hash_revision == asked) {
            Some(known) => self.known(known.hash),
            None => self.hashing(asked)?,
        };
        hashing.pin = Some(self.pin(hashing.compacted));
        Ok(hashing)
    }

    /// Starts hashing the entire current database: `prefix`, all rows that survive the last compaction, and `suffix`. Must be
    /// paired with [`Keyspace::end_hash`].
    pub fn begin_whole_hash(&mut self, before: &[u8], behind: Vec<u8>) -> HashInProgress {
        let mut checksum = Checksum::new();
        checksum.update(before);
        checksum.update(b"key");
        HashInProgress {
            pin: Some(self.pin(self.compacted)),
            revision: self.revision,
            compacted: self.compacted,
            upto: self.revision,
            of: HashSubject::Whole(behind),
            stage: Stage::Rows(Revision::default(), true),
            only_deletion: false,
            checksum,
        }
    }

    /// Releases a hash started by [`Keyspace::begin_hash`], whether or not it completed.
    pub fn end_hash(&mut self, hashing: HashInProgress) {
        if let Some(pin) = hashing.pin {
            self.pins.remove(&pin);
        }
    }

    /// Computes the hash in one step. Bypasses the cached compaction hashes, so the result depends only on the log.
    pub(crate) fn hash_kv(&self, asked: i64) -> Result<HashKv, KeyspaceError> {
        let mut hashing = self.hashing(asked)?;
        Ok(self
            .view()
            .hash_on(&mut hashing, &mut usize::MAX.clone())
            .expect("budget is unlimited"))
    }

    fn hashing(&self, asked: i64) -> Result<HashInProgress, KeyspaceError> {
        if asked > 0 && asked < self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        if asked > self.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let upto = if asked == 0 { self.revision } else { asked };
        Ok(HashInProgress {
            pin: None,
            revision: self.revision,
            compacted: self.compacted,
            upto,
            of: HashSubject::History,
            stage: Stage::Exists(Bytes::new()),
            only_deletion: false,
            checksum: Checksum::new(),
        })
    }

    fn known(&self, known: HashKv) -> HashInProgress {
        let known = HashKv { revision: self.revision, ..known };
        HashInProgress {
            pin: None,
            revision: self.revision,
            compacted: self.compacted,
            upto: known.hash_revision,
            of: HashSubject::Compaction,
            stage: Stage::Known(known),
            only_deletion: false,
            checksum: Checksum::new(),
        }
    }

    /// Begins the checksum of a compaction that follows the one at `previous`.
    pub(crate) fn begin_compaction_hash(&mut self, previous: i64, upto: i64) -> HashInProgress {
        HashInProgress {
            pin: Some(self.pin(previous)),
            revision: self.revision,
            compacted: previous,
            upto,
            of: HashSubject::Compaction,
            stage: Stage::Exists(Bytes::new()),
            only_deletion: false,
            checksum: Checksum::new(),
        }
    }

    /// Takes the pending compaction hash, to compute it on a read view. Sweeping is blocked until
    /// [`Keyspace::end_compaction_hash`].
    pub fn take_compaction_hash(&mut self) -> Option<HashInProgress> {
        self.compaction_hash.take()
    }

    /// Finishes a compaction hash and caches it, evicting the oldest if necessary.
    pub fn end_compaction_hash(&mut self, hashing: HashInProgress, hash: HashKv) {
        if self.hashes.len() == KEPT {
            self.hashes.pop_front();
        }
        self.hashes.push_back(CompactionHash { hash, comparable: !hashing.only_deletion });
        self.end_hash(hashing);
    }

    /// The compaction hashes that any member reproduces, whether or not it has applied that compaction yet.
    pub(crate) fn comparable_hashes(&self) -> Vec<HashKv> {
        self.hashes.iter().filter(|known| known.comparable).map(|known| known.hash).collect()
    }

    /// Blocks the sweep of every compaction after `compacted`. Returns the pin id.
    pub(crate) fn pin(&mut self, compacted: i64) -> u64 {
        let pin = self.next_pin;
        self.next_pin += 1;
        self.pins.insert(pin, compacted);
        pin
    }
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    pub(crate) fn hash_on(&self, hashing: &mut HashInProgress, budget: &mut usize) -> Option<HashKv> {
        if let Stage::Exists(from) = &hashing.stage {
            let from = from.clone();
            let (next, exists) = self.exists(hashing, &from, budget);
            hashing.checksum.update(b"key");
            hashing.stage = match next {
                None => Stage::Rows(Revision::default(), exists),
                Some(next) => {
                    hashing.checksum = Checksum::new();
                    hashing.stage = Stage::Exists(next);
                    return None;
                }
            };
        }
        if let Stage::Rows(from, exists) = hashing.stage {
            match self.rows(hashing, from, exists, budget) {
                Some(next) => hashing.stage = Stage::Rows(next, exists),
                None => {
                    if let HashSubject::Whole(behind) = &hashing.of {
                        hashing.checksum.update(behind);
                    }
                    hashing.stage = Stage::Known(HashKv {
                        revision: hashing.revision,
                        hash: hashing.checksum.value(),
                        compact_revision: hashing.compacted,
                        hash_revision: hashing.upto,
                    });
                }
            }
        }
        match hashing.stage {
            Stage::Known(known) => Some(known),
            Stage::Exists(_) | Stage::Rows(..) => None,
        }
    }

    /// Returns the key to resume from if the budget ran out, and whether etcd would retain any change at or before `upto`.
    fn exists(&self, hashing: &mut HashInProgress, from: &Bytes, budget: &mut usize) -> (Option<Bytes>, bool) {
        let upto = hashing.upto;
        for (key, history) in self.index.range(KeyRange::Span(from, None)) {
            if *budget == 0 {
                return (Some(key.clone()), false);
            }
            *budget -= 1;
            if history.hashed(upto).is_some() {
                hashing.only_deletion = false;
                return (None, true);
            }
            let ends_there = || history.newest_upto(upto).is_some_and(|mark| mark.is_deletion() && mark.at.main == upto);
            hashing.only_deletion |= matches!(hashing.of, HashSubject::Compaction) && ends_there();
        }
        (None, hashing.only_deletion)
    }

    /// Hashes rows until the budget is spent. Returns the revision to resume from.
    fn rows(&self, hashing: &mut HashInProgress, from: Revision, exists: bool, budget: &mut usize) -> Option<Revision> {
        let mut row = Vec::new();
        for (at, change) in self.values.scan(from).take_while(|(at, _)| at.main <= hashing.upto) {
            if *budget == 0 {
                return Some(at);
            }
            *budget -= 1;
            if at.main <= hashing.compacted && !self.is_hashed(hashing, at, &change, exists) {
                continue;
            }
            row.clear();
            etcd_row(at, &change, &mut row);
            hashing.checksum.update(&row);
            *budget = budget.saturating_sub(row.len() / ROW_BYTES);
        }
        None
    }

    /// Whether a change at or below the compaction revision is included in the hash.
    fn is_hashed(&self, hashing: &HashInProgress, at: Revision, change: &KeyChange, exists: bool) -> bool {
        let Some(history) = self.index.history(change.key()) else { return false };
        if matches!(hashing.of, HashSubject::Whole(_)) {
            return history.needs(at, hashing.compacted);
        }
        let deleted_there = at.main == hashing.compacted && matches!(change, KeyChange::Delete { .. });
        if exists {
            history.hashed(hashing.upto).is_some_and(|mark| mark.at == at)
        } else {
            history.needs(at, hashing.compacted) && !deleted_there
        }
    }
}

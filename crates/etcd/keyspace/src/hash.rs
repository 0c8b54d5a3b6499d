//! HashKV: the checksum with which etcd members verify that their histories match.
//!
//! It is the CRC-32C of `key`, followed by etcd's row for each change up to the requested revision,
//! in order. A row is the revision (8 bytes main, `_`, 8 bytes sub, and `t` for a tombstone) and
//! the mvccpb.KeyValue. Two kinds of rows are excluded:
//!
//! - Changes below the compaction revision that are not their key's latest at the requested
//!   revision, unless no key exists at that revision.
//! - Tombstones exactly at the compaction revision, which members before 3.5.16 do not keep.
//!
//! Hashing reads the entire history, so it is incremental. A [`HashInProgress`] tracks the position
//! and pins the rows it needs against sweeps.
//!
//! ```text
//!   begin ──▶ does any key exist at that revision? ──▶ the rows, in order ──▶ checksum
//! ```
//!
//! As in etcd, each compaction also hashes the history up to its revision, relative to the
//! *previous* compaction, since that data is gone afterward. The most recent of these hashes are
//! cached and returned for requests at exactly that revision (etcd: hashStorage), so members can
//! compare each compaction at no extra cost.
//!
//! etcd's older Hash RPC covers the entire database file, in which the changes that survive
//! compaction are one bucket of several. The caller supplies the bytes before and after that bucket
//! ([`Keyspace::begin_full_hash`]).

use crate::checksum::Checksum;
use crate::row::ChangeRef;
use crate::view::BorrowedKeyspaceView;
use crate::{
    HashKv, KeyRange, Keyspace, KeyspaceError, ReadError, ReadValues, Revision, ValueStore,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Maximum number of cached compaction hashes (etcd: hashStorageMaxSize).
const CACHED_HASHES_MAX: usize = 10;
/// Row bytes per additional unit of budget.
const BYTES_PER_BUDGET_UNIT: usize = 1024;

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
    subject: HashSubject,
    stage: Stage,
    /// Only a tombstone exactly at `upto` remained.
    only_tombstone: bool,
    checksum: Checksum,
}

/// The checksum of a compaction.
#[derive(Debug)]
pub(crate) struct CompactionHash {
    hash: HashKv,
    /// False if only a tombstone remained. A member that has not applied the compaction yet then
    /// computes a different hash for the same revision.
    comparable: bool,
}

/// The data that a checksum covers.
#[derive(Debug)]
enum HashSubject {
    /// The history, for a HashKV request.
    History,
    /// The history, for a compaction. In this case etcd counts a tombstone exactly at `upto` as
    /// retained.
    Compaction,
    /// The entire database. Holds the bytes that follow the history.
    Full(Vec<u8>),
}

/// The stage of a checksum in progress.
#[derive(Debug)]
enum Stage {
    /// Searching from this key for any key that exists at `upto`.
    FindLiveKey(Bytes),
    /// Hashing rows from this revision. The flag records whether any key exists.
    Rows(Revision, bool),
    Done(HashKv),
}

impl<V: ValueStore> Keyspace<V> {
    /// Starts hashing the history up to a revision, or 0 for the current one. Must be paired with
    /// [`Keyspace::end_hash`].
    pub fn begin_hash(&mut self, requested: i64) -> Result<HashInProgress, KeyspaceError> {
        let mut hash_state = match self
            .hashes
            .iter()
            .find(|cached_hash| cached_hash.hash.hash_revision == requested)
        {
            Some(cached_hash) => self.cached_hash(cached_hash.hash),
            None => self.hash_state(requested)?,
        };
        hash_state.pin = Some(self.pin(hash_state.compacted));
        Ok(hash_state)
    }

    /// Starts hashing the entire current database: `prefix`, all rows that survive the last
    /// compaction, and `suffix`. Must be paired with [`Keyspace::end_hash`].
    pub fn begin_full_hash(&mut self, prefix: &[u8], suffix: Vec<u8>) -> HashInProgress {
        let mut checksum = Checksum::new();
        checksum.update(prefix);
        checksum.update(b"key");
        HashInProgress {
            pin: Some(self.pin(self.compacted)),
            revision: self.revision,
            compacted: self.compacted,
            upto: self.revision,
            subject: HashSubject::Full(suffix),
            stage: Stage::Rows(Revision::default(), true),
            only_tombstone: false,
            checksum,
        }
    }

    /// Releases a hash started by [`Keyspace::begin_hash`], whether or not it completed.
    pub fn end_hash(&mut self, hash_state: HashInProgress) {
        if let Some(pin) = hash_state.pin {
            self.pins.remove(&pin);
        }
    }

    /// Computes the hash in one step. Bypasses the cached compaction hashes, so the result depends
    /// only on the log.
    pub(crate) fn hash_kv(&self, requested: i64) -> Result<HashKv, KeyspaceError> {
        let mut hash_state = self.hash_state(requested)?;
        Ok(self
            .view()
            .advance_hash(&mut hash_state, &mut usize::MAX.clone())?
            .expect("budget is unlimited"))
    }

    fn hash_state(&self, requested: i64) -> Result<HashInProgress, KeyspaceError> {
        if requested > 0 && requested < self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        if requested > self.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let upto = if requested == 0 { self.revision } else { requested };
        Ok(HashInProgress {
            pin: None,
            revision: self.revision,
            compacted: self.compacted,
            upto,
            subject: HashSubject::History,
            stage: Stage::FindLiveKey(Bytes::new()),
            only_tombstone: false,
            checksum: Checksum::new(),
        })
    }

    fn cached_hash(&self, cached_hash: HashKv) -> HashInProgress {
        let cached_hash = HashKv { revision: self.revision, ..cached_hash };
        HashInProgress {
            pin: None,
            revision: self.revision,
            compacted: self.compacted,
            upto: cached_hash.hash_revision,
            subject: HashSubject::Compaction,
            stage: Stage::Done(cached_hash),
            only_tombstone: false,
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
            subject: HashSubject::Compaction,
            stage: Stage::FindLiveKey(Bytes::new()),
            only_tombstone: false,
            checksum: Checksum::new(),
        }
    }

    /// Takes the pending compaction hash, to compute it on a read view. Sweeping is blocked until
    /// [`Keyspace::end_compaction_hash`].
    pub fn take_compaction_hash(&mut self) -> Option<HashInProgress> {
        self.compaction_hash.take()
    }

    /// Finishes a compaction hash and caches it, evicting the oldest if necessary.
    pub fn end_compaction_hash(&mut self, hash_state: HashInProgress, hash: HashKv) {
        if self.hashes.len() == CACHED_HASHES_MAX {
            self.hashes.pop_front();
        }
        self.hashes.push_back(CompactionHash { hash, comparable: !hash_state.only_tombstone });
        self.end_hash(hash_state);
    }

    /// The compaction hashes that any member reproduces, whether or not it has applied that
    /// compaction yet.
    pub(crate) fn comparable_hashes(&self) -> Vec<HashKv> {
        self.hashes
            .iter()
            .filter(|cached_hash| cached_hash.comparable)
            .map(|cached_hash| cached_hash.hash)
            .collect()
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
    pub(crate) fn advance_hash(
        &self,
        hash_state: &mut HashInProgress,
        budget: &mut usize,
    ) -> Result<Option<HashKv>, ReadError> {
        if let Stage::FindLiveKey(from) = &hash_state.stage {
            let from = from.clone();
            let (next, any_key_exists) = self.any_key_exists(hash_state, &from, budget);
            hash_state.checksum.update(b"key");
            hash_state.stage = match next {
                None => Stage::Rows(Revision::default(), any_key_exists),
                Some(next) => {
                    hash_state.checksum = Checksum::new();
                    hash_state.stage = Stage::FindLiveKey(next);
                    return Ok(None);
                }
            };
        }
        if let Stage::Rows(from, any_key_exists) = hash_state.stage {
            match self.hash_rows(hash_state, from, any_key_exists, budget)? {
                Some(next) => hash_state.stage = Stage::Rows(next, any_key_exists),
                None => {
                    if let HashSubject::Full(suffix) = &hash_state.subject {
                        hash_state.checksum.update(suffix);
                    }
                    hash_state.stage = Stage::Done(HashKv {
                        revision: hash_state.revision,
                        hash: hash_state.checksum.value(),
                        compact_revision: hash_state.compacted,
                        hash_revision: hash_state.upto,
                    });
                }
            }
        }
        match hash_state.stage {
            Stage::Done(hash) => Ok(Some(hash)),
            Stage::FindLiveKey(_) | Stage::Rows(..) => Ok(None),
        }
    }

    /// Returns the key to resume from if the budget ran out, and whether etcd would retain any
    /// change at or before `upto`.
    fn any_key_exists(
        &self,
        hash_state: &mut HashInProgress,
        from: &Bytes,
        budget: &mut usize,
    ) -> (Option<Bytes>, bool) {
        let upto = hash_state.upto;
        for (key, history) in self.index.range(KeyRange::Span(from, None)) {
            if *budget == 0 {
                return (Some(key.clone()), false);
            }
            *budget -= 1;
            if history.hashed_change(upto).is_some() {
                hash_state.only_tombstone = false;
                return (None, true);
            }
            let deleted_at_end = || {
                history
                    .newest_upto(upto)
                    .is_some_and(|key_rev| key_rev.is_deletion() && key_rev.at.main == upto)
            };
            hash_state.only_tombstone |=
                matches!(hash_state.subject, HashSubject::Compaction) && deleted_at_end();
        }
        (None, hash_state.only_tombstone)
    }

    /// Hashes rows until the budget is spent. Returns the revision to resume from.
    fn hash_rows(
        &self,
        hash_state: &mut HashInProgress,
        from: Revision,
        any_key_exists: bool,
        budget: &mut usize,
    ) -> Result<Option<Revision>, ReadError> {
        let mut next = None;
        self.values.visit_rows(from, &mut |row| {
            let at = row.change.at;
            if at.main > hash_state.upto {
                return false;
            }
            if *budget == 0 {
                next = Some(at);
                return false;
            }

            *budget -= 1;
            if at.main > hash_state.compacted
                || self.is_hashed(hash_state, row.change, any_key_exists)
            {
                let (key, value) = row.bucket_row();
                let hashed = &row.bytes()[..key.len() + value.len()];
                hash_state.checksum.update(hashed);
                *budget = budget.saturating_sub(hashed.len() / BYTES_PER_BUDGET_UNIT);
            }
            true
        })?;
        Ok(next)
    }

    /// Whether a change at or below the compaction revision is included in the hash.
    fn is_hashed(
        &self,
        hash_state: &HashInProgress,
        ChangeRef { at, is_deletion, key, .. }: ChangeRef<'_>,
        any_key_exists: bool,
    ) -> bool {
        let Some(history) = self.index.history(key) else { return false };
        if matches!(hash_state.subject, HashSubject::Full(_)) {
            return history.survives_compaction(at, hash_state.compacted);
        }
        let deleted_at_compaction = at.main == hash_state.compacted && is_deletion;
        if any_key_exists {
            history.hashed_change(hash_state.upto).is_some_and(|key_rev| key_rev.at == at)
        } else {
            history.survives_compaction(at, hash_state.compacted) && !deleted_at_compaction
        }
    }
}

//! Builds a keyspace from the rows of a data file. See [`crate::row`] for their format.
//!
//! A file may hold ten million keys, so the index is bulk-loaded: index rows (marks) are collected
//! in revision order, sorted by key, and packed into full nodes. No values are read.

use crate::gaps::Gaps;
use crate::history::{KeyHistory, KeyRevision};
use crate::restore::{COUNTER_MAX, SnapshotHead};
use crate::row::{PUT_OVERHEAD_BYTES, decode_lease, decode_mark};
use crate::sweep::Sweep;
use crate::value_length::ValueLength;
use crate::{Keyspace, Revision, ValueStore};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::RestoreError;
use core::fmt;

/// The error for rows that do not form a valid keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowError {
    /// The revision of the invalid row, or `None` if the row is not a key change.
    pub at: Option<Revision>,
    /// A description of the expected content.
    pub expected: String,
}

impl fmt::Display for RowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at {
            Some(at) => write!(f, "revision {at}: expected {}", self.expected),
            None => write!(f, "expected {}", self.expected),
        }
    }
}

impl core::error::Error for RowError {}

impl From<RestoreError> for RowError {
    fn from(error: RestoreError) -> RowError {
        RowError {
            at: None,
            expected: format!("{} (byte {} of the header)", error.expected, error.offset),
        }
    }
}

/// Builds a keyspace row by row.
#[derive(Debug)]
pub struct KeyspaceBuilder {
    head: SnapshotHead,
    leases: Vec<(i64, Bytes)>,
    /// All keys, concatenated.
    keys: Vec<u8>,
    entries: Vec<PendingIndexEntry>,
    gaps: Gaps,
}

#[derive(Debug)]
struct PendingIndexEntry {
    key: usize,
    length: u32,
    frame_bytes: u32,
    key_rev: KeyRevision,
    lease: i64,
}

impl KeyspaceBuilder {
    /// Creates a builder from an encoded [`SnapshotHead`].
    pub fn new(head: &Bytes) -> Result<KeyspaceBuilder, RowError> {
        let head = SnapshotHead::decode(head)?;
        Ok(KeyspaceBuilder {
            head,
            leases: Vec::new(),
            keys: Vec::new(),
            entries: Vec::new(),
            gaps: Gaps::default(),
        })
    }

    /// Adds a lease.
    pub fn lease(&mut self, id: i64, row: &[u8]) {
        self.leases.push((id, Bytes::copy_from_slice(row)));
    }

    /// Adds the index row of a change, with the size of its snapshot frame. Rows must be added in
    /// revision order.
    pub fn mark(&mut self, at: Revision, row: &[u8], frame_bytes: u32) -> Result<(), RowError> {
        let invalid = |expected: &str| RowError { at: Some(at), expected: expected.into() };
        let (mark, lease, key) =
            decode_mark(at, row).ok_or_else(|| invalid("a valid index row"))?;
        let in_range =
            (1..=self.head.revision).contains(&at.main) && (0..COUNTER_MAX).contains(&at.sub);
        if !in_range || self.entries.last().is_some_and(|last| last.key_rev.at >= at) {
            return Err(invalid("an increasing revision within range"));
        }
        if mark.version > COUNTER_MAX {
            return Err(invalid("a key version within range"));
        }
        if key.is_empty() {
            self.gaps.push(self.entries.last().map_or(0, |last| last.key_rev.at.main), at.main);
        }
        self.entries.push(PendingIndexEntry {
            key: self.keys.len(),
            length: u32::try_from(key.len()).map_err(|_| invalid("a shorter key"))?,
            frame_bytes,
            key_rev: mark,
            lease,
        });
        self.keys.extend_from_slice(key);
        Ok(())
    }

    /// Builds the keyspace on the value store that the index rows describe.
    pub fn finish<V: ValueStore>(self, values: V) -> Result<Keyspace<V>, RowError> {
        let KeyspaceBuilder { head, leases, keys, entries, gaps } = self;
        let compacted = head.compacted;
        let mut keyspace = Keyspace::with_values(values);
        head.install_into(&mut keyspace);
        keyspace.index.gaps = gaps;
        for (id, row) in leases {
            let ttl = decode_lease(&row).ok_or_else(|| RowError {
                at: None,
                expected: format!("a valid TTL record for lease {id}"),
            })?;
            keyspace.leases.restore(id, ttl);
        }
        let order = sorted_indexes(&keys, &entries);
        let mut current: Option<(&[u8], KeyHistory)> = None;
        for entry_index in order {
            let PendingIndexEntry { key, length, frame_bytes, key_rev: mark, lease } =
                entries[entry_index as usize];
            let key = &keys[key..key + length as usize];
            let value_bytes = (frame_bytes as usize).checked_sub(PUT_OVERHEAD_BYTES + key.len());
            match &mut current {
                Some((last, history)) if *last == key => {
                    if !history.can_follow(mark) {
                        return Err(RowError {
                            at: Some(mark.at),
                            expected: "a change consistent with the key's history".into(),
                        });
                    }
                    history.push(mark);
                    history.lease = lease;
                    history.value_length = ValueLength::new(value_bytes);
                }
                _ => {
                    if !KeyHistory::can_begin(mark, compacted) {
                        return Err(RowError {
                            at: Some(mark.at),
                            expected: "the key's history to start with its creation".into(),
                        });
                    }
                    let mut history = KeyHistory::new(mark);
                    history.lease = lease;
                    history.value_length = ValueLength::new(value_bytes);
                    if let Some((key, history)) = current.replace((key, history)) {
                        keyspace.index.add(key, history);
                    }
                }
            }
        }
        if let Some((key, history)) = current {
            keyspace.index.add(key, history);
        }
        drop((keys, entries));
        keyspace.attach_keys().map_err(|()| RowError {
            at: None,
            expected: "every attached lease to exist".into(),
        })?;
        // The restored leases are already on disk, so they are not dirty.
        keyspace.leases.take_dirty();
        Ok(keyspace)
    }
}

/// Returns the indexes of `entries`, sorted by key and then by revision.
///
/// Most keys share a prefix (`/registry/…`) and differ soon after it. The next eight bytes are
/// stored inline and compared first, for cache locality.
fn sorted_indexes(keys: &[u8], entries: &[PendingIndexEntry]) -> Vec<u32> {
    let key = |row: &PendingIndexEntry| &keys[row.key..row.key + row.length as usize];
    let first = entries.first().map(key).unwrap_or_default();
    let prefix_len = entries.iter().map(key).fold(first.len(), |prefix_len, key| {
        first[..prefix_len].iter().zip(key).take_while(|(a, b)| a == b).count()
    });
    let sort_prefix = |row: &PendingIndexEntry| {
        let rest = &key(row)[prefix_len..];
        let mut sort_prefix = [0; 8];
        let count = rest.len().min(8);
        sort_prefix[..count].copy_from_slice(&rest[..count]);
        u64::from_be_bytes(sort_prefix)
    };
    let mut order: Vec<(u64, u32)> =
        (0u32..).zip(entries).map(|(entry_index, row)| (sort_prefix(row), entry_index)).collect();
    order.sort_unstable_by(|a, b| {
        let by_key = || key(&entries[a.1 as usize]).cmp(key(&entries[b.1 as usize]));
        a.0.cmp(&b.0).then_with(by_key).then(a.1.cmp(&b.1))
    });
    order.into_iter().map(|(_, entry_index)| entry_index).collect()
}

impl<V: ValueStore> Keyspace<V> {
    /// Finishes loading the index: attaches keys to their leases and resumes any incomplete sweep.
    pub(crate) fn attach_keys(&mut self) -> Result<(), ()> {
        let Keyspace { index, leases, compacted, .. } = self;
        let mut unswept = false;
        for (key, history) in index.all() {
            unswept |= !history.is_swept(*compacted);
            if history.lease != 0 {
                if !leases.contains(history.lease) {
                    return Err(());
                }
                leases.attach(history.lease, key.clone());
            }
        }
        self.swept = self.compacted;
        if unswept {
            self.sweep = Some(Sweep::begin(self.compacted));
        }
        Ok(())
    }
}

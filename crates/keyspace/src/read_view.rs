//! A point-in-time view of the keys. Any thread can read it while the machine continues.
//!
//! A view shares index and values with the machine, which copies what it changes. So a view needs no lock and holds no sweep back. It keeps
//! memory and pages of the data file from being used again, and should not be held for long.

use crate::auth::AuthStore;
use crate::history::KeyHistory;
use crate::index::Index;
use crate::leases::Leases;
use crate::long_query::FETCHED_AT_ONCE;
use crate::view::{View, fetched};
use crate::{
    Answer, HashInProgress, HashKv, KeyRange, KeyValue, Keyspace, KeyspaceError, Op, Query, RangeAnswer, RangeRequest,
    ReadValues, Response, Revision, SharedValues,
};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// A quick read fetches at most so many values, looks at so many keys, and counts in so many leaves of the index.
const QUICK_VALUES: usize = FETCHED_AT_ONCE;
const QUICK_KEYS: usize = 512;
const QUICK_LEAVES: usize = 64;

/// A piece of a range grows by so many values at a time: their sizes are not known before.
const PIECE_STEP: usize = 32;
/// So many keys are measured together, in the order in which they were written: a file's pages are read once for all of them.
const MEASURED_AT_ONCE: usize = 1 << 17;

/// A point-in-time view of the keys. Check [`ReadView::is_whole`] after each read: if it is false, the answer must be discarded.
pub struct ReadView<V> {
    index: Index,
    values: V,
    auth: Arc<AuthStore>,
    applied: Position,
    revision: i64,
    compacted: i64,
    #[cfg(feature = "mutants")]
    fetches_all: bool,
}

/// The position in a range that is read in pieces. Any view that has its revision can go on with it.
#[derive(Clone, Debug)]
pub struct RangeCursor {
    keys: RemainingKeys,
    at: i64,
    /// How many keys.
    left: usize,
    keys_only: bool,
}

/// Where the unread keys of a range are found.
#[derive(Clone, Debug)]
enum RemainingKeys {
    /// In the index, in key order.
    Span { next: Bytes, end: Option<Bytes> },
    /// At the end of a list: the range has another order, or filters.
    Listed(Arc<Vec<Bytes>>),
}

impl RangeCursor {
    /// Whether all keys were read.
    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    /// The memory that its list of keys takes, if it has one.
    pub fn bytes(&self) -> usize {
        match &self.keys {
            RemainingKeys::Span { .. } => 0,
            RemainingKeys::Listed(keys) => size_of_val(&keys[..]),
        }
    }
}

impl<V: SharedValues> Keyspace<V> {
    /// The keys as they are now. Of a command that is half done it shows nothing.
    pub fn read_view(&self) -> ReadView<V::Frozen> {
        ReadView {
            index: self.index.clone(),
            values: self.values.freeze(),
            auth: self.auth.store.clone(),
            applied: self.applied,
            revision: self.revision,
            compacted: self.compacted,
            #[cfg(feature = "mutants")]
            fetches_all: self.fetches_all,
        }
    }
}

impl Query {
    /// Whether a view can answer it.
    pub fn is_about_keys(&self) -> bool {
        matches!(self.asked(), Query::Range(_) | Query::Txn(_))
    }
}

impl<V: ReadValues> ReadView<V> {
    /// The last entry that it shows.
    pub fn applied(&self) -> Position {
        self.applied
    }

    /// Its newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Whether everything could be read so far.
    pub fn is_whole(&self) -> bool {
        self.values.is_whole()
    }

    /// Answers a query about keys, as the machine would have.
    pub fn read(&self, query: &Query) -> Response {
        match self.judge(query)? {
            Query::Range(request) => self.view().range(request).map(Answer::Range),
            Query::Txn(request) => self.view().txn(request).map(Answer::Txn),
            _ => Err(KeyspaceError::Unsupported("a query of a view that is not about keys".into())),
        }
    }

    /// Whether a query is cheap enough for a connection's thread. The check is cheap, too.
    pub fn is_quick(&self, query: &Query) -> bool {
        match query.asked() {
            Query::Range(request) => self.is_quick_range(request),
            Query::Txn(request) => {
                let ops = || request.success.iter().chain(&request.failure);
                request.compare.len() + ops().count() <= QUICK_VALUES
                    && request.compare.iter().all(|compare| compare.range_end.is_empty())
                    && ops().all(|op| matches!(op, Op::Range(range) if range.range_end.is_empty()))
            }
            _ => true,
        }
    }

    /// The same for a range.
    pub fn is_quick_range(&self, request: &RangeRequest) -> bool {
        let range @ KeyRange::Span(..) = KeyRange::new(&request.key, &request.range_end) else { return true };
        let Ok(at) = self.view().revision_to_read(request.revision) else { return true };
        let Some(count) = self.index.count_within(range, at, QUICK_LEAVES) else { return false };
        let (count, enough) = (count as usize, request.keys_to_find());
        let finds_them = || {
            // Deleted keys are looked at, too, until they are compacted away.
            let mut keys = self.index.range(range);
            let found = keys.by_ref().take(QUICK_KEYS).filter(|(_, history)| history.get(at).is_some()).take(enough).count();
            found == enough || keys.next().is_none()
        };
        request.count_only || (count.min(enough) <= QUICK_VALUES && finds_them())
    }

    /// Begins a range ([`RangeRequest::can_be_read_in_pieces`]). The answer lacks the keys, which come in pieces.
    pub fn begin_range(&self, query: &Query) -> Result<(RangeAnswer, RangeCursor), KeyspaceError> {
        let request = match self.judge(query)? {
            Query::Range(request) if request.can_be_read_in_pieces() => request,
            _ => {
                return Err(KeyspaceError::Unsupported(
                    "pieces of a count, a transaction or a range that is sorted by value".into(),
                ));
            }
        };
        let at = self.view().revision_to_read(request.revision)?;
        let (keys, left, count, more) = if request.is_in_key_order() {
            let range = KeyRange::new(&request.key, &request.range_end);
            let count = self.index.count(range, at);
            let left = request.most().unwrap_or(usize::MAX).min(count as usize);
            let end = if let KeyRange::Span(_, end) = range { end.cloned() } else { None };
            (RemainingKeys::Span { next: request.key.clone(), end }, left, count, left < count as usize)
        } else {
            let view = self.view();
            let (found, count, more) = view.find_keys(request, at);
            (RemainingKeys::Listed(Arc::new(found.iter().map(|found| found.key.clone()).collect())), found.len(), count, more)
        };
        let answer = RangeAnswer { revision: self.revision, kvs: Vec::new(), more, count };
        Ok((answer, RangeCursor { keys, at, left, keys_only: request.keys_only }))
    }

    /// Whether this view can go on with a range.
    pub fn has(&self, cursor: &RangeCursor) -> bool {
        self.view().revision_to_read(cursor.at).is_ok()
    }

    /// The next keys of a range: about so many bytes of them.
    pub fn next_piece(&self, cursor: &mut RangeCursor, bytes: usize) -> Result<Vec<KeyValue>, KeyspaceError> {
        let (mut piece, mut size) = (Vec::new(), 0);
        while !cursor.is_done() && size < bytes {
            self.advance(cursor, PIECE_STEP, false, &mut |kv| {
                size += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
                piece.push(kv);
            })?;
        }
        Ok(piece)
    }

    /// Shows many of the next keys of a range to `measure`, in any order, and keeps none.
    pub fn measure(&self, cursor: &mut RangeCursor, measure: &mut dyn FnMut(KeyValue)) -> Result<(), KeyspaceError> {
        self.advance(cursor, MEASURED_AT_ONCE, true, measure)
    }

    /// Goes on with a checksum that the machine has begun, for about so many keys or rows. Returns it when it is complete.
    pub fn hash_step(&self, hashing: &mut HashInProgress, mut budget: usize) -> Option<HashKv> {
        self.view().hash_on(hashing, &mut budget)
    }

    fn advance(
        &self,
        cursor: &mut RangeCursor,
        keys: usize,
        any_order: bool,
        take: &mut dyn FnMut(KeyValue),
    ) -> Result<(), KeyspaceError> {
        let at = self.view().revision_to_read(cursor.at)?;
        let remaining = cursor.keys.clone();
        let histories: &mut dyn Iterator<Item = (&Bytes, &KeyHistory)> = match &remaining {
            RemainingKeys::Span { next, end } => {
                &mut self.index.range(KeyRange::Span(next, end.as_ref())).map(|(key, history)| (key, history))
            }
            RemainingKeys::Listed(keys) => {
                &mut keys[keys.len() - cursor.left..].iter().filter_map(|key| Some((key, self.index.history(key)?)))
            }
        };
        let found = histories.filter_map(|(key, history)| Some((key, history, history.get(at)?)));
        let (keys, mut wanted, mut last) = (keys.min(cursor.left), Vec::new(), None);
        let fetch = |wanted: &mut Vec<Revision>, take: &mut dyn FnMut(KeyValue)| {
            if any_order {
                wanted.sort_unstable();
            }
            for ats in wanted.chunks(FETCHED_AT_ONCE) {
                for (&at, change) in ats.iter().zip(self.values.get_all(ats)) {
                    let kv = fetched(at, change);
                    take(if cursor.keys_only { KeyValue { value: Bytes::new(), ..kv } } else { kv });
                }
            }
            wanted.clear();
        };
        for (key, history, mark) in found.take(keys) {
            last = Some(key);
            match history.lease_at(mark).filter(|_| cursor.keys_only) {
                Some(lease) => {
                    fetch(&mut wanted, take);
                    take(mark.without_value(key, lease));
                }
                None => wanted.push(mark.at),
            }
        }
        fetch(&mut wanted, take);
        if let Some(last) = last
            && let RemainingKeys::Span { next, .. } = &mut cursor.keys
        {
            *next = [&last[..], &[0]].concat().into();
        }
        cursor.left -= keys;
        Ok(())
    }

    /// What is asked, if its caller may know that. No query about keys depends on leases.
    fn judge<'q>(&self, query: &'q Query) -> Result<&'q Query, KeyspaceError> {
        let Query::By { user, revision, query } = query else { return Ok(query) };
        self.auth.judge_query(&Leases::default(), user, *revision, query)?;
        self.judge(query)
    }

    fn view(&self) -> View<'_, V> {
        View {
            index: &self.index,
            values: &self.values,
            revision: self.revision,
            compacted: self.compacted,
            #[cfg(feature = "mutants")]
            fetches_all: self.fetches_all,
        }
    }
}

//! A point-in-time view of the keys. Any thread can read it while the machine continues.
//!
//! A view shares index and values with the machine, which copies what it changes. So a view needs no lock and holds no sweep back. It keeps
//! memory and pages of the data file from being used again, and should not be held for long.

mod pieces;
mod value_order;

pub use pieces::RangeCursor;

use crate::auth::AuthStore;
use crate::index::Index;
use crate::leases::Leases;
use crate::long_query::FETCHED_AT_ONCE;
use crate::view::BorrowedKeyspaceView;
use crate::{
    Answer, AnswerOrError, FreezableValueStore, HashInProgress, HashKv, KeyRange, Keyspace, KeyspaceError, Op, Query,
    RangeRequest, ReadValues,
};
use alloc::sync::Arc;
use consensus::Position;

/// A quick read fetches at most so many values, looks at so many keys, and counts in so many leaves of the index.
const QUICK_VALUES: usize = FETCHED_AT_ONCE;
const QUICK_KEYS: usize = 512;
const QUICK_LEAVES: usize = 64;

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

impl<V: FreezableValueStore> Keyspace<V> {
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
    pub fn read(&self, query: &Query) -> AnswerOrError {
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

    /// Goes on with a checksum that the machine has begun, for about so many keys or rows. Returns it when it is complete.
    pub fn hash_step(&self, hashing: &mut HashInProgress, mut budget: usize) -> Option<HashKv> {
        self.view().hash_on(hashing, &mut budget)
    }

    /// What is asked, if its caller may know that. No query about keys depends on leases.
    fn judge<'q>(&self, query: &'q Query) -> Result<&'q Query, KeyspaceError> {
        let Query::By { user, revision, query } = query else { return Ok(query) };
        self.auth.judge_query(&Leases::default(), user, *revision, query)?;
        self.judge(query)
    }

    fn view(&self) -> BorrowedKeyspaceView<'_, V> {
        BorrowedKeyspaceView {
            index: &self.index,
            values: &self.values,
            revision: self.revision,
            compacted: self.compacted,
            #[cfg(feature = "mutants")]
            fetches_all: self.fetches_all,
        }
    }
}

//! A point-in-time view of the keys. Any thread can read it while the machine continues.
//!
//! A view shares index and values with the machine, which copies what it changes. So a view needs no lock and holds no sweep back. It keeps
//! memory and pages of the data file from being used again, and should not be held for long.

mod listed;
mod pieces;
mod quick;
mod value_order;

pub use pieces::RangeCursor;

use crate::auth::AuthStore;
use crate::index::Index;
use crate::leases::Leases;
use crate::view::BorrowedKeyspaceView;
use crate::{Answer, AnswerOrError, FreezableValueStore, HashInProgress, HashKv, Keyspace, KeyspaceError, Query, ReadValues};
use alloc::sync::Arc;
use consensus::Position;
use core::fmt;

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

    /// The view for the [`crate::DeferredAnswer`]s since the last sweep. A compaction may have come right after their commands, so this view
    /// also has what is compacted and not swept up yet.
    pub fn unswept_view(&self) -> ReadView<V::Frozen> {
        ReadView { compacted: self.swept, ..self.read_view() }
    }
}

impl<V> fmt::Debug for ReadView<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadView").field("revision", &self.revision).finish_non_exhaustive()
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
        self.read_from(&self.values, query)
    }

    fn read_from(&self, values: &impl ReadValues, query: &Query) -> AnswerOrError {
        match self.judge(query)? {
            Query::Range(request) => self.view_of(values).range(request).map(Answer::Range),
            Query::Txn(request) => self.view_of(values).txn(request).map(Answer::Txn),
            _ => Err(KeyspaceError::Unsupported("a query of a view that is not about keys".into())),
        }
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
        self.view_of(&self.values)
    }

    fn view_of<'a, W>(&'a self, values: &'a W) -> BorrowedKeyspaceView<'a, W> {
        BorrowedKeyspaceView {
            index: &self.index,
            values,
            revision: self.revision,
            compacted: self.compacted,
            #[cfg(feature = "mutants")]
            fetches_all: self.fetches_all,
        }
    }
}

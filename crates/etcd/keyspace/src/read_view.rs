//! A point-in-time view of the keys, readable on any thread while the state machine keeps applying
//! commands.
//!
//! A view shares the index and values copy-on-write, so it needs no lock and does not block sweeps.
//! It holds memory and disk space, so it should be short-lived.
//!
//! `quick` classifies reads by cost, `chunks` reads a large range incrementally, and `listed` and
//! `runs` sort and filter it.

mod chunks;
mod listed;
mod quick;
mod runs;
mod space;
mod value_order;

pub use chunks::RangeCursor;
pub use space::SpaceCursor;

use crate::auth::AuthStore;
use crate::index::Index;
use crate::leases::Leases;
use crate::view::BorrowedKeyspaceView;
use crate::{
    FreezableValueStore, HashInProgress, HashKv, Keyspace, KeyspaceError, KeyspaceResponse,
    KeyspaceResult, Query, ReadError, ReadValues,
};
use alloc::sync::Arc;
use consensus::Position;
use core::fmt;

/// A point-in-time view of the keys.
pub struct ReadView<V> {
    index: Index,
    values: V,
    auth: Arc<AuthStore>,
    applied: Position,
    revision: i64,
    compacted: i64,
}

impl<V: FreezableValueStore> Keyspace<V> {
    /// A view of the current revision. A partially applied command is not visible.
    pub fn read_view(&self) -> ReadView<V::Frozen> {
        ReadView {
            index: self.index.clone(),
            values: self.values.freeze(),
            auth: self.auth.store.clone(),
            applied: self.applied,
            revision: self.revision,
            compacted: self.compacted,
        }
    }

    /// The view for [`crate::DeferredResponse`]s created since the last sweep. A compaction may
    /// have followed their commands, so it includes compacted revisions that are not swept yet.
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
    /// Whether a read view can serve this query.
    pub fn is_kv_read(&self) -> bool {
        matches!(self.inner(), Query::Range(_) | Query::Txn(_))
    }
}

impl<V: ReadValues> ReadView<V> {
    /// The last entry visible in this view.
    pub fn applied(&self) -> Position {
        self.applied
    }

    /// The latest revision visible in this view.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Serves a range or read-only transaction, with the same result as the state machine.
    pub fn read(&self, query: &Query) -> KeyspaceResult {
        self.read_from(&self.values, query)
    }

    fn read_from(&self, values: &impl ReadValues, query: &Query) -> KeyspaceResult {
        match self.authorize(query)? {
            Query::Range(request) => {
                self.view_of(values).range(request).map(KeyspaceResponse::Range)
            }
            Query::Txn(request) => self.view_of(values).txn(request).map(KeyspaceResponse::Txn),
            _ => Err(KeyspaceError::Unsupported("a non-KV query on a read view".into())),
        }
    }

    /// Advances a hash by about `budget` keys or rows. Returns the hash once it is complete.
    pub fn hash_step(
        &self,
        hash_state: &mut HashInProgress,
        mut budget: usize,
    ) -> Result<Option<HashKv>, ReadError> {
        self.view().advance_hash(hash_state, &mut budget)
    }

    /// Checks the caller's permissions and returns the unwrapped query. KV queries never depend on
    /// leases.
    fn authorize<'q>(&self, query: &'q Query) -> Result<&'q Query, KeyspaceError> {
        let Query::AsUser { user, revision, query } = query else { return Ok(query) };
        self.auth.authorize_query(&Leases::default(), user, *revision, query)?;
        self.authorize(query)
    }

    pub(crate) fn view(&self) -> BorrowedKeyspaceView<'_, V> {
        self.view_of(&self.values)
    }

    fn view_of<'a, W>(&'a self, values: &'a W) -> BorrowedKeyspaceView<'a, W> {
        BorrowedKeyspaceView {
            index: &self.index,
            values,
            revision: self.revision,
            compacted: self.compacted,
        }
    }
}

//! Applies the writes of one command, all at one revision.

use crate::deferred::DeferredRead;
use crate::index::DeletedKey;
use crate::long_query::fetch_cost;
use crate::shared_values::SHARED_BYTES_MIN;
use crate::view::BorrowedKeyspaceView;
use crate::{
    DeleteRangeRequest, DeleteRangeResult, KeyChange, KeyRange, KeyValue, Keyspace, KeyspaceError,
    PutRequest, PutResult, ReadError, Revision, ValueStore,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

/// A write in progress. It creates the next revision only if it changes something.
pub(crate) struct WriteInProgress<'a, V> {
    pub(crate) keyspace: &'a mut Keyspace<V>,
    /// The revision of the next change.
    at: Revision,
}

/// The reason that a step of a command has no result.
pub(crate) enum Interrupted {
    /// The step's budget is spent.
    Paused,
    Failed(KeyspaceError),
}

impl From<ReadError> for Interrupted {
    fn from(error: ReadError) -> Interrupted {
        Interrupted::Failed(error.into())
    }
}

/// The progress of a deletion.
#[derive(Debug, Default)]
pub(crate) struct DeletionProgress {
    /// The key to resume from.
    next: Option<Bytes>,
    deleted: i64,
    prev_kvs: Vec<KeyValue>,
    /// Replaces `prev_kvs` for large deletes.
    deferred: Option<Box<DeferredRead>>,
}

impl<'a, V: ValueStore> WriteInProgress<'a, V> {
    pub(crate) fn begin(keyspace: &'a mut Keyspace<V>) -> WriteInProgress<'a, V> {
        let at = Revision::new(keyspace.revision + 1, 0);
        WriteInProgress::resume(keyspace, at)
    }

    /// Resumes a write whose next change is at `at`.
    pub(crate) fn resume(keyspace: &'a mut Keyspace<V>, at: Revision) -> WriteInProgress<'a, V> {
        WriteInProgress { keyspace, at }
    }

    /// The revision of the next change.
    pub(crate) fn at(&self) -> Revision {
        self.at
    }

    /// The current revision as seen by this write: the new one once it has made a change.
    pub(crate) fn revision(&self) -> i64 {
        if self.at.sub == 0 { self.at.main - 1 } else { self.at.main }
    }

    /// A view that includes this write's own changes.
    pub(crate) fn view(&self) -> BorrowedKeyspaceView<'_, V> {
        BorrowedKeyspaceView { revision: self.revision(), ..self.keyspace.view() }
    }

    /// Publishes the new revision, if anything changed. Returns the current revision.
    pub(crate) fn finish(self) -> i64 {
        self.keyspace.revision = self.revision();
        self.keyspace.revision
    }

    /// Puts a key. The request must already be validated ([`Keyspace::check_put`]). It has no effect
    /// if it pauses.
    pub(crate) fn put(
        &mut self,
        request: &PutRequest,
    ) -> Result<(PutResult, Option<DeferredRead>), Interrupted> {
        if request.ignore_value && self.keyspace.step_budget == 0 {
            return Err(Interrupted::Paused);
        }
        self.keyspace.counts.puts += 1;
        let (mut prev_kvs, deferred) = if request.prev_kv {
            self.read_previous(&request.key, &Bytes::new())?
        } else {
            Default::default()
        };
        let result = PutResult { revision: self.at.main, prev_kv: prev_kvs.pop() };

        // The transaction may have removed the key after validation, with an open-ended delete that
        // etcd's check misses. etcd crashes in that case. Quorate uses the request's value and
        // lease.
        let mut value = request.value.clone();
        let mut lease = request.lease;
        let mut repeated = None;
        if (request.ignore_value || request.ignore_lease)
            && let Some(history) = self.keyspace.index.history(&request.key)
            && history.is_alive()
        {
            if request.ignore_lease {
                lease = history.lease;
            }
            if request.ignore_value {
                let previous = self.view().fetch(history.latest())?;
                repeated = Some(history.latest().at);
                self.charge(fetch_cost(&previous));
                value = previous.value;
            }
        }

        // Copy a small value, so that it does not keep the whole buffer of its log entry alive.
        if value.len() < SHARED_BYTES_MIN {
            value = Bytes::copy_from_slice(&value);
        }
        self.put_value(&request.key, value, lease, repeated);
        Ok((result, deferred))
    }

    /// Runs one step of a delete.
    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
        progress: &mut DeletionProgress,
    ) -> Result<(DeleteRangeResult, Option<DeferredRead>), Interrupted> {
        if progress.next.is_none() && request.prev_kv {
            let (prev_kvs, deferred) = self.read_previous(&request.key, &request.range_end)?;
            progress.prev_kvs = prev_kvs;
            progress.deferred = deferred.map(Box::new);
        }

        let from = progress.next.as_ref().unwrap_or(&request.key);
        let (deleted, next) = self.delete(KeyRange::new(from, &request.range_end));
        progress.deleted += deleted;
        progress.next = next;
        if progress.next.is_some() {
            return Err(Interrupted::Paused);
        }

        self.keyspace.counts.deletes += 1;
        let DeletionProgress { deleted, prev_kvs, deferred, .. } = core::mem::take(progress);
        let result = DeleteRangeResult { revision: self.revision(), deleted, prev_kvs };
        Ok((result, deferred.map(|read| *read)))
    }

    /// Deletes a revoked lease's keys in order, so that all members assign the same sub-revisions.
    /// Returns false if unfinished.
    pub(crate) fn delete_lease_keys(&mut self, lease: i64) -> bool {
        while self.keyspace.step_budget > 0 {
            let Some(key) = self.keyspace.leases.take_key(lease) else { return true };
            self.delete(KeyRange::One(&key));
        }
        false
    }

    /// Spends a part of the step budget.
    pub(crate) fn charge(&mut self, cost: usize) {
        self.keyspace.step_budget = self.keyspace.step_budget.saturating_sub(cost);
    }

    /// Deletes the keys in `range` in order, within the step budget, and detaches them from their
    /// leases. Returns the number deleted and, if unfinished, the key to resume from.
    fn delete(&mut self, range: KeyRange<'_>) -> (i64, Option<Bytes>) {
        let Keyspace { index, values, leases, step_budget, .. } = &mut *self.keyspace;
        let (count, next) =
            index.delete(range, self.at, step_budget, |DeletedKey { key, at, lease }| {
                values.put(at, KeyChange::Delete { key: key.clone() });
                if lease != 0 {
                    leases.detach(lease, key);
                }
            });
        self.at.sub += count;
        (count, next)
    }

    /// `repeated` is the revision from which the value was read, if it was.
    pub(crate) fn put_value(
        &mut self,
        key: &Bytes,
        value: Bytes,
        lease: i64,
        repeated: Option<Revision>,
    ) {
        let Keyspace { index, values, leases, .. } = &mut *self.keyspace;
        let put = index.put(key, self.at, lease, value.len());
        if put.old_lease != lease {
            if put.old_lease != 0 {
                leases.detach(put.old_lease, &put.key);
            }
            if lease != 0 {
                leases.attach(lease, put.key.clone());
            }
        }

        let kv = KeyValue {
            key: put.key,
            create_revision: put.key_rev.created,
            mod_revision: self.at.main,
            version: put.key_rev.version,
            value,
            lease,
        };
        match repeated {
            Some(previous) => values.put_repeated(self.at, kv, previous),
            None => values.put(self.at, KeyChange::Put(kv)),
        }
        self.at.sub += 1;
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Validates a standalone put. As in etcd, a transaction runs the two checks in the opposite
    /// order.
    pub(crate) fn check_put(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        self.check_lease(request)?;
        self.check_ignore_flags(request)
    }

    pub(crate) fn check_lease(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        if request.lease != 0 && !self.leases.contains(request.lease) {
            return Err(KeyspaceError::LeaseNotFound);
        }
        Ok(())
    }

    /// `ignore_value` and `ignore_lease` require an existing key.
    pub(crate) fn check_ignore_flags(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        if (request.ignore_value || request.ignore_lease)
            && !self.index.history(&request.key).is_some_and(|h| h.is_alive())
        {
            return Err(KeyspaceError::KeyNotFound);
        }
        Ok(())
    }
}

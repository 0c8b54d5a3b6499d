//! Applies the writes of one command, all at one revision.

use crate::deferred::DeferredRead;
use crate::index::DeletedKey;
use crate::long_query::{FETCH_BATCH_SIZE, fetch_cost};
use crate::shared_values::SHARED_BYTES_MIN;
use crate::view::{BorrowedKeyspaceView, expect_put};
use crate::{
    DeleteRangeRequest, DeleteRangeResult, KeyChange, KeyRange, KeyValue, Keyspace, KeyspaceError,
    PutRequest, PutResult, Revision, ValueStore,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// A write in progress. It creates the next revision only if it changes something.
pub(crate) struct WriteInProgress<'a, V> {
    pub(crate) keyspace: &'a mut Keyspace<V>,
    /// The revision of the next change.
    at: Revision,
}

/// The progress of a deletion.
#[derive(Debug, Default)]
pub(crate) struct DeletionProgress {
    /// The key to resume from.
    next: Option<Bytes>,
    deleted: i64,
    prev_kvs: Vec<KeyValue>,
    /// Replaces `prev_kvs` for large deletes.
    deferred: Option<DeferredRead>,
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

    /// Puts a key. The request must already be validated ([`Keyspace::check_put`]).
    pub(crate) fn put(&mut self, request: &PutRequest) -> PutResult {
        self.keyspace.counts.puts += 1;
        let mut result = PutResult { revision: self.at.main, prev_kv: None };

        let mut value = &request.value;
        let mut lease = request.lease;
        let previous;
        if request.prev_kv || request.ignore_value || request.ignore_lease {
            previous = self.get(&request.key);
            // The transaction may have removed the key after validation, with an open-ended delete
            // that etcd's check misses. etcd crashes in that case. Quorate uses the request's value
            // and lease.
            if let Some(previous) = &previous {
                if request.ignore_value {
                    value = &previous.value;
                }
                if request.ignore_lease {
                    lease = previous.lease;
                }
            }
            if request.prev_kv {
                result.prev_kv.clone_from(&previous);
            }
        }

        // Copy a small value, so that it does not keep the whole buffer of its log entry alive.
        let value = if value.len() < SHARED_BYTES_MIN {
            Bytes::copy_from_slice(value)
        } else {
            value.clone()
        };
        self.put_value(&request.key, value, lease);
        result
    }

    /// Runs one step of a delete. Returns `None` if unfinished.
    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
        progress: &mut DeletionProgress,
    ) -> Option<(DeleteRangeResult, Option<DeferredRead>)> {
        if progress.next.is_none() {
            progress.deferred = self.defer_prev_kvs(request);
        }
        let needs_prev_kvs = request.prev_kv && progress.deferred.is_none();
        loop {
            let from = progress.next.as_ref().unwrap_or(&request.key);
            let range = KeyRange::new(from, &request.range_end);
            let limit = if needs_prev_kvs { FETCH_BATCH_SIZE } else { usize::MAX };
            let mut revisions = Vec::new();
            let collect = |at| {
                if needs_prev_kvs {
                    revisions.push(at);
                }
            };
            let (deleted, next) = self.delete(range, limit, collect);
            let Keyspace { values, step_budget, .. } = &mut *self.keyspace;
            for (&at, change) in revisions.iter().zip(values.get_all(&revisions)) {
                let kv = expect_put(at, change);
                *step_budget = step_budget.saturating_sub(fetch_cost(&kv));
                progress.prev_kvs.push(kv);
            }
            progress.deleted += deleted;
            progress.next = next;
            if progress.next.is_none() {
                self.keyspace.counts.deletes += 1;
                let DeletionProgress { deleted, prev_kvs, deferred, .. } =
                    core::mem::take(progress);
                return Some((
                    DeleteRangeResult { revision: self.revision(), deleted, prev_kvs },
                    deferred,
                ));
            }
            if self.keyspace.step_budget == 0 {
                return None;
            }
        }
    }

    /// Deletes a revoked lease's keys in order, so that all members assign the same sub-revisions.
    /// Returns false if unfinished.
    pub(crate) fn delete_lease_keys(&mut self, lease: i64) -> bool {
        while self.keyspace.step_budget > 0 {
            let Some(key) = self.keyspace.leases.take_key(lease) else { return true };
            self.delete(KeyRange::One(&key), 1, |_| {});
        }
        false
    }

    /// Deletes up to `limit` keys in `range` in order, within the step budget, and detaches them
    /// from their leases. Calls `on_deleted` with the revision of each key's last put. Returns the
    /// number deleted and, if unfinished, the key to resume from.
    fn delete(
        &mut self,
        range: KeyRange<'_>,
        limit: usize,
        mut on_deleted: impl FnMut(Revision),
    ) -> (i64, Option<Bytes>) {
        let Keyspace { index, values, leases, step_budget, .. } = &mut *self.keyspace;
        let budget = limit.min(*step_budget);
        let mut remaining = budget;
        let (count, next) = index.delete(
            range,
            self.at,
            &mut remaining,
            |DeletedKey { key, at, last_put, lease }| {
                values.put(at, KeyChange::Delete { key: key.clone() });
                if lease != 0 {
                    leases.detach(lease, key);
                }
                on_deleted(last_put);
            },
        );
        *step_budget -= budget - remaining;
        self.at.sub += count;
        (count, next)
    }

    pub(crate) fn put_value(&mut self, key: &Bytes, value: Bytes, lease: i64) {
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
        values.put(self.at, KeyChange::Put(kv));
        self.at.sub += 1;
    }

    fn get(&self, key: &Bytes) -> Option<KeyValue> {
        self.view().current_kvs(KeyRange::One(key)).next()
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

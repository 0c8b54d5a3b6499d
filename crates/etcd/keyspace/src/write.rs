//! Applies the writes of one command, all at one revision.

use crate::deferred::DeferredRead;
use crate::index::DeletedKey;
use crate::long_query::{FETCHED_AT_ONCE, fetching_costs};
use crate::shared_values::SHARED_BYTES_MIN;
use crate::view::{BorrowedKeyspaceView, fetched};
use crate::{
    DeleteRangeAnswer, DeleteRangeRequest, KeyChange, KeyRange, KeyValue, Keyspace, KeyspaceError, PutAnswer, PutRequest,
    Revision, ValueStore,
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
    pub(crate) fn put(&mut self, request: &PutRequest) -> PutAnswer {
        self.keyspace.tally.puts += 1;
        let mut answer = PutAnswer { revision: self.at.main, prev_kv: None };
        let (mut value, mut lease) = (&request.value, request.lease);
        let before;
        if request.prev_kv || request.ignore_value || request.ignore_lease {
            before = self.get(&request.key);
            // The transaction may have removed the key after validation, with an open-ended delete that etcd's check misses. etcd
            // crashes in that case. Quorate uses the request's value and lease.
            if let Some(before) = &before {
                if request.ignore_value {
                    value = &before.value;
                }
                if request.ignore_lease {
                    lease = before.lease;
                }
            }
            if request.prev_kv {
                answer.prev_kv.clone_from(&before);
            }
        }
        let value = if value.len() < SHARED_BYTES_MIN { Bytes::copy_from_slice(value) } else { value.clone() };
        self.put_value(&request.key, value, lease);
        answer
    }

    /// Runs one step of a delete. Returns `None` if unfinished.
    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
        so_far: &mut DeletionProgress,
    ) -> Option<(DeleteRangeAnswer, Option<DeferredRead>)> {
        if so_far.next.is_none() {
            so_far.deferred = self.defer_previous(request);
        }
        let fetches = request.prev_kv && so_far.deferred.is_none();
        loop {
            let from = so_far.next.as_ref().unwrap_or(&request.key);
            let range = KeyRange::new(from, &request.range_end);
            let most = if fetches { FETCHED_AT_ONCE } else { usize::MAX };
            let mut written = Vec::new();
            let keep = |at| {
                if fetches {
                    written.push(at);
                }
            };
            let (deleted, next) = self.delete(range, most, keep);
            let Keyspace { values, room, .. } = &mut *self.keyspace;
            for (&at, change) in written.iter().zip(values.get_all(&written)) {
                let kv = fetched(at, change);
                *room = room.saturating_sub(fetching_costs(&kv));
                so_far.prev_kvs.push(kv);
            }
            so_far.deleted += deleted;
            so_far.next = next;
            if so_far.next.is_none() {
                self.keyspace.tally.deletes += 1;
                let DeletionProgress { deleted, prev_kvs, deferred, .. } = core::mem::take(so_far);
                return Some((DeleteRangeAnswer { revision: self.revision(), deleted, prev_kvs }, deferred));
            }
            if self.keyspace.room == 0 {
                return None;
            }
        }
    }

    /// Deletes a revoked lease's keys in order, so that all members assign the same sub-revisions. Returns false if unfinished.
    pub(crate) fn delete_keys_of(&mut self, lease: i64) -> bool {
        while self.keyspace.room > 0 {
            let Some(key) = self.keyspace.leases.take_key(lease) else { return true };
            self.delete(KeyRange::One(&key), 1, |_| {});
        }
        false
    }

    /// Deletes up to `limit` keys in `range` in order, within the step budget, and detaches them from their leases. Calls
    /// `on_deleted` with the revision of each key's last put. Returns the number deleted and, if unfinished, the key to resume
    /// from.
    fn delete(&mut self, range: KeyRange<'_>, most: usize, mut deleted: impl FnMut(Revision)) -> (i64, Option<Bytes>) {
        let Keyspace { index, values, leases, room, .. } = &mut *self.keyspace;
        let budget = most.min(*room);
        let mut left = budget;
        let (count, next) = index.delete(range, self.at, &mut left, |DeletedKey { key, at, written, lease }| {
            values.put(at, KeyChange::Delete { key: key.clone() });
            if lease != 0 {
                leases.detach(lease, key);
            }
            deleted(written);
        });
        *room -= budget - left;
        self.at.sub += count;
        (count, next)
    }

    fn put_value(&mut self, key: &Bytes, value: Bytes, lease: i64) {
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
            create_revision: put.mark.created,
            mod_revision: self.at.main,
            version: put.mark.version,
            value,
            lease,
        };
        values.put(self.at, KeyChange::Put(kv));
        self.at.sub += 1;
    }

    fn get(&self, key: &Bytes) -> Option<KeyValue> {
        self.view().now(KeyRange::One(key)).next()
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Validates a standalone put. As in etcd, a transaction runs the two checks in the opposite order.
    pub(crate) fn check_put(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        self.check_lease(request)?;
        self.check_ignored(request)
    }

    pub(crate) fn check_lease(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        if request.lease != 0 && !self.leases.contains(request.lease) {
            return Err(KeyspaceError::LeaseNotFound);
        }
        Ok(())
    }

    /// `ignore_value` and `ignore_lease` require an existing key.
    pub(crate) fn check_ignored(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        if (request.ignore_value || request.ignore_lease) && !self.index.history(&request.key).is_some_and(|h| h.is_alive()) {
            return Err(KeyspaceError::KeyNotFound);
        }
        Ok(())
    }
}

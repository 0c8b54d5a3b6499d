//! Writes to the destination, and deletes only the keys that the mirror wrote last.
//!
//! Each transaction compares the revisions of its keys. So a deletion cannot remove a foreign
//! write, and a transaction with an unknown outcome can be repeated: a delayed first attempt fails
//! instead of overwriting a newer value. Comparisons need the read permission. Without it, the
//! mirror relies on its state, and an unknown outcome stops it.

use super::cluster::{Cluster, Scan, Watch};
use super::state::State;
use crate::error::{Error, Result};
use crate::output::{Response, go};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::compare::{CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    response_op,
};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

/// The default of `--max-request-bytes`.
const TXN_BYTES_MAX: usize = 1536 * 1024;
/// Maximum encoded size of a change, without its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 64;
/// Maximum number of failed comparisons before puts overwrite a busy key unconditionally.
const CONFLICTS_MAX: u32 = 3;
const PERMISSION_DENIED: &str = "etcdserver: permission denied";
const TOO_MANY_OPERATIONS: &str = "etcdserver: too many operations in txn request";

/// The new value of each key, or `None` for a deletion.
pub(super) type Changes = BTreeMap<Bytes, Option<Bytes>>;
type Change = (Bytes, Option<Bytes>);

pub(super) struct Destination {
    pub(super) state: State,
    /// Number of changes written.
    pub(super) written: Rc<Cell<usize>>,
    cluster: Cluster,
    /// The revisions of the keys that other clients wrote, as far as they are known.
    other_keys: BTreeMap<Bytes, i64>,
    /// The revision in the latest response.
    revision: i64,
    is_readable: bool,
    txn_ops_max: usize,
    txn_bytes_max: usize,
}

/// A number of keys with an example, for a message.
#[derive(Default)]
pub(super) struct KeyCount {
    pub(super) count: usize,
    first: Bytes,
}

impl Destination {
    pub(super) fn new(cluster: Cluster, state: State, txn_ops_max: usize) -> Destination {
        Destination {
            state,
            written: Rc::default(),
            cluster,
            other_keys: BTreeMap::new(),
            revision: 0,
            is_readable: true,
            txn_ops_max: if txn_ops_max == 0 { usize::MAX } else { txn_ops_max },
            txn_bytes_max: TXN_BYTES_MAX,
        }
    }

    pub(super) fn reconnect(&mut self) {
        self.cluster.reconnect();
    }

    /// Returns `None` without the read permission.
    pub(super) async fn watch_connection(&self) -> Result<Option<Watch>> {
        if !self.is_readable {
            return Ok(None);
        }
        self.cluster.watch_connection().await.map(Some).map_err(at_destination)
    }

    /// Corrects the state, so that the next copy writes every key that differs.
    pub(super) async fn inspect(&mut self) -> Result {
        match self.compare_with_state().await {
            Err(error) if error.message == PERMISSION_DENIED => {
                eprintln!(
                    "Warning: the destination's user cannot read the prefix, so the mirror cannot \
                     verify its keys, or notice that another client has overwritten one"
                );
                self.is_readable = false;
                self.state.doubt_all();
                Ok(())
            }
            Err(error) => Err(at_destination(error)),
            Ok(changed) => {
                if changed.count > 0 {
                    eprintln!("Warning: mirrored keys have changed at the destination: {changed}");
                }
                Ok(())
            }
        }
    }

    /// Returns the mirrored keys that no longer have the mirror's values.
    pub(super) async fn verify(&mut self) -> Result<KeyCount> {
        if !self.is_readable {
            return Ok(KeyCount::default());
        }
        self.compare_with_state().await.map_err(at_destination)
    }

    async fn compare_with_state(&mut self) -> Result<KeyCount> {
        let mut changed = KeyCount::default();
        let mut scan = Scan::at(0);
        self.other_keys.clear();
        while let Some(page) = self.cluster.next_page(&mut scan).await? {
            self.revision = page.revision;
            for key in self.state.missing_from(&page) {
                if self.state.revision(&key).is_some() {
                    changed.add(self.cluster.with_prefix(&key));
                }
                self.state.forget(&key);
            }
            for kv in &page.pairs {
                let was_written = self.state.revision(&kv.key).is_some();
                if self.state.observe(kv) {
                    continue;
                }
                self.other_keys.insert(Bytes::copy_from_slice(&kv.key), kv.mod_revision);
                if was_written {
                    changed.add(self.cluster.with_prefix(&kv.key));
                }
            }
            self.state.save()?;
        }
        Ok(changed)
    }

    pub(super) fn warn_about_other_keys(&self) {
        if let Some(first) = self.other_keys.keys().next() {
            let keys =
                KeyCount { count: self.other_keys.len(), first: self.cluster.with_prefix(first) };
            eprintln!(
                "Warning: keeping destination keys that the mirror has no record of writing: {keys}"
            );
        }
    }

    /// Whether one transaction can hold both.
    pub(super) fn fits(&self, batch: &Changes, more: &Changes) -> bool {
        let sizes = batch.iter().chain(more).map(|(key, value)| self.size(key, value));
        batch.len() + more.len() <= self.txn_ops_max && sizes.sum::<usize>() <= self.txn_bytes_max
    }

    /// Applies the changes in as few transactions as the limits allow.
    pub(super) async fn apply(&mut self, changes: Changes) -> Result {
        let changes = Vec::from_iter(changes);
        let mut rest = &changes[..];
        while !rest.is_empty() {
            let (mut count, mut bytes) = (0, 0);
            for (key, value) in rest.iter().take(self.txn_ops_max) {
                let size = self.size(key, value);
                if count > 0 && bytes + size > self.txn_bytes_max {
                    break;
                }
                (count, bytes) = (count + 1, bytes + size);
            }

            // The destination does not publish its limits, so a rejection lowers ours.
            match self.write(&rest[..count]).await {
                Ok(()) => rest = &rest[count..],
                Err(error) if count > 1 && error.message == TOO_MANY_OPERATIONS => {
                    self.txn_ops_max = count / 2;
                    eprintln!("Warning: {error}; lowering --max-txn-ops to {}", self.txn_ops_max);
                }
                Err(error) if count > 1 && is_too_large(&error) => self.txn_bytes_max = bytes / 2,
                Err(error) => {
                    let keys = KeyCount { count, first: self.cluster.with_prefix(&rest[0].0) };
                    return Err(error.reword(|message| {
                        format!("cannot write to the destination: {message} (keys: {keys})")
                    }));
                }
            }
        }
        Ok(())
    }

    /// A key appears in the comparison and in both branches.
    fn size(&self, key: &Bytes, value: &Option<Bytes>) -> usize {
        let key_bytes = self.cluster.prefix.len() + key.len();
        3 * key_bytes + value.as_ref().map_or(0, Bytes::len) + CHANGE_OVERHEAD_BYTES
    }

    /// Applies the changes in one transaction.
    async fn write(&mut self, changes: &[Change]) -> Result {
        let mut changes = Vec::from_iter(changes);
        let mut conflicts = 0;
        loop {
            changes.retain(|(key, value)| value.is_some() || self.may_delete(key));
            if changes.is_empty() {
                return self.state.save();
            }
            for (key, value) in &changes {
                value.iter().for_each(|value| self.state.intend(key, value, self.revision));
            }
            self.state.sync()?;

            let compares_puts = conflicts < CONFLICTS_MAX;
            let request = self.request(&changes, compares_puts);
            let is_repeatable = request.compare.len() == changes.len();
            let response = match self.cluster.txn(&request, is_repeatable).await {
                // The comparison must not prevent a put of the maximum size.
                Err(error) if changes.len() == 1 && compares_puts && is_too_large(&error) => {
                    conflicts = CONFLICTS_MAX;
                    continue;
                }
                response => response?,
            };
            self.revision = response.header().revision;
            if response.succeeded {
                break;
            }
            self.record_conflicts(&request, response);
            conflicts += 1;
        }

        for (key, value) in &changes {
            self.other_keys.remove(key);
            match value {
                Some(value) => self.state.confirm(key, value, self.revision),
                None => self.state.forget(key),
            }
        }
        self.written.update(|count| count + changes.len());
        self.state.save()
    }

    fn may_delete(&self, key: &Bytes) -> bool {
        let is_claimed = self.state.has(key);
        if !is_claimed && self.other_keys.contains_key(key) {
            let key = go::quote(&self.cluster.with_prefix(key));
            eprintln!("Warning: not deleting {key}, which another client wrote at the destination");
        }
        is_claimed
    }

    /// If a comparison fails, the transaction reads the compared keys.
    fn request(&self, changes: &[&Change], compares_puts: bool) -> TxnRequest {
        let operation = |request| RequestOp { request: Some(request) };
        let mut txn = TxnRequest::default();
        for (name, value) in changes {
            let key = self.cluster.with_prefix(name);
            if self.is_readable && (compares_puts || value.is_none()) {
                let revision = self.state.revision(name).or(self.other_keys.get(name).copied());
                txn.compare.push(Compare {
                    key: key.clone(),
                    target: CompareTarget::Mod.into(),
                    target_union: Some(TargetUnion::ModRevision(revision.unwrap_or(0))),
                    ..Default::default()
                });
                let read = RangeRequest { key: key.clone(), ..Default::default() };
                txn.failure.push(operation(Request::RequestRange(read)));
            }
            txn.success.push(operation(match value.clone() {
                Some(value) => Request::RequestPut(PutRequest { key, value, ..Default::default() }),
                None => {
                    Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
                }
            }));
        }
        txn
    }

    fn record_conflicts(&mut self, request: &TxnRequest, response: TxnResponse) {
        for (compare, result) in request.compare.iter().zip(response.responses) {
            let Some(response_op::Response::ResponseRange(mut range)) = result.response else {
                continue;
            };
            let key = self.cluster.without_prefix(&compare.key);
            self.other_keys.remove(&key);
            match range.kvs.first_mut() {
                None => self.state.forget(&key),
                Some(kv) => {
                    kv.key = key.clone();
                    if !self.state.observe(kv) {
                        self.other_keys.insert(key, kv.mod_revision);
                    }
                }
            }
        }
    }
}

fn at_destination(error: Error) -> Error {
    error.reword(|message| format!("cannot read the destination: {message}"))
}

/// Recognizes the size limits of etcd, and of gRPC at either end.
fn is_too_large(error: &Error) -> bool {
    error.message == "etcdserver: request is too large" || error.message.contains("larger than max")
}

impl KeyCount {
    fn add(&mut self, key: Bytes) {
        if self.count == 0 {
            self.first = key;
        }
        self.count += 1;
    }
}

impl fmt::Display for KeyCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", go::quote(&self.first))?;
        if self.count > 1 { write!(f, " and {} more", self.count - 1) } else { Ok(()) }
    }
}

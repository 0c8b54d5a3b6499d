//! A deliberately simple reference keyspace that stores a full copy of all keys per revision.
//!
//! The keyspace and the simulator's model both keep a history per key. This model has none, so it
//! cannot share a mistake in searching or compacting such a history.

use bytes::Bytes;
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, DeleteRangeResult,
    KeyValue, KeyspaceError, KeyspaceResponse, KeyspaceResult, Op, OpResult, PutRequest, PutResult,
    RangeRequest, RangeResult, SortOrder, SortTarget, TxnRequest, TxnResult,
};
use std::collections::BTreeMap;

type State = BTreeMap<Bytes, KeyValue>;

#[derive(Clone, Debug)]
pub(crate) struct Model {
    /// Indexed by revision. Revisions 0 and 1 are empty.
    states: Vec<State>,
    compacted: i64,
    pub(crate) leases: BTreeMap<i64, i64>,
}

/// A write in progress.
struct PendingWrite {
    base_revision: i64,
    state: State,
    changed: bool,
}

impl PendingWrite {
    fn revision(&self) -> i64 {
        self.base_revision + i64::from(self.changed)
    }
}

impl Model {
    pub(crate) fn new() -> Model {
        Model { states: vec![State::new(), State::new()], compacted: -1, leases: BTreeMap::new() }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.states.len() as i64 - 1
    }

    pub(crate) fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Returns the keys attached to `lease`.
    pub(crate) fn attached(&self, lease: i64) -> Vec<Bytes> {
        self.state().values().filter(|kv| kv.lease == lease).map(|kv| kv.key.clone()).collect()
    }

    fn state(&self) -> &State {
        self.states.last().unwrap()
    }

    fn begin_write(&self) -> PendingWrite {
        PendingWrite { base_revision: self.revision(), state: self.state().clone(), changed: false }
    }

    fn commit(&mut self, pending: PendingWrite) -> i64 {
        if pending.changed {
            self.states.push(pending.state);
        }
        self.revision()
    }

    pub(crate) fn apply(&mut self, command: Command) -> KeyspaceResult {
        match command {
            Command::Put(request) => {
                if request.lease != 0 && !self.leases.contains_key(&request.lease) {
                    return Err(KeyspaceError::LeaseNotFound);
                }
                self.check_ignore_flags(&request)?;
                let mut pending = self.begin_write();
                let response = put(&mut pending, &request);
                self.commit(pending);
                Ok(KeyspaceResponse::Put(response))
            }
            Command::DeleteRange(request) => {
                let mut pending = self.begin_write();
                let response = delete(&mut pending, &request);
                self.commit(pending);
                Ok(KeyspaceResponse::DeleteRange(response))
            }
            Command::Txn(request) => {
                let mut branches = Vec::new();
                self.select_branches(&request, &mut branches);
                self.check_puts(&request, &mut branches.iter())?;
                self.check_ranges(&request, &mut branches.iter())?;
                let mut pending = self.begin_write();
                let mut response = self.execute_txn(&mut pending, &request, &mut branches.iter());
                response.revision = self.commit(pending);
                Ok(KeyspaceResponse::Txn(response))
            }
            Command::Range(request) => self.range(&request).map(KeyspaceResponse::Range),
            Command::Compact(request) => {
                if request.revision <= self.compacted {
                    return Err(KeyspaceError::Compacted);
                }
                if request.revision > self.revision() {
                    return Err(KeyspaceError::FutureRevision);
                }
                self.compacted = request.revision;
                Ok(KeyspaceResponse::Compact { revision: self.revision() })
            }
            Command::LeaseGrant(request) => {
                if self.leases.contains_key(&request.id) {
                    return Err(KeyspaceError::LeaseExists);
                }
                self.leases.insert(request.id, request.ttl);
                Ok(KeyspaceResponse::LeaseGrant {
                    revision: self.revision(),
                    id: request.id,
                    ttl: request.ttl,
                })
            }
            Command::LeaseRevoke { id } => {
                if self.leases.remove(&id).is_none() {
                    return Err(KeyspaceError::LeaseNotFound);
                }
                let mut pending = self.begin_write();
                let before = pending.state.len();
                pending.state.retain(|_, kv| kv.lease != id);
                pending.changed = pending.state.len() < before;
                Ok(KeyspaceResponse::LeaseRevoke { revision: self.commit(pending) })
            }
            other => panic!("the model does not support {other:?}"),
        }
    }

    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResult, KeyspaceError> {
        self.range_of(&self.begin_write(), request)
    }

    fn range_of(
        &self,
        pending: &PendingWrite,
        request: &RangeRequest,
    ) -> Result<RangeResult, KeyspaceError> {
        if request.revision > pending.revision() {
            return Err(KeyspaceError::FutureRevision);
        }
        if request.revision > 0 && request.revision < self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        let state = if request.revision <= 0 || request.revision == pending.base_revision + 1 {
            &pending.state
        } else {
            &self.states[request.revision as usize]
        };
        let mut kvs: Vec<KeyValue> = kvs_in_range(state, &request.key, &request.range_end);
        let mut response = RangeResult {
            revision: pending.revision(),
            count: kvs.len() as i64,
            ..RangeResult::default()
        };
        if request.count_only {
            return Ok(response);
        }
        let bounds = [
            (
                request.min_mod_revision,
                request.max_mod_revision,
                (|kv| kv.mod_revision) as fn(&KeyValue) -> i64,
            ),
            (request.min_create_revision, request.max_create_revision, |kv| kv.create_revision),
        ];
        let filtered = bounds.iter().any(|&(min, max, _)| min != 0 || max != 0);
        if request.limit > 0 && request.sort_order == SortOrder::None && !filtered {
            kvs.truncate(request.limit as usize + 1);
        }
        for (min, max, revision_of) in bounds {
            kvs.retain(|kv| {
                (min == 0 || revision_of(kv) >= min) && (max == 0 || revision_of(kv) <= max)
            });
        }
        if request.sort_order == SortOrder::Descend {
            // Keeps ties in key order after the second reversal.
            kvs.reverse();
        }
        match request.sort_target {
            SortTarget::Key => kvs.sort_by_key(|kv| kv.key.clone()),
            SortTarget::Version => kvs.sort_by_key(|kv| kv.version),
            SortTarget::Create => kvs.sort_by_key(|kv| kv.create_revision),
            SortTarget::Mod => kvs.sort_by_key(|kv| kv.mod_revision),
            SortTarget::Value => kvs.sort_by_key(|kv| kv.value.clone()),
        }
        if request.sort_order == SortOrder::Descend {
            kvs.reverse();
        }
        if request.limit > 0 && kvs.len() > request.limit as usize {
            response.more = true;
            kvs.truncate(request.limit as usize);
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        response.kvs = kvs;
        Ok(response)
    }

    fn select_branches(&self, request: &TxnRequest, branches: &mut Vec<bool>) {
        let succeeded =
            request.compare.iter().all(|compare| evaluate_compare(self.state(), compare));
        branches.push(succeeded);
        for op in if succeeded { &request.success } else { &request.failure } {
            if let Op::Txn(txn) = op {
                self.select_branches(txn, branches);
            }
        }
    }

    fn check_ignore_flags(&self, request: &PutRequest) -> Result<(), KeyspaceError> {
        let needs_existing_key = request.ignore_value || request.ignore_lease;
        if needs_existing_key && !self.state().contains_key(&request.key) {
            Err(KeyspaceError::KeyNotFound)
        } else {
            Ok(())
        }
    }

    fn check_puts(
        &self,
        request: &TxnRequest,
        branches: &mut std::slice::Iter<'_, bool>,
    ) -> Result<(), KeyspaceError> {
        for op in if *branches.next().unwrap() { &request.success } else { &request.failure } {
            match op {
                Op::Txn(txn) => self.check_puts(txn, branches)?,
                Op::Put(put) => {
                    self.check_ignore_flags(put)?;
                    if put.lease != 0 && !self.leases.contains_key(&put.lease) {
                        return Err(KeyspaceError::LeaseNotFound);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_ranges(
        &self,
        request: &TxnRequest,
        branches: &mut std::slice::Iter<'_, bool>,
    ) -> Result<(), KeyspaceError> {
        for op in if *branches.next().unwrap() { &request.success } else { &request.failure } {
            match op {
                Op::Txn(txn) => self.check_ranges(txn, branches)?,
                Op::Range(range) if range.revision > self.revision() => {
                    return Err(KeyspaceError::FutureRevision);
                }
                Op::Range(range) if range.revision != 0 && range.revision < self.compacted => {
                    return Err(KeyspaceError::Compacted);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn execute_txn(
        &self,
        pending: &mut PendingWrite,
        request: &TxnRequest,
        branches: &mut std::slice::Iter<'_, bool>,
    ) -> TxnResult {
        let succeeded = *branches.next().unwrap();
        let mut responses = Vec::new();
        for op in if succeeded { &request.success } else { &request.failure } {
            responses.push(match op {
                Op::Range(range) => OpResult::Range(self.range_of(pending, range).unwrap()),
                Op::Put(request) => OpResult::Put(put(pending, request)),
                Op::DeleteRange(request) => OpResult::DeleteRange(delete(pending, request)),
                Op::Txn(txn) => OpResult::Txn(self.execute_txn(pending, txn, branches)),
                Op::Empty => OpResult::Empty,
            });
        }
        TxnResult { revision: 0, succeeded, responses }
    }
}

fn kvs_in_range(state: &State, key: &Bytes, end: &Bytes) -> Vec<KeyValue> {
    let inside = |candidate: &Bytes| match &end[..] {
        b"" => candidate == key,
        b"\0" => candidate >= key,
        _ => candidate >= key && candidate < end,
    };
    state.values().filter(|kv| inside(&kv.key)).cloned().collect()
}

fn put(pending: &mut PendingWrite, request: &PutRequest) -> PutResult {
    let previous = pending.state.get(&request.key).cloned();
    let mut kv = KeyValue {
        key: request.key.clone(),
        value: request.value.clone(),
        lease: request.lease,
        create_revision: pending.base_revision + 1,
        mod_revision: pending.base_revision + 1,
        version: 1,
    };
    if let Some(previous) = &previous {
        kv.create_revision = previous.create_revision;
        kv.version = previous.version + 1;
        if request.ignore_value {
            kv.value = previous.value.clone();
        }
        if request.ignore_lease {
            kv.lease = previous.lease;
        }
    }
    pending.state.insert(kv.key.clone(), kv);
    pending.changed = true;
    PutResult { revision: pending.revision(), prev_kv: previous.filter(|_| request.prev_kv) }
}

fn delete(pending: &mut PendingWrite, request: &DeleteRangeRequest) -> DeleteRangeResult {
    let removed = kvs_in_range(&pending.state, &request.key, &request.range_end);
    for kv in &removed {
        pending.state.remove(&kv.key);
        pending.changed = true;
    }
    let deleted = removed.len() as i64;
    DeleteRangeResult {
        revision: pending.revision(),
        deleted,
        prev_kvs: if request.prev_kv { removed } else { vec![] },
    }
}

fn evaluate_compare(state: &State, compare: &Compare) -> bool {
    let mut kvs = kvs_in_range(state, &compare.key, &compare.range_end);
    if kvs.is_empty() {
        if matches!(compare.operand, CompareFieldAndValue::Value(_)) {
            return false;
        }
        kvs.push(KeyValue::default());
    }
    kvs.iter().all(|kv| {
        let ordering = match &compare.operand {
            CompareFieldAndValue::Version(operand) => kv.version.cmp(operand),
            CompareFieldAndValue::Create(operand) => kv.create_revision.cmp(operand),
            CompareFieldAndValue::Mod(operand) => kv.mod_revision.cmp(operand),
            CompareFieldAndValue::Lease(operand) => kv.lease.cmp(operand),
            CompareFieldAndValue::Value(operand) => kv.value.cmp(operand),
            CompareFieldAndValue::Undefined(_) => {
                panic!("the model does not support undefined compare targets")
            }
        };
        match compare.operator {
            CompareOperator::Equal => ordering.is_eq(),
            CompareOperator::NotEqual => ordering.is_ne(),
            CompareOperator::Greater => ordering.is_gt(),
            CompareOperator::Less => ordering.is_lt(),
            CompareOperator::Undefined(_) => true,
        }
    })
}

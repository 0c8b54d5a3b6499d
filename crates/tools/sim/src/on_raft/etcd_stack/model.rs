//! A naive reference model of etcd's keyspace. It retains all history, even after compaction.
//!
//! Unlike the model in the keyspace's tests, it records the events that watches must deliver, and
//! answers a read as of an earlier entry.

use bytes::Bytes;
use consensus::{SmallMap, SmallSet};
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, DeleteRangeResult,
    KeyChange, KeyValue, KeyspaceError, KeyspaceResponse, KeyspaceResult, LeaseCheckpoint, Op,
    OpResult, PutRequest, PutResult, Query, RangeRequest, RangeResult, Revision, TxnRequest,
    TxnResult,
};

/// Minimum lease TTL in seconds.
const TTL_MIN: i64 = 2;

/// All keys and leases, with their whole history.
#[derive(Debug)]
pub(super) struct Model {
    /// The newest revision, and the last compaction.
    pub(super) revisions: ReadableRevisions,
    keys: SmallMap<Bytes, Vec<(Revision, Option<KeyValue>)>>,
    pub(super) leases: SmallMap<i64, Lease>,
    /// The changes of each revision.
    pub(super) events: Vec<Vec<(Revision, KeyChange)>>,
    /// The revision of the next change.
    at: Revision,
}

/// The range of readable revisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ReadableRevisions {
    pub(super) revision: i64,
    pub(super) compacted: i64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Lease {
    pub(super) ttl: i64,
    pub(super) remaining: i64,
    pub(super) keys: SmallSet<Bytes>,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            revisions: ReadableRevisions { revision: 1, compacted: -1 },
            keys: SmallMap::new(),
            leases: SmallMap::new(),
            events: vec![Vec::new(); 2],
            at: Revision::new(2, 0),
        }
    }
}

impl Model {
    /// Applies a command. Returns `None` if its response is not modeled.
    pub(super) fn apply(&mut self, command: &Command) -> Option<KeyspaceResult> {
        self.at = Revision::new(self.revisions.revision + 1, 0);
        let response = self.execute(command);
        if self.at.sub > 0 {
            self.revisions.revision += 1;
        }
        response
    }

    fn execute(&mut self, command: &Command) -> Option<KeyspaceResult> {
        Some(match command {
            Command::Put(put) => {
                self.check_lease_exists(put).map(|()| KeyspaceResponse::Put(self.put(put)))
            }
            Command::DeleteRange(delete) => {
                Ok(KeyspaceResponse::DeleteRange(self.delete_range(delete)))
            }
            Command::Txn(txn) => self.txn(txn).map(KeyspaceResponse::Txn),
            Command::Compact(compact) if compact.revision <= self.revisions.compacted => {
                Err(KeyspaceError::Compacted)
            }
            Command::Compact(compact) if compact.revision > self.revisions.revision => {
                Err(KeyspaceError::FutureRevision)
            }
            Command::Compact(compact) => {
                self.revisions.compacted = compact.revision;
                Ok(KeyspaceResponse::Compact { revision: self.revisions.revision })
            }
            Command::LeaseGrant(grant) if self.leases.contains_key(&grant.id) => {
                Err(KeyspaceError::LeaseExists)
            }
            Command::LeaseGrant(grant) => {
                let ttl = grant.ttl.max(TTL_MIN);
                self.leases.insert(grant.id, Lease { ttl, ..Lease::default() });
                Ok(KeyspaceResponse::LeaseGrant {
                    revision: self.revisions.revision,
                    id: grant.id,
                    ttl,
                })
            }
            Command::LeaseRevoke { id } => match self.leases.remove(id) {
                None => Err(KeyspaceError::LeaseNotFound),
                Some(lease) => {
                    lease.keys.iter().for_each(|key| self.delete(key));
                    Ok(KeyspaceResponse::LeaseRevoke { revision: self.visible_revision() })
                }
            },
            Command::LeaseCheckpoint(checkpoints) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    if let Some(lease) = self.leases.get_mut(id) {
                        lease.remaining = *remaining_ttl;
                    }
                }
                Ok(KeyspaceResponse::LeaseCheckpoint { revision: self.revisions.revision })
            }
            _ => return None,
        })
    }

    /// The latest revision visible to the current command.
    fn visible_revision(&self) -> i64 {
        if self.at.sub == 0 { self.revisions.revision } else { self.at.main }
    }

    fn check_lease_exists(&self, put: &PutRequest) -> Result<(), KeyspaceError> {
        let exists = put.lease == 0 || self.leases.contains_key(&put.lease);
        if exists { Ok(()) } else { Err(KeyspaceError::LeaseNotFound) }
    }

    /// The value of a key at a revision.
    fn get(&self, key: &Bytes, revision: i64) -> Option<&KeyValue> {
        let history = self.keys.get(key)?;
        let upto = history.partition_point(|(at, _)| at.main <= revision);
        history[..upto].last()?.1.as_ref()
    }

    /// The value of a key just before a revision.
    pub(super) fn before(&self, key: &Bytes, revision: i64) -> Option<&KeyValue> {
        self.get(key, revision - 1)
    }

    fn keys_in(&self, key: &Bytes, end: &Bytes) -> Vec<Bytes> {
        self.keys.keys().filter(|candidate| is_within(candidate, key, end)).cloned().collect()
    }

    fn change(&mut self, key: &Bytes, kv: Option<KeyValue>) {
        let before = self.get(key, i64::MAX).map_or(0, |kv| kv.lease);
        let after = kv.as_ref().map_or(0, |kv| kv.lease);
        if before != after {
            if let Some(lease) = self.leases.get_mut(&before) {
                lease.keys.remove(key);
            }
            if let Some(lease) = self.leases.get_mut(&after) {
                lease.keys.insert(key.clone());
            }
        }
        let change =
            kv.clone().map_or_else(|| KeyChange::Delete { key: key.clone() }, KeyChange::Put);
        self.keys.get_or_default(key.clone()).push((self.at, kv));
        if self.at.sub == 0 {
            self.events.push(Vec::new());
        }
        self.events.last_mut().expect("the revision was just added").push((self.at, change));
        self.at.sub += 1;
    }

    fn put(&mut self, put: &PutRequest) -> PutResult {
        let before = self.get(&put.key, i64::MAX).cloned();
        let main = self.at.main;
        let (created, version) =
            before.as_ref().map_or((main, 1), |kv| (kv.create_revision, kv.version + 1));
        let kv = KeyValue {
            key: put.key.clone(),
            create_revision: created,
            mod_revision: main,
            version,
            value: put.value.clone(),
            lease: put.lease,
        };
        self.change(&put.key, Some(kv));
        PutResult { revision: main, prev_kv: before.filter(|_| put.prev_kv) }
    }

    fn delete(&mut self, key: &Bytes) {
        if self.get(key, i64::MAX).is_some() {
            self.change(key, None);
        }
    }

    fn delete_range(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResult {
        let keys = self.keys_in(&delete.key, &delete.range_end);
        let before: Vec<KeyValue> =
            keys.iter().filter_map(|key| self.get(key, i64::MAX)).cloned().collect();
        keys.iter().for_each(|key| self.delete(key));
        let deleted = before.len() as i64;
        DeleteRangeResult {
            revision: self.visible_revision(),
            deleted,
            prev_kvs: if delete.prev_kv { before } else { Vec::new() },
        }
    }

    fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResult, KeyspaceError> {
        let succeeded = self.evaluate_compares(&txn.compare);
        let ops = if succeeded { &txn.success } else { &txn.failure };
        self.validate_ops(ops)?;
        let mut responses = Vec::new();
        for op in ops {
            responses.push(match op {
                Op::Range(range) => {
                    let revisions =
                        ReadableRevisions { revision: self.visible_revision(), ..self.revisions };
                    OpResult::Range(self.range(range, revisions).expect("range was validated"))
                }
                Op::Put(put) => OpResult::Put(self.put(put)),
                Op::DeleteRange(delete) => OpResult::DeleteRange(self.delete_range(delete)),
                Op::Txn(_) | Op::Empty => unreachable!("clients never generate this operation"),
            });
        }
        Ok(TxnResult { revision: self.visible_revision(), succeeded, responses })
    }

    fn validate_ops(&self, ops: &[Op]) -> Result<(), KeyspaceError> {
        for op in ops {
            if let Op::Put(put) = op {
                self.check_lease_exists(put)?;
            }
        }
        for op in ops {
            match op {
                Op::Range(range) if range.revision > self.revisions.revision => {
                    return Err(KeyspaceError::FutureRevision);
                }
                Op::Range(range)
                    if range.revision > 0 && range.revision < self.revisions.compacted =>
                {
                    return Err(KeyspaceError::Compacted);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn evaluate_compares(&self, compares: &[Compare]) -> bool {
        compares.iter().all(|compare| {
            let kv = self.get(&compare.key, i64::MAX);
            let compare_field = |field: fn(&KeyValue) -> i64, operand: i64| {
                satisfies(kv.map_or(0, field).cmp(&operand), compare.operator)
            };
            match &compare.operand {
                CompareFieldAndValue::Version(operand) => compare_field(|kv| kv.version, *operand),
                CompareFieldAndValue::Create(operand) => {
                    compare_field(|kv| kv.create_revision, *operand)
                }
                CompareFieldAndValue::Mod(operand) => compare_field(|kv| kv.mod_revision, *operand),
                CompareFieldAndValue::Lease(operand) => compare_field(|kv| kv.lease, *operand),
                CompareFieldAndValue::Value(operand) => {
                    kv.is_some_and(|kv| satisfies(kv.value.cmp(operand), compare.operator))
                }
                CompareFieldAndValue::Undefined(_) => {
                    unreachable!("clients never generate this operand")
                }
            }
        })
    }

    /// Evaluates a query at `revisions`. Returns `None` if its response is not modeled.
    pub(super) fn read(
        &self,
        query: &Query,
        revisions: ReadableRevisions,
    ) -> Option<KeyspaceResult> {
        match query {
            Query::Range(range) => Some(self.range(range, revisions).map(KeyspaceResponse::Range)),
            _ => None,
        }
    }

    fn range(
        &self,
        range: &RangeRequest,
        revisions: ReadableRevisions,
    ) -> Result<RangeResult, KeyspaceError> {
        if range.revision > revisions.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let at = if range.revision <= 0 { revisions.revision } else { range.revision };
        if at < revisions.compacted {
            return Err(KeyspaceError::Compacted);
        }
        let keys = self.keys_in(&range.key, &range.range_end);
        let mut kvs: Vec<KeyValue> =
            keys.iter().filter_map(|key| self.get(key, at)).cloned().collect();
        let count = kvs.len() as i64;
        let limit = if range.limit > 0 { range.limit as usize } else { usize::MAX };
        let more = kvs.len() > limit && !range.count_only;
        kvs.truncate(if range.count_only { 0 } else { limit });
        if range.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        Ok(RangeResult { revision: revisions.revision, kvs, more, count })
    }
}

/// Whether a key is in the range from `key` to `end`, by etcd's rules.
pub(super) fn is_within(candidate: &Bytes, key: &Bytes, end: &Bytes) -> bool {
    match &end[..] {
        b"" => candidate == key,
        b"\0" => candidate >= key,
        _ => candidate >= key && candidate < end,
    }
}

fn satisfies(ordering: std::cmp::Ordering, relation: CompareOperator) -> bool {
    match relation {
        CompareOperator::Equal => ordering.is_eq(),
        CompareOperator::NotEqual => ordering.is_ne(),
        CompareOperator::Greater => ordering.is_gt(),
        CompareOperator::Less => ordering.is_lt(),
        CompareOperator::Undefined(_) => unreachable!("clients never generate this operator"),
    }
}

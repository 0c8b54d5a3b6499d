//! A naive reference model of etcd's keyspace. It retains all history, even after compaction.

use bytes::Bytes;
use consensus::{SmallMap, SmallSet};
use keyspace::{
    Answer, AnswerOrError, Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeAnswer, DeleteRangeRequest,
    KeyChange, KeyValue, KeyspaceError, LeaseCheckpoint, Op, OpAnswer, PutAnswer, PutRequest, Query, RangeAnswer, RangeRequest,
    Revision, TxnAnswer, TxnRequest,
};

/// Minimum lease TTL in seconds.
const TTL_MIN: i64 = 2;

/// All keys and leases, with their whole history.
#[derive(Debug)]
pub(super) struct Model {
    /// The newest revision, and the last compaction.
    pub(super) now: ReadableRevisions,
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
    keys: SmallSet<Bytes>,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            now: ReadableRevisions { revision: 1, compacted: -1 },
            keys: SmallMap::new(),
            leases: SmallMap::new(),
            events: vec![Vec::new(); 2],
            at: Revision::new(2, 0),
        }
    }
}

impl Model {
    /// Applies a command. Returns `None` if its response is not modeled.
    pub(super) fn apply(&mut self, command: &Command) -> Option<AnswerOrError> {
        self.at = Revision::new(self.now.revision + 1, 0);
        let response = self.carry_out(command);
        if self.at.sub > 0 {
            self.now.revision += 1;
        }
        response
    }

    fn carry_out(&mut self, command: &Command) -> Option<AnswerOrError> {
        Some(match command {
            Command::Put(put) => self.lease_is_there(put).map(|()| Answer::Put(self.put(put))),
            Command::DeleteRange(delete) => Ok(Answer::DeleteRange(self.delete_range(delete))),
            Command::Txn(txn) => self.txn(txn).map(Answer::Txn),
            Command::Compact(compact) if compact.revision <= self.now.compacted => Err(KeyspaceError::Compacted),
            Command::Compact(compact) if compact.revision > self.now.revision => Err(KeyspaceError::FutureRevision),
            Command::Compact(compact) => {
                self.now.compacted = compact.revision;
                Ok(Answer::Compact { revision: self.now.revision })
            }
            Command::LeaseGrant(grant) if self.leases.contains_key(&grant.id) => Err(KeyspaceError::LeaseExists),
            Command::LeaseGrant(grant) => {
                let ttl = grant.ttl.max(TTL_MIN);
                self.leases.insert(grant.id, Lease { ttl, ..Lease::default() });
                Ok(Answer::LeaseGrant { revision: self.now.revision, id: grant.id, ttl })
            }
            Command::LeaseRevoke { id } => match self.leases.remove(id) {
                None => Err(KeyspaceError::LeaseNotFound),
                Some(lease) => {
                    lease.keys.iter().for_each(|key| self.delete(key));
                    Ok(Answer::LeaseRevoke { revision: self.seen() })
                }
            },
            Command::LeaseCheckpoint(checkpoints) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    if let Some(lease) = self.leases.get_mut(id) {
                        lease.remaining = *remaining_ttl;
                    }
                }
                Ok(Answer::LeaseCheckpoint { revision: self.now.revision })
            }
            _ => return None,
        })
    }

    /// The latest revision visible to the current command.
    fn seen(&self) -> i64 {
        if self.at.sub == 0 { self.now.revision } else { self.at.main }
    }

    fn lease_is_there(&self, put: &PutRequest) -> Result<(), KeyspaceError> {
        let there = put.lease == 0 || self.leases.contains_key(&put.lease);
        if there { Ok(()) } else { Err(KeyspaceError::LeaseNotFound) }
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

    fn change(&mut self, key: &Bytes, etcd_stack: Option<KeyValue>) {
        let before = self.get(key, i64::MAX).map_or(0, |etcd_stack| etcd_stack.lease);
        let after = etcd_stack.as_ref().map_or(0, |etcd_stack| etcd_stack.lease);
        if before != after {
            if let Some(lease) = self.leases.get_mut(&before) {
                lease.keys.remove(key);
            }
            if let Some(lease) = self.leases.get_mut(&after) {
                lease.keys.insert(key.clone());
            }
        }
        let change = etcd_stack.clone().map_or_else(|| KeyChange::Delete { key: key.clone() }, KeyChange::Put);
        self.keys.get_or_default(key.clone()).push((self.at, etcd_stack));
        if self.at.sub == 0 {
            self.events.push(Vec::new());
        }
        self.events.last_mut().expect("the revision was just added").push((self.at, change));
        self.at.sub += 1;
    }

    fn put(&mut self, put: &PutRequest) -> PutAnswer {
        let before = self.get(&put.key, i64::MAX).cloned();
        let main = self.at.main;
        let (created, version) =
            before.as_ref().map_or((main, 1), |etcd_stack| (etcd_stack.create_revision, etcd_stack.version + 1));
        let etcd_stack = KeyValue {
            key: put.key.clone(),
            create_revision: created,
            mod_revision: main,
            version,
            value: put.value.clone(),
            lease: put.lease,
        };
        self.change(&put.key, Some(etcd_stack));
        PutAnswer { revision: main, prev_kv: before.filter(|_| put.prev_kv) }
    }

    fn delete(&mut self, key: &Bytes) {
        if self.get(key, i64::MAX).is_some() {
            self.change(key, None);
        }
    }

    fn delete_range(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeAnswer {
        let keys = self.keys_in(&delete.key, &delete.range_end);
        let before: Vec<KeyValue> = keys.iter().filter_map(|key| self.get(key, i64::MAX)).cloned().collect();
        keys.iter().for_each(|key| self.delete(key));
        let deleted = before.len() as i64;
        DeleteRangeAnswer { revision: self.seen(), deleted, prev_kvs: if delete.prev_kv { before } else { Vec::new() } }
    }

    fn txn(&mut self, txn: &TxnRequest) -> Result<TxnAnswer, KeyspaceError> {
        let succeeded = self.holds(&txn.compare);
        let steps = if succeeded { &txn.success } else { &txn.failure };
        self.check_steps(steps)?;
        let mut responses = Vec::new();
        for step in steps {
            responses.push(match step {
                Op::Range(range) => {
                    let revisions = ReadableRevisions { revision: self.seen(), ..self.now };
                    OpAnswer::Range(self.range(range, revisions).expect("range was validated"))
                }
                Op::Put(put) => OpAnswer::Put(self.put(put)),
                Op::DeleteRange(delete) => OpAnswer::DeleteRange(self.delete_range(delete)),
                Op::Txn(_) | Op::Empty => unreachable!("clients never generate this operation"),
            });
        }
        Ok(TxnAnswer { revision: self.seen(), succeeded, responses })
    }

    fn check_steps(&self, steps: &[Op]) -> Result<(), KeyspaceError> {
        for step in steps {
            if let Op::Put(put) = step {
                self.lease_is_there(put)?;
            }
        }
        for step in steps {
            match step {
                Op::Range(range) if range.revision > self.now.revision => return Err(KeyspaceError::FutureRevision),
                Op::Range(range) if range.revision > 0 && range.revision < self.now.compacted => {
                    return Err(KeyspaceError::Compacted);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn holds(&self, compares: &[Compare]) -> bool {
        compares.iter().all(|compare| {
            let etcd_stack = self.get(&compare.key, i64::MAX);
            let number = |of: fn(&KeyValue) -> i64, with: i64| related(etcd_stack.map_or(0, of).cmp(&with), compare.relation);
            match &compare.operand {
                CompareFieldAndValue::Version(with) => number(|etcd_stack| etcd_stack.version, *with),
                CompareFieldAndValue::Create(with) => number(|etcd_stack| etcd_stack.create_revision, *with),
                CompareFieldAndValue::Mod(with) => number(|etcd_stack| etcd_stack.mod_revision, *with),
                CompareFieldAndValue::Lease(with) => number(|etcd_stack| etcd_stack.lease, *with),
                CompareFieldAndValue::Value(with) => {
                    etcd_stack.is_some_and(|etcd_stack| related(etcd_stack.value.cmp(with), compare.relation))
                }
                CompareFieldAndValue::Undefined(_) => unreachable!("clients never generate this operand"),
            }
        })
    }

    /// Evaluates a query at `revisions`. Returns `None` if its response is not modeled.
    pub(super) fn read(&self, query: &Query, revisions: ReadableRevisions) -> Option<AnswerOrError> {
        match query {
            Query::Range(range) => Some(self.range(range, revisions).map(Answer::Range)),
            _ => None,
        }
    }

    fn range(&self, range: &RangeRequest, revisions: ReadableRevisions) -> Result<RangeAnswer, KeyspaceError> {
        if range.revision > revisions.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let at = if range.revision <= 0 { revisions.revision } else { range.revision };
        if at < revisions.compacted {
            return Err(KeyspaceError::Compacted);
        }
        let keys = self.keys_in(&range.key, &range.range_end);
        let mut kvs: Vec<KeyValue> = keys.iter().filter_map(|key| self.get(key, at)).cloned().collect();
        let count = kvs.len() as i64;
        let limit = if range.limit > 0 { range.limit as usize } else { usize::MAX };
        let more = kvs.len() > limit && !range.count_only;
        kvs.truncate(if range.count_only { 0 } else { limit });
        if range.keys_only {
            kvs.iter_mut().for_each(|etcd_stack| etcd_stack.value = Bytes::new());
        }
        Ok(RangeAnswer { revision: revisions.revision, kvs, more, count })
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

fn related(ordering: std::cmp::Ordering, relation: CompareOperator) -> bool {
    match relation {
        CompareOperator::Equal => ordering.is_eq(),
        CompareOperator::NotEqual => ordering.is_ne(),
        CompareOperator::Greater => ordering.is_gt(),
        CompareOperator::Less => ordering.is_lt(),
        CompareOperator::Undefined(_) => unreachable!("clients never generate this operator"),
    }
}

//! The transactions on the key of a Lock or Campaign call.
//!
//! The key of a call that fails or is canceled must be deleted, or it blocks the lock for as long as its lease lives. But the
//! deletion can be arbitrarily late, and all calls with the same lease share one key, so the client may hold the lock by then.
//!
//! Each call therefore *claims* the key by writing it, and its deletion applies only while that is the key's last write. A call
//! succeeds only if it has the last claim while the key is the oldest. Calls that find the key in that position never delete it.
//! So no deletion can follow a success, and a member that remembers one omits the claim, which Go etcd does not write.

use alloc::vec::Vec;
use alloc::{format, vec};
use bytes::Bytes;
use core::time::Duration;
use keyspace::{
    Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, KeyValue, Op, OpResult, PutRequest, RangeRequest,
    TxnRequest, TxnResult,
};

/// The key with which a lease competes for a lock or an election.
#[derive(Clone, Debug)]
pub struct CandidateKey {
    pub key: Bytes,
    lease: i64,
    /// Finds the current owner among all candidates.
    oldest: RangeRequest,
}

/// The result of [`CandidateKey::enqueue`].
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The revision of this call's claim, or the current one if it needed none.
    pub claimed: i64,
    /// The revision that Go etcd reports, which precedes a write to an existing key.
    pub reported: i64,
    /// The key's create revision.
    pub created: i64,
    /// Whether an older key exists.
    pub must_wait: bool,
    is_new: bool,
}

/// The condition for deleting the key of an ended call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Withdrawal {
    /// No later call has claimed the key.
    IfUnclaimed,
    /// In addition, an older key exists.
    IfWaiting,
}

impl CandidateKey {
    /// `oldest` requests the first key by create revision, from the prefix of the lock or election.
    pub fn new(oldest: RangeRequest, lease: i64) -> CandidateKey {
        // Go's %x of a negative number has a sign.
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&oldest.key[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into();
        CandidateKey { key, lease, oldest }
    }

    /// Creates or claims the key. Without a `value`, an existing key keeps its own. `granted` is the create revision of a key
    /// with which a call has succeeded, or 0.
    pub fn enqueue(&self, value: Option<Bytes>, granted: i64) -> TxnRequest {
        let put = |value| Op::Put(PutRequest { key: self.key.clone(), value, lease: self.lease, ..PutRequest::default() });
        let unchanged = [Some(CompareFieldAndValue::Create(granted)), value.clone().map(CompareFieldAndValue::Value)];
        let claim = TxnRequest {
            compare: unchanged.into_iter().flatten().map(|operand| self.equals(operand)).collect(),
            success: Vec::new(),
            failure: vec![value.clone().map_or_else(|| self.touch(), put)],
        };

        let oldest = Op::Range(self.oldest.clone());
        let own = Op::Range(RangeRequest { key: self.key.clone(), ..RangeRequest::default() });
        TxnRequest {
            compare: vec![self.equals(CompareFieldAndValue::Create(0))],
            success: vec![put(value.unwrap_or_default()), oldest.clone()],
            failure: vec![Op::Txn(claim), oldest, own],
        }
    }

    /// Claims the key again, after another call has claimed it. Fails if it was deleted.
    pub fn reclaim(&self, candidate: Candidate) -> TxnRequest {
        let compare = vec![self.equals(CompareFieldAndValue::Create(candidate.created))];
        TxnRequest { compare, success: vec![self.touch()], failure: Vec::new() }
    }

    /// Deletes the key. Repeating this is harmless.
    pub fn withdraw(&self, candidate: Candidate, condition: Withdrawal) -> TxnRequest {
        let delete = TxnRequest {
            compare: vec![self.equals(CompareFieldAndValue::Mod(candidate.claimed))],
            success: vec![Op::DeleteRange(DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() })],
            failure: Vec::new(),
        };
        if condition == Withdrawal::IfUnclaimed {
            return delete;
        }

        let none_is_older = Compare {
            key: self.oldest.key.clone(),
            range_end: self.oldest.range_end.clone(),
            operator: CompareOperator::Greater,
            operand: CompareFieldAndValue::Create(candidate.created - 1),
        };
        TxnRequest { compare: vec![none_is_older], success: Vec::new(), failure: vec![Op::Txn(delete)] }
    }

    fn touch(&self) -> Op {
        Op::Put(PutRequest { key: self.key.clone(), ignore_value: true, ignore_lease: true, ..PutRequest::default() })
    }

    fn equals(&self, operand: CompareFieldAndValue) -> Compare {
        Compare { key: self.key.clone(), range_end: Bytes::new(), operator: CompareOperator::Equal, operand }
    }
}

impl Candidate {
    /// Interprets the result of [`CandidateKey::enqueue`].
    pub fn new(result: &TxnResult) -> Candidate {
        let created = first_kv(result, 2).map_or(result.revision, |own| own.create_revision);
        let must_wait = first_kv(result, 1).is_some_and(|owner| owner.create_revision != created);
        let is_rewritten = matches!(result.responses.first(), Some(OpResult::Txn(claim)) if !claim.succeeded);
        let reported = result.revision - i64::from(is_rewritten);
        Candidate { claimed: result.revision, reported, created, must_wait, is_new: result.succeeded }
    }

    /// Whether the key is deleted unless the call succeeds. Otherwise, the client may hold the lock from an earlier call.
    pub fn needs_withdrawal(&self) -> bool {
        self.must_wait || self.is_new
    }
}

impl Withdrawal {
    /// The attempts, each with its timeout, if a peer grants locks without a claim, as Go etcd does. A key that has become the oldest
    /// is then deleted only right after the end of its call, and no key later than Go etcd would delete it.
    pub fn without_claims(is_prompt: bool, election_timeout: Duration, request_timeout: Duration) -> Vec<(Withdrawal, Duration)> {
        let prompt = is_prompt.then_some((Withdrawal::IfUnclaimed, election_timeout));
        prompt.into_iter().chain([(Withdrawal::IfWaiting, request_timeout.saturating_sub(election_timeout))]).collect()
    }
}

/// The first key returned by the transaction's operation at `index`.
fn first_kv(result: &TxnResult, index: usize) -> Option<&KeyValue> {
    match result.responses.get(index) {
        Some(OpResult::Range(range)) => range.kvs.first(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Machine;
    use consensus::{Position, StateMachine};
    use keyspace::{Command, KeyspaceResponse, LeaseGrantRequest, SortOrder, SortTarget};

    struct Lock(Machine);

    impl Lock {
        /// Lease 1 holds the lock, and lease 2 waits.
        fn contended() -> (Lock, Candidate, Candidate) {
            let mut lock = Lock(Machine::new());
            let [holder, waiter] = [1, 2].map(|id| {
                lock.apply(Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
                lock.enqueue(id)
            });
            assert!(!holder.must_wait && waiter.must_wait && holder.needs_withdrawal() && waiter.needs_withdrawal());
            (lock, holder, waiter)
        }

        fn enqueue(&mut self, lease: i64) -> Candidate {
            let KeyspaceResponse::Txn(result) = self.apply(Command::Txn(key(lease).enqueue(None, 0))) else { panic!() };
            Candidate::new(&result)
        }

        fn deletes(&mut self, lease: i64, candidate: Candidate, condition: Withdrawal) -> bool {
            let before = self.0.revision();
            self.apply(Command::Txn(key(lease).withdraw(candidate, condition)));
            self.0.revision() > before
        }

        fn apply(&mut self, command: Command) -> KeyspaceResponse {
            self.0.apply(Position::new(1, self.0.applied().index + 1), command, &mut Vec::new()).unwrap()
        }
    }

    fn key(lease: i64) -> CandidateKey {
        let all = RangeRequest { key: "a/".into(), range_end: "a0".into(), ..RangeRequest::default() };
        CandidateKey::new(RangeRequest { sort_order: SortOrder::Ascend, sort_target: SortTarget::Create, ..all }, lease)
    }

    #[test]
    fn known_holder_locks_again_without_a_write() {
        let (mut lock, holder, waiter) = Lock::contended();
        let KeyspaceResponse::Txn(result) = lock.apply(Command::Txn(key(1).enqueue(None, holder.created))) else { panic!() };
        assert_eq!(result.revision, waiter.created);
        assert!(!Candidate::new(&result).needs_withdrawal());
    }

    #[test]
    fn late_withdrawal_spares_a_lock_that_was_taken_again() {
        let (mut lock, holder, canceled) = Lock::contended();
        assert!(lock.deletes(1, holder, Withdrawal::IfUnclaimed));
        let retry = lock.enqueue(2);
        assert!(!retry.must_wait && !retry.needs_withdrawal());
        assert!(!lock.deletes(2, canceled, Withdrawal::IfUnclaimed));
    }

    #[test]
    fn reclaim_protects_against_a_canceled_call_that_arrived_later() {
        let (mut lock, _, waiter) = Lock::contended();
        let canceled = lock.enqueue(2);
        assert_eq!(canceled.created, waiter.created);
        lock.apply(Command::Txn(key(2).reclaim(waiter)));
        assert!(!lock.deletes(2, canceled, Withdrawal::IfUnclaimed));
    }

    #[test]
    fn without_claims_only_a_waiting_key_is_deleted_late() {
        let (mut lock, holder, waiter) = Lock::contended();
        assert!(!lock.deletes(1, holder, Withdrawal::IfWaiting));
        assert!(lock.deletes(2, waiter, Withdrawal::IfWaiting));
    }
}

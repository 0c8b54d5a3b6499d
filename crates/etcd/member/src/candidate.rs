//! The transactions on the key of a Lock or Campaign call.
//!
//! A call that ends without the lock *withdraws*: it deletes its key. All calls with the same lease
//! share one key, and the deletion can be arbitrarily late. So a call that finds an existing key
//! *claims* it by writing it, and a deletion applies only while its call has the key's last write.
//! A call succeeds only if it has the last write while the key is the oldest. A call withdraws only
//! if its write created the key, or found an older one, so no call had succeeded before that write.
//! So no deletion can follow a success, and a member that remembers one omits the claim.
//!
//! A retry at a Go member writes no claim. Beside Go members, a call therefore withdraws only where
//! and when Go etcd would.

use alloc::vec::Vec;
use alloc::{format, vec};
use bytes::Bytes;
use keyspace::{
    Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, KeyValue, Op, OpResult,
    PutRequest, RangeRequest, TxnRequest, TxnResult,
};

/// The key with which a lease competes for a lock or an election.
#[derive(Clone, Debug)]
pub struct CandidateKey {
    pub key: Bytes,
    lease: i64,
    /// A campaign's value. A lock leaves the value of an existing key as it is.
    value: Option<Bytes>,
    /// Finds the current owner among all candidates.
    oldest: RangeRequest,
}

/// What a call knows of its key.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The key's create revision.
    pub created: i64,
    /// The key's mod revision.
    pub modified: i64,
    /// The revision of the call's first transaction, which Go etcd reports.
    pub enqueued: i64,
    /// Whether an older key exists.
    pub must_wait: bool,
    /// Whether the call must [claim](CandidateKey::claim) the key before it waits or succeeds.
    pub must_claim: bool,
    /// Whether the claim replaces the value. Otherwise, a late claim could undo a Proclaim.
    changes_value: bool,
}

impl CandidateKey {
    /// `oldest` requests the first key by create revision, from the prefix of the lock or election.
    pub fn new(oldest: RangeRequest, lease: i64, value: Option<Bytes>) -> CandidateKey {
        // Go's %x of a negative number has a sign.
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&oldest.key[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()]
            .concat()
            .into();
        CandidateKey { key, lease, value, oldest }
    }

    /// Creates the key. An existing key stays as it is, because this write may arrive after those
    /// of a retry.
    pub fn enqueue(&self) -> TxnRequest {
        let oldest = Op::Range(self.oldest.clone());
        let own = Op::Range(RangeRequest { key: self.key.clone(), ..RangeRequest::default() });
        TxnRequest {
            compare: vec![self.equals(CompareFieldAndValue::Create(0))],
            success: vec![self.put(self.value.clone().unwrap_or_default()), oldest.clone()],
            failure: vec![own, oldest],
        }
    }

    /// Interprets the result of [`Self::enqueue`]. `granted` is the create revision of a key with
    /// which a call has succeeded, or 0.
    pub fn on_enqueued(&self, result: &TxnResult, granted: i64) -> Candidate {
        let existing = first_kv(result, 0);
        let created = existing.map_or(result.revision, |own| own.create_revision);
        let changes_value =
            existing.zip(self.value.as_ref()).is_some_and(|(own, value)| own.value != *value);
        Candidate {
            created,
            modified: existing.map_or(result.revision, |own| own.mod_revision),
            enqueued: result.revision,
            must_wait: has_older(result, created),
            must_claim: changes_value || existing.is_some() && created != granted,
            changes_value,
        }
    }

    /// Writes an existing key, unless it was deleted since [`Self::enqueue`]. Concurrent claims all
    /// succeed.
    pub fn claim(&self, candidate: Candidate) -> TxnRequest {
        let write = match &self.value {
            Some(value) if candidate.changes_value => self.put(value.clone()),
            _ => self.touch(),
        };
        TxnRequest {
            compare: vec![self.equals(CompareFieldAndValue::Create(candidate.created))],
            success: vec![write, Op::Range(self.oldest.clone())],
            failure: Vec::new(),
        }
    }

    /// Claims the key once it is the oldest, after another call has claimed it. Fails if it was
    /// deleted.
    pub fn reclaim(&self, candidate: Candidate) -> TxnRequest {
        let compare = vec![self.equals(CompareFieldAndValue::Create(candidate.created))];
        TxnRequest { compare, success: vec![self.touch()], failure: Vec::new() }
    }

    /// Interprets the result of a write whose call has ended: the claim of `claimed`, or else
    /// [`Self::enqueue`]. Returns the candidate to withdraw.
    pub fn on_abandoned(
        &self,
        claimed: Option<Candidate>,
        result: &TxnResult,
    ) -> Option<Candidate> {
        match claimed {
            None => result.succeeded.then(|| self.on_enqueued(result, 0)),
            // An earlier call may hold the lock with the oldest key.
            Some(candidate) => candidate.on_claimed(result).filter(|candidate| candidate.must_wait),
        }
    }

    /// The request for the owner at `revision`, for a result whose own range was not read.
    pub fn oldest_at(&self, revision: i64) -> RangeRequest {
        RangeRequest { revision, ..self.oldest.clone() }
    }

    /// Deletes the key of a call that has ended, unless another call has claimed it.
    pub fn withdraw(&self, candidate: Candidate) -> TxnRequest {
        TxnRequest {
            compare: vec![self.equals(CompareFieldAndValue::Mod(candidate.modified))],
            success: vec![Op::DeleteRange(DeleteRangeRequest {
                key: self.key.clone(),
                ..DeleteRangeRequest::default()
            })],
            failure: Vec::new(),
        }
    }

    fn put(&self, value: Bytes) -> Op {
        Op::Put(PutRequest {
            key: self.key.clone(),
            value,
            lease: self.lease,
            ..PutRequest::default()
        })
    }

    fn touch(&self) -> Op {
        Op::Put(PutRequest {
            key: self.key.clone(),
            ignore_value: true,
            ignore_lease: true,
            ..PutRequest::default()
        })
    }

    fn equals(&self, operand: CompareFieldAndValue) -> Compare {
        Compare {
            key: self.key.clone(),
            range_end: Bytes::new(),
            operator: CompareOperator::Equal,
            operand,
        }
    }
}

impl Candidate {
    /// Interprets the result of [`CandidateKey::claim`]. After a failure, the call must enqueue
    /// again.
    pub fn on_claimed(self, result: &TxnResult) -> Option<Candidate> {
        let must_wait = has_older(result, self.created);
        result.succeeded.then_some(Candidate {
            modified: result.revision,
            must_wait,
            must_claim: false,
            ..self
        })
    }
}

fn has_older(result: &TxnResult, created: i64) -> bool {
    first_kv(result, 1).is_some_and(|owner| owner.create_revision != created)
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
            assert!(
                !holder.must_wait && waiter.must_wait && !holder.must_claim && !waiter.must_claim
            );
            (lock, holder, waiter)
        }

        fn enqueue(&mut self, lease: i64) -> Candidate {
            key(lease, None).on_enqueued(&self.txn(key(lease, None).enqueue()), 0)
        }

        fn claim(&mut self, lease: i64, candidate: Candidate) -> Option<Candidate> {
            assert!(candidate.must_claim);
            candidate.on_claimed(&self.txn(key(lease, None).claim(candidate)))
        }

        fn adopt(&mut self, lease: i64) -> Candidate {
            let found = self.enqueue(lease);
            self.claim(lease, found).unwrap()
        }

        fn deletes(&mut self, lease: i64, candidate: Candidate) -> bool {
            self.txn(key(lease, None).withdraw(candidate)).succeeded
        }

        fn txn(&mut self, request: TxnRequest) -> TxnResult {
            let KeyspaceResponse::Txn(result) = self.apply(Command::Txn(request)) else { panic!() };
            result
        }

        fn apply(&mut self, command: Command) -> KeyspaceResponse {
            self.0
                .apply(Position::new(1, self.0.applied().index + 1), command, &mut Vec::new())
                .unwrap()
        }
    }

    fn key(lease: i64, value: Option<&'static str>) -> CandidateKey {
        let all =
            RangeRequest { key: "a/".into(), range_end: "a0".into(), ..RangeRequest::default() };
        let oldest =
            RangeRequest { sort_order: SortOrder::Ascend, sort_target: SortTarget::Create, ..all };
        CandidateKey::new(oldest, lease, value.map(Bytes::from))
    }

    #[test]
    fn known_holder_writes_only_a_changed_value() {
        let (mut lock, holder, _) = Lock::contended();
        for (value, must_claim) in [(None, false), (Some(""), false), (Some("new"), true)] {
            let result = lock.txn(key(1, value).enqueue());
            assert_eq!(
                key(1, value).on_enqueued(&result, holder.created).must_claim,
                must_claim,
                "{value:?}"
            );
        }
    }

    #[test]
    fn late_write_of_an_ended_call_leaves_the_key_to_its_retry() {
        let (mut lock, _, _) = Lock::contended();
        let retry = lock.adopt(2);
        assert_eq!(lock.txn(key(2, Some("old")).enqueue()).revision, retry.modified);
        assert!(lock.deletes(2, retry));
    }

    /// If only one claim succeeded, the log entries would grow with the square of the calls that
    /// share a lease.
    #[test]
    fn concurrent_claims_succeed_and_only_the_last_can_withdraw() {
        let (mut lock, _, _) = Lock::contended();
        let found = [(); 2].map(|()| lock.enqueue(2));
        let [first, last] = found.map(|candidate| lock.claim(2, candidate).unwrap());
        assert!(!lock.deletes(2, first) && lock.deletes(2, last));
    }

    #[test]
    fn late_withdrawal_spares_a_retry_that_waits_or_holds() {
        let (mut lock, holder, first) = Lock::contended();
        let second = lock.adopt(2);
        assert!(second.must_wait && !lock.deletes(2, first));

        assert!(lock.deletes(1, holder));
        assert!(!lock.adopt(2).must_wait && !lock.deletes(2, second));
    }

    #[test]
    fn late_claim_of_an_unchanged_campaign_keeps_a_later_value() {
        let (mut lock, _, _) = Lock::contended();
        let [first, second] = [key(1, Some("")), key(1, Some("proclaimed"))];
        let candidates = [&first, &second].map(|key| key.on_enqueued(&lock.txn(key.enqueue()), 0));
        lock.txn(second.claim(candidates[1]));
        let late = lock.txn(first.claim(candidates[0]));
        assert_eq!(first_kv(&late, 1).unwrap().value, "proclaimed");
    }

    #[test]
    fn abandoned_write_is_withdrawn_if_it_created_the_key_or_must_wait() {
        let (mut lock, holder, _) = Lock::contended();
        let found = lock.enqueue(2);
        let claimed = key(2, None).on_abandoned(Some(found), &lock.txn(key(2, None).claim(found)));
        assert!(lock.deletes(2, claimed.unwrap()) && lock.deletes(1, holder));

        let created = key(2, None).on_abandoned(None, &lock.txn(key(2, None).enqueue())).unwrap();
        assert!(!created.must_wait && lock.deletes(2, created));
    }

    #[test]
    fn abandoned_write_spares_a_call_that_holds_the_lock() {
        let (mut lock, holder, _) = Lock::contended();
        assert!(key(1, None).on_abandoned(None, &lock.txn(key(1, None).enqueue())).is_none());

        // The claim was sent while the key had to wait.
        let found = lock.enqueue(2);
        assert!(found.must_wait && lock.deletes(1, holder));
        assert!(
            key(2, None).on_abandoned(Some(found), &lock.txn(key(2, None).claim(found))).is_none()
        );

        let (mut lock, _, _) = Lock::contended();
        lock.apply(Command::LeaseGrant(LeaseGrantRequest { id: 3, ttl: 60 }));
        let created = key(3, None).on_abandoned(None, &lock.txn(key(3, None).enqueue())).unwrap();
        lock.adopt(3);
        assert!(!lock.deletes(3, created));
    }

    #[test]
    fn claim_fails_after_a_withdrawal() {
        let (mut lock, _, canceled) = Lock::contended();
        let retry = lock.enqueue(2);
        assert!(lock.deletes(2, canceled));
        assert!(lock.claim(2, retry).is_none());
    }

    #[test]
    fn call_that_claims_the_oldest_key_does_not_wait() {
        let (mut lock, holder, _) = Lock::contended();
        let found = lock.enqueue(2);
        assert!(found.must_wait && lock.deletes(1, holder));
        assert!(!lock.claim(2, found).unwrap().must_wait);
    }

    #[test]
    fn reclaim_protects_against_a_canceled_call_that_arrived_later() {
        let (mut lock, _, waiter) = Lock::contended();
        let canceled = lock.adopt(2);
        assert!(lock.txn(key(2, None).reclaim(waiter)).succeeded);
        assert!(!lock.deletes(2, canceled));
    }
}

//! The space quota, and the state of the NOSPACE alarm.
//!
//! As in etcd, the member that receives a write rejects it before proposing it and raises the
//! NOSPACE alarm through the log, after which all members reject writes. Unlike in etcd, usage is
//! the size of the retained history rather than of a file that never shrinks. Compaction alone
//! therefore frees space, and the member clears its alarm once space has been free for a while.
//! That delay lets an operator who follows etcd's guide disarm the alarm manually and see it clear.
//! A full disk raises the same alarm (`cluster::space`).

use super::handle::{Operation, ReplicaHandle};
use consensus::NodeId;
use etcd_storage::Machine;
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, Op, PutRequest, TxnRequest};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tracing::warn;

/// Quota cost of a lease (etcd: leaseOverhead).
pub(crate) const LEASE_BYTES: u64 = 64;
/// Quota overhead per key (etcd: kvOverhead).
const KEY_OVERHEAD_BYTES: u64 = 256;
/// The alarm clears once free space exceeds the quota divided by this value, so that it does not
/// flap with every put.
const HYSTERESIS_DIVISOR: u64 = 10;

/// The space quota and the current usage.
#[derive(Debug)]
pub(crate) struct Quota {
    limit: Option<u64>,
    used: AtomicU64,
    /// Set if this member's alarm is raised, is being raised, or must not be changed.
    raised: AtomicBool,
    /// Whether the disk calls for the alarm.
    is_disk_full: AtomicBool,
    /// The fields of [`AppliedAlarms`].
    applied: [AtomicBool; 3],
}

/// The alarms in this member's keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedAlarms {
    /// Whether commands that add data are rejected.
    pub(crate) is_capped: bool,
    /// Whether this member's NOSPACE alarm is active.
    pub(crate) is_raised: bool,
    pub(crate) is_corrupt: bool,
}

impl Quota {
    /// `limit` is in bytes. `None` means unlimited.
    pub(crate) fn new(limit: Option<u64>) -> Quota {
        let (used, raised, is_disk_full, applied) = Default::default();
        Quota { limit, used, raised, is_disk_full, applied }
    }

    /// Records the usage and the alarms of member `me`.
    pub(crate) fn observe(&self, machine: &Machine, me: NodeId) {
        self.set_used(machine.bytes());
        let is_raised = machine
            .alarms()
            .any(|alarm| *alarm == Alarm { alarm: AlarmKind::NoSpace, member: me.0 });
        let is_corrupt = machine.alarms().any(|alarm| alarm.alarm == AlarmKind::Corrupt);
        for (flag, value) in self.applied.iter().zip([machine.is_capped(), is_raised, is_corrupt]) {
            flag.store(value, Ordering::Relaxed);
        }
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.limit.is_some()
    }

    pub(crate) fn alarms(&self) -> AppliedAlarms {
        let [is_capped, is_raised, is_corrupt] =
            self.applied.each_ref().map(|flag| flag.load(Ordering::Relaxed));
        AppliedAlarms { is_capped, is_raised, is_corrupt }
    }

    pub(crate) fn set_raised(&self, raised: bool) {
        self.raised.store(raised, Ordering::Relaxed);
    }

    pub(crate) fn set_disk_full(&self, is_full: bool) {
        self.is_disk_full.store(is_full, Ordering::Relaxed);
    }

    fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    fn set_used(&self, bytes: u64) {
        self.used.store(bytes, Ordering::Relaxed);
    }

    /// Returns whether `bytes` more fit within the quota and the disk. Zero bytes always fit.
    pub(crate) fn allows(&self, bytes: u64) -> bool {
        bytes == 0
            || !self.is_disk_full()
                && self.limit.is_none_or(|limit| self.used().saturating_add(bytes) < limit)
    }

    /// Returns the change, if any, that this member's alarm needs.
    pub(crate) fn needed_action(&self, raised: bool) -> Option<AlarmAction> {
        let is_over =
            |limit| self.used() >= if raised { limit - limit / HYSTERESIS_DIVISOR } else { limit };
        let is_needed = self.is_disk_full() || self.limit.is_some_and(is_over);
        (is_needed != raised).then_some(if is_needed {
            AlarmAction::Activate
        } else {
            AlarmAction::Deactivate
        })
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }
}

pub(crate) fn put_cost(put: &PutRequest) -> u64 {
    KEY_OVERHEAD_BYTES + (put.key.len() + put.value.len()) as u64
}

/// Returns the cost of a transaction's costlier branch, including nested transactions.
pub(crate) fn txn_cost(txn: &TxnRequest) -> u64 {
    let branch = |ops: &[Op]| {
        ops.iter()
            .map(|op| match op {
                Op::Put(put) => put_cost(put),
                Op::Txn(txn) => txn_cost(txn),
                Op::Range(_) | Op::DeleteRange(_) | Op::Empty => 0,
            })
            .sum::<u64>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}

/// Raises the alarm of member `me` unless it is already raised, so that further rejected writes add
/// no log entries.
pub(crate) async fn raise(handle: &ReplicaHandle, quota: &Quota, me: NodeId) {
    if quota.raised.swap(true, Ordering::Relaxed) {
        return;
    }
    warn!(
        "{}; raising the NOSPACE alarm",
        if quota.is_disk_full() { "the disk is full" } else { "space quota exceeded" }
    );
    update_alarm(handle, me, AlarmAction::Activate).await;
}

pub(crate) async fn update_alarm(handle: &ReplicaHandle, me: NodeId, action: AlarmAction) {
    let request = AlarmRequest { action, member: me.0, alarm: AlarmKind::NoSpace };
    if let Err(error) = handle.request(Operation::Write(Command::Alarm(request))).await {
        warn!(?error, "failed to update the NOSPACE alarm");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_is_raised_at_quota_and_cleared_with_hysteresis() {
        let quota = Quota::new(Some(1000));
        for (used, if_cleared, if_raised) in [
            (0, None, Some(AlarmAction::Deactivate)),
            (899, None, Some(AlarmAction::Deactivate)),
            (900, None, None),
            (999, None, None),
            (1000, Some(AlarmAction::Activate), None),
        ] {
            quota.set_used(used);
            assert_eq!(
                (quota.needed_action(false), quota.needed_action(true)),
                (if_cleared, if_raised),
                "{used} of 1000"
            );
        }
        let tiny = Quota::new(Some(5));
        tiny.set_used(4);
        assert_eq!(tiny.needed_action(true), Some(AlarmAction::Deactivate));
        quota.set_used(900);
        assert!(quota.allows(99) && !quota.allows(100));
        quota.set_used(2000);
        assert!(quota.allows(0), "deletes need no space");
    }

    #[test]
    fn without_a_quota_only_the_disk_is_a_limit() {
        let quota = Quota::new(None);
        quota.set_used(u64::MAX);
        assert!(quota.allows(u64::MAX));
        assert_eq!(
            (quota.needed_action(true), quota.needed_action(false)),
            (Some(AlarmAction::Deactivate), None)
        );
        quota.set_disk_full(true);
        assert!(quota.allows(0) && !quota.allows(1));
        assert_eq!(
            (quota.needed_action(true), quota.needed_action(false)),
            (None, Some(AlarmAction::Activate))
        );
    }

    #[test]
    fn txn_cost_is_the_max_of_its_branches() {
        let put = |value: &'static str| {
            Op::Put(PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() })
        };
        let txn = TxnRequest {
            success: vec![put("1"), put("2")],
            failure: vec![put("123")],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&txn), 2 * 258);
        assert_eq!(
            txn_cost(&TxnRequest { success: vec![Op::Txn(txn)], ..TxnRequest::default() }),
            2 * 258
        );
    }
}

//! The space quota.
//!
//! As in etcd, the member that receives a write rejects it before proposing it and raises the NOSPACE alarm through the log,
//! after which all members reject writes. Unlike in etcd, usage is the size of the retained history rather than of a file that
//! never shrinks. Compaction alone therefore frees space, and the member clears its alarm once space has been free for a while.
//! That delay lets an operator who follows etcd's guide disarm the alarm manually and see it clear.

use super::handle::{Operation, ReplicaHandle};
use consensus::NodeId;
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, Op, PutRequest, TxnRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Quota cost of a lease (etcd: leaseOverhead).
pub(crate) const LEASE_BYTES: u64 = 64;
/// Quota overhead per key (etcd: kvOverhead).
const KEY_BYTES: u64 = 256;
/// The alarm clears once free space exceeds the quota divided by this value, so that it does not flap with every put.
const ROOMY_PART: u64 = 10;
/// Interval at which a member re-evaluates its alarm.
const LOOK: Duration = Duration::from_secs(1);

/// The space quota and the current usage.
#[derive(Debug)]
pub(crate) struct Quota {
    most: Option<u64>,
    held: AtomicU64,
    /// Set if this member's alarm is raised, is being raised, or must not be changed.
    raised: AtomicBool,
}

impl Quota {
    /// `limit` is in bytes. `None` means unlimited.
    pub(crate) fn new(most: Option<u64>) -> Quota {
        Quota { most, held: AtomicU64::new(0), raised: AtomicBool::new(false) }
    }

    pub(crate) fn note(&self, bytes: u64) {
        self.held.store(bytes, Ordering::Relaxed);
    }

    /// Returns whether `bytes` more fit within the quota. Zero bytes always fit.
    pub(crate) fn affords(&self, bytes: u64) -> bool {
        bytes == 0 || self.most.is_none_or(|most| self.held().saturating_add(bytes) < most)
    }

    /// Returns the change, if any, that this member's alarm needs.
    fn wanted(&self, raised: bool) -> Option<AlarmAction> {
        let most = self.most?;
        if raised {
            (self.held() < most - most / ROOMY_PART).then_some(AlarmAction::Deactivate)
        } else {
            (self.held() >= most).then_some(AlarmAction::Activate)
        }
    }

    fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }
}

pub(crate) fn of_put(put: &PutRequest) -> u64 {
    KEY_BYTES + (put.key.len() + put.value.len()) as u64
}

/// Returns the cost of a transaction's costlier branch, including nested transactions.
pub(crate) fn of_txn(txn: &TxnRequest) -> u64 {
    let branch = |ops: &[Op]| {
        ops.iter()
            .map(|op| match op {
                Op::Put(put) => of_put(put),
                Op::Txn(txn) => of_txn(txn),
                Op::Range(_) | Op::DeleteRange(_) | Op::Empty => 0,
            })
            .sum::<u64>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}

/// Raises the alarm of member `me` unless it is already raised, so that further rejected writes add no log entries.
pub(crate) async fn raise(handle: &ReplicaHandle, quota: &Quota, me: NodeId) {
    if quota.raised.swap(true, Ordering::Relaxed) {
        return;
    }
    warn!("space quota exceeded; raising the NOSPACE alarm");
    change(handle, me, AlarmAction::Activate).await;
}

async fn change(handle: &ReplicaHandle, me: NodeId, action: AlarmAction) {
    let request = AlarmRequest { action, member: me.0, alarm: AlarmKind::NoSpace };
    if let Err(why) = handle.ask(Operation::Write(Command::Alarm(request))).await {
        warn!(?why, "failed to update the NOSPACE alarm");
    }
}

/// Keeps the alarm of member `me` in sync with its usage, which also changes with writes through other members and with
/// compaction. Space must stay free for `clear_delay` before the alarm is cleared.
pub(crate) async fn keep_alarm(handle: ReplicaHandle, quota: Arc<Quota>, me: NodeId, patience: Duration) {
    if quota.most.is_none() {
        return;
    }
    let mut roomy_since = None;
    loop {
        tokio::time::sleep(LOOK).await;
        let Some(status) = handle.machine_status().await else { return };
        let raised = status.alarms.contains(&Alarm { alarm: AlarmKind::NoSpace, member: me.0 });
        // As in etcd, any change to this alarm also lifts the restrictions of CORRUPT (keyspace's `Alarms::apply`). Only an
        // operator may do that.
        let corrupt = status.alarms.iter().any(|alarm| alarm.alarm == AlarmKind::Corrupt);
        quota.raised.store(raised || corrupt, Ordering::Relaxed);
        if corrupt {
            continue;
        }
        let wanted = quota.wanted(raised);
        if wanted != Some(AlarmAction::Deactivate) {
            roomy_since = None;
        }
        match wanted {
            Some(AlarmAction::Activate) => raise(&handle, &quota, me).await,
            Some(action) if roomy_since.get_or_insert_with(Instant::now).elapsed() >= patience => {
                info!("space is available again; clearing the NOSPACE alarm");
                change(&handle, me, action).await;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_goes_up_when_the_quota_is_used_up_and_down_when_there_is_room_again() {
        let quota = Quota::new(Some(1000));
        for (held, when_down, when_up) in [
            (0, None, Some(AlarmAction::Deactivate)),
            (899, None, Some(AlarmAction::Deactivate)),
            (900, None, None),
            (999, None, None),
            (1000, Some(AlarmAction::Activate), None),
        ] {
            quota.note(held);
            assert_eq!((quota.wanted(false), quota.wanted(true)), (when_down, when_up), "{held} of 1000");
        }
        let tiny = Quota::new(Some(5));
        tiny.note(4);
        assert_eq!(tiny.wanted(true), Some(AlarmAction::Deactivate));
        quota.note(900);
        assert!(quota.affords(99) && !quota.affords(100));
        quota.note(2000);
        assert!(quota.affords(0), "deletes need no space");
    }

    #[test]
    fn without_a_quota_everything_fits() {
        let quota = Quota::new(None);
        quota.note(u64::MAX);
        assert!(quota.affords(u64::MAX));
        assert_eq!((quota.wanted(true), quota.wanted(false)), (None, None));
    }

    #[test]
    fn a_transaction_costs_as_its_costlier_branch() {
        let put = |value: &'static str| Op::Put(PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() });
        let txn = TxnRequest { success: vec![put("1"), put("2")], failure: vec![put("123")], ..TxnRequest::default() };
        assert_eq!(of_txn(&txn), 2 * 258);
        assert_eq!(of_txn(&TxnRequest { success: vec![Op::Txn(txn)], ..TxnRequest::default() }), 2 * 258);
    }
}

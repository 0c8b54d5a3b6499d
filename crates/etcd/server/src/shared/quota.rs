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
const KEY_OVERHEAD_BYTES: u64 = 256;
/// The alarm clears once free space exceeds the quota divided by this value, so that it does not flap with every put.
const HYSTERESIS_DIVISOR: u64 = 10;
/// Interval at which a member re-evaluates its alarm.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The space quota and the current usage.
#[derive(Debug)]
pub(crate) struct Quota {
    limit: Option<u64>,
    used: AtomicU64,
    /// Set if this member's alarm is raised, is being raised, or must not be changed.
    raised: AtomicBool,
}

impl Quota {
    /// `limit` is in bytes. `None` means unlimited.
    pub(crate) fn new(limit: Option<u64>) -> Quota {
        Quota { limit, used: AtomicU64::new(0), raised: AtomicBool::new(false) }
    }

    pub(crate) fn set_used(&self, bytes: u64) {
        self.used.store(bytes, Ordering::Relaxed);
    }

    /// Returns whether `bytes` more fit within the quota. Zero bytes always fit.
    pub(crate) fn allows(&self, bytes: u64) -> bool {
        bytes == 0 || self.limit.is_none_or(|limit| self.used().saturating_add(bytes) < limit)
    }

    /// Returns the change, if any, that this member's alarm needs.
    fn needed_action(&self, raised: bool) -> Option<AlarmAction> {
        let limit = self.limit?;
        if raised {
            (self.used() < limit - limit / HYSTERESIS_DIVISOR).then_some(AlarmAction::Deactivate)
        } else {
            (self.used() >= limit).then_some(AlarmAction::Activate)
        }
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

/// Raises the alarm of member `me` unless it is already raised, so that further rejected writes add no log entries.
pub(crate) async fn raise(handle: &ReplicaHandle, quota: &Quota, me: NodeId) {
    if quota.raised.swap(true, Ordering::Relaxed) {
        return;
    }
    warn!("space quota exceeded; raising the NOSPACE alarm");
    update_alarm(handle, me, AlarmAction::Activate).await;
}

async fn update_alarm(handle: &ReplicaHandle, me: NodeId, action: AlarmAction) {
    let request = AlarmRequest { action, member: me.0, alarm: AlarmKind::NoSpace };
    if let Err(error) = handle.request(Operation::Write(Command::Alarm(request))).await {
        warn!(?error, "failed to update the NOSPACE alarm");
    }
}

/// Keeps the alarm of member `me` in sync with its usage, which also changes with writes through other members and with
/// compaction. Space must stay free for `clear_delay` before the alarm is cleared.
pub(crate) async fn maintain_alarm(handle: ReplicaHandle, quota: Arc<Quota>, me: NodeId, clear_delay: Duration) {
    if quota.limit.is_none() {
        return;
    }
    let mut free_since = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(status) = handle.machine_status().await else { return };
        let raised = status.alarms.contains(&Alarm { alarm: AlarmKind::NoSpace, member: me.0 });
        // As in etcd, any change to this alarm also lifts the restrictions of CORRUPT (keyspace's `Alarms::apply`). Only an
        // operator may do that.
        let corrupt = status.alarms.iter().any(|alarm| alarm.alarm == AlarmKind::Corrupt);
        quota.raised.store(raised || corrupt, Ordering::Relaxed);
        if corrupt {
            continue;
        }
        let needed_action = quota.needed_action(raised);
        if needed_action != Some(AlarmAction::Deactivate) {
            free_since = None;
        }
        match needed_action {
            Some(AlarmAction::Activate) => raise(&handle, &quota, me).await,
            Some(action) if free_since.get_or_insert_with(Instant::now).elapsed() >= clear_delay => {
                info!("space is available again; clearing the NOSPACE alarm");
                update_alarm(&handle, me, action).await;
            }
            _ => {}
        }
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
            assert_eq!((quota.needed_action(false), quota.needed_action(true)), (if_cleared, if_raised), "{used} of 1000");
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
    fn without_a_quota_everything_fits() {
        let quota = Quota::new(None);
        quota.set_used(u64::MAX);
        assert!(quota.allows(u64::MAX));
        assert_eq!((quota.needed_action(true), quota.needed_action(false)), (None, None));
    }

    #[test]
    fn txn_cost_is_the_max_of_its_branches() {
        let put = |value: &'static str| Op::Put(PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() });
        let txn = TxnRequest { success: vec![put("1"), put("2")], failure: vec![put("123")], ..TxnRequest::default() };
        assert_eq!(txn_cost(&txn), 2 * 258);
        assert_eq!(txn_cost(&TxnRequest { success: vec![Op::Txn(txn)], ..TxnRequest::default() }), 2 * 258);
    }
}

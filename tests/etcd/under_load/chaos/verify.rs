//! Final reads and checks, after all faults are healed.

use crate::etcd::under_load::chaos::context::{Record, Rng, TestContext};
use crate::etcd::under_load::chaos::holders::{FIRST_KEY, LAST_KEY};
use crate::etcd::under_load::chaos::linearizability::{self, Log, ObservedChange};
use crate::etcd::under_load::chaos::model::{Call, Key, Operation, Step, StepResult};
use crate::etcd::under_load::chaos::watch_histories::{self, Notification, WatchHistory};
use crate::etcd::under_load::chaos::wire;
use crate::etcd::under_load::chaos::workload::KEYS;
use crate::etcd::under_load::chaos::{lease_histories, model::CallResult};
use etcd_wire::pb::etcdserverpb::HashKvRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The whole keyspace.
const ALL: Step = Step::Range { from: 0, to: Key::MAX / 100 };
/// Number of past revisions at which to read the whole keyspace.
const SAMPLES: u64 = 30;

/// Waits for all leases to expire, performs a final write, and reads each member's state. Requires a healthy cluster.
pub async fn settle(context: &TestContext) {
    let started = Instant::now();
    let leases = Call::single(Step::Range { from: FIRST_KEY, to: LAST_KEY });
    while !matches!(&execute(context, 0, leases.clone()).await.results[..], [StepResult::Ranged(keys)] if keys.is_empty()) {
        assert!(started.elapsed() < Duration::from_secs(60), "unrenewed leases did not expire within 60 s");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let last =
        execute(context, 1, Call::single(Step::Put { key: 2 * KEYS, value: context.next_value(), lease: 0 })).await.revision;
    // Once every member has applied the final write, all must agree at current and past revisions.
    let mut rng = Rng::new(context.seed, 5 << 32);
    for member in 0..context.endpoints.len() {
        execute(context, member, Call::single(ALL)).await;
        execute(context, member, Call { serializable: true, ..Call::single(ALL) }).await;
        for _ in 0..SAMPLES {
            let revision = last - rng.below(last.clamp(1, 4_000) as u64) as i64;
            execute(context, member, Call { revision, ..Call::single(ALL) }).await;
        }
    }
    let mut hashes = Vec::new();
    for member in 0..context.endpoints.len() {
        let request = HashKvRequest { revision: last };
        let response = MaintenanceClient::new(context.channel(member)).hash_kv(request).await;
        let response = response.unwrap_or_else(|status| panic!("HashKV failed on m{}: {status}", member + 1)).into_inner();
        hashes.push((response.hash, response.compact_revision));
    }
    if hashes.iter().any(|hash| *hash != hashes[0]) {
        context.report_violation(format!("members differ at revision {last}; (hash, compact revision): {hashes:?}"));
    }
    context.final_revision.store(last, Ordering::SeqCst);
}

/// Executes `call` on a healthy member and records it. A read of a compacted revision returns an empty result.
async fn execute(context: &TestContext, member: usize, call: Call) -> CallResult {
    let mut kv = KvClient::new(context.channel(member)).max_decoding_message_size(usize::MAX);
    let invoked_at = context.now();
    let response = match tokio::time::timeout(Duration::from_secs(30), wire::execute(&mut kv, &call)).await {
        Ok(Ok(response)) => response,
        Ok(Err(wire::Failure::Compacted)) if call.revision > 0 => {
            return CallResult { revision: call.revision, succeeded: false, results: Vec::new() };
        }
        other => panic!("m{} failed {call:?} after all faults were healed: {other:?}", member + 1),
    };
    context.record().operations.push(Operation {
        client: 2_000,
        call,
        invoked_at,
        response: Some((context.now(), response.clone())),
    });
    response
}

/// Runs all checkers. Returns a summary or the first violation.
pub fn check(context: &TestContext) -> Result<String, String> {
    let elapsed = Duration::from_nanos(context.now());
    let record = std::mem::take(&mut *context.record());
    if let Some(violation) = record.violations.first() {
        return Err(violation.clone());
    }
    let audit = record.watches.iter().find(|history| history.name == "everything").expect("audit watcher is recorded");
    let log = linearizability::check(&record.operations, &audit_log(audit)?)?;
    record.watches.iter().try_for_each(|history| watch_histories::check(&log, history, &record.compactions))?;
    let expired = lease_histories::check(&log, &record.leases, &deletion_times(&record.watches))?;
    Ok(summary(context, &record, &log, expired, elapsed))
}

/// Groups the audit watcher's events by revision.
fn audit_log(audit: &WatchHistory) -> Result<Vec<(i64, Vec<ObservedChange>)>, String> {
    let mut audit_log: Vec<(i64, Vec<ObservedChange>)> = Vec::new();
    for notification in &audit.notifications {
        let Notification::Event { revision, key, current: now, .. } = *notification else { continue };
        match audit_log.last_mut() {
            Some((last, _)) if *last > revision => {
                return Err(format!("audit watcher received revision {revision} after {last}: duplicated or out of order"));
            }
            Some((last, changes)) if *last == revision => changes.push((key, now)),
            _ => audit_log.push((revision, vec![(key, now)])),
        }
    }
    Ok(audit_log)
}

/// Returns the earliest time at which any watcher saw each leased key deleted.
fn deletion_times(history: &[WatchHistory]) -> HashMap<Key, u64> {
    let mut deletion_times: HashMap<Key, u64> = HashMap::new();
    for notification in history.iter().flat_map(|history| &history.notifications) {
        if let Notification::Event { key, current: None, at, .. } = *notification
            && key >= FIRST_KEY
        {
            let first = deletion_times.entry(key).or_insert(at);
            *first = at.min(*first);
        }
    }
    deletion_times
}

fn summary(context: &TestContext, record: &Record, log: &Log, expired: u32, elapsed: Duration) -> String {
    let completed = record.operations.iter().filter(|operation| operation.response.is_some()).count();
    let mut kinds: BTreeMap<&str, u32> = BTreeMap::new();
    for operation in &record.operations {
        let kind = match &operation.call {
            call if !call.guards.is_empty() || call.then.len() > 1 => "transactions",
            call if call.revision > 0 => "historical reads",
            call if call.serializable => "serializable reads",
            call => match call.then[0] {
                Step::Put { .. } => "puts",
                Step::Delete { .. } => "deletions",
                Step::Range { .. } => "linearizable reads",
            },
        };
        *kinds.entry(kind).or_default() += 1;
    }
    let kinds: Vec<String> = kinds.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    let notification = |wanted: fn(&Notification) -> bool| {
        record.watches.iter().flat_map(|history| &history.notifications).filter(|notification| wanted(notification)).count()
    };
    let revoked = record.leases.iter().filter(|lease| lease.revoked_at.is_some()).count();
    format!(
        "chaos: {} operations in {:.0} s: {completed} responses checked, {} indeterminate writes resolved ({})\nchaos: {} \
         revisions, {} compactions\nchaos: \
         {} watchers received {} events and {} bookmarks on {} streams; {} resumed after a compaction\nchaos: {} leases, \
         renewed {} times; {expired} expired, none early; {revoked} revoked\nchaos: linearizable, nothing lost or \
         duplicated, all members consistent",
        context.operations,
        elapsed.as_secs_f64(),
        record.operations.len() - completed,
        kinds.join(", "),
        log.head(),
        context.compactions.load(Ordering::Relaxed),
        record.watches.len(),
        notification(|notification| matches!(notification, Notification::Event { .. })),
        notification(|notification| matches!(notification, Notification::Bookmark { .. })),
        record.watches.iter().map(|history| history.resumed + 1).sum::<u32>(),
        notification(|notification| matches!(notification, Notification::Compacted { .. })),
        record.leases.len(),
        record.renewals,
    )
}

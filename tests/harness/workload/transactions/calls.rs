//! Clients that issue puts, deletes, reads and transactions, and record the responses.

use super::context::Context;
use super::wire::{self, Failure};
use crate::harness::history::keyspace::model::{
    Call, CallResult, Guard, Key, Operation, Step, StepResult, Target,
};
use consensus::Rng;
use etcd_wire::pb::etcdserverpb::CompactionRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Number of keys, small enough to cause contention.
pub const KEYS: Key = 200;
/// Longer than an election but shorter than the server's timeout, so that clients abandon requests
/// that may still complete.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of revisions that compaction retains.
const RETAINED_REVISIONS: i64 = 5_000;

/// Issues one operation at a time until the shared operation count is reached or the round ends.
pub async fn client(client_id: u32, context: Arc<Context>) {
    let mut rng = context.rng(u64::from(client_id) + 1);
    let mut members: Vec<_> =
        (0..context.channels.size()).map(|member| KvClient::new(context.channel(member))).collect();
    let mut member = client_id as usize % members.len();
    let mut mod_revisions: HashMap<Key, i64> = HashMap::new();
    let mut history = Vec::new();
    while !context.is_stopping()
        && context.invoked.fetch_add(1, Ordering::Relaxed) < context.intensity.operations
    {
        let call = random_call(&mut rng, &context, &mod_revisions);
        let invoked_at = context.now();
        let outcome = tokio::time::timeout(
            REQUEST_TIMEOUT,
            wire::execute(context.namespace, &mut members[member], &call),
        )
        .await;
        let completed_at = context.now();
        let response = match outcome {
            Ok(Ok(response)) => {
                track_revisions(&mut mod_revisions, &call, &response);
                context.observe_revision(response.revision);
                Some((completed_at, response))
            }
            Ok(Err(Failure::Malformed(reason))) => {
                context.report_violation(format!("client {client_id} called {call:?}: {reason}"));
                None
            }
            Ok(Err(Failure::Compacted)) => None,
            Ok(Err(Failure::Indeterminate)) | Err(_) => {
                member = (member + 1) % members.len();
                // Back off, in case members fail requests immediately.
                tokio::time::sleep(Duration::from_millis(20)).await;
                None
            }
        };
        // A failed read does not constrain the history.
        if response.is_some() || call.may_write() {
            history.push(Operation { client: client_id, call, invoked_at, response });
        }
        if rng.one_in(1, 200) {
            member = rng.below(members.len() as u64) as usize;
        }
        if let Some(pause) = context.intensity.pause {
            tokio::time::sleep(pause).await;
        }
    }
    context.record().operations.append(&mut history);
}

fn random_call(rng: &mut Rng, context: &Context, mod_revisions: &HashMap<Key, i64>) -> Call {
    let mut key = || {
        // Half of the operations target a few hot keys.
        let keys = if rng.one_in(1, 2) { 10 } else { KEYS };
        rng.below(u64::from(keys)) as Key
    };
    let first = key();
    let second = key();
    let put = |key: Key| Step::Put { key, value: context.next_value(), lease: 0 };
    let single = |key: Key| Step::Range { from: key, to: key + 1 };
    match rng.below(100) {
        0..38 => Call::single(put(first)),
        38..43 => Call::single(Step::Delete { from: first, to: first + 1 }),
        43..45 => Call::single(Step::Delete { from: first, to: first + 3 }),
        45..63 => Call::single(single(first)),
        63..68 => Call::single(Step::Range { from: first / 10 * 10, to: first / 10 * 10 + 10 }),
        68..74 => Call { serializable: true, ..Call::single(single(first)) },
        74..77 => {
            let back = rng.below(RETAINED_REVISIONS as u64 / 2) as i64;
            Call {
                revision: (context.head.load(Ordering::Relaxed) - back).max(1),
                ..Call::single(single(first))
            }
        }
        // Compare-and-swap on the last known mod revision.
        77..90 => Call {
            guards: vec![Guard {
                key: first,
                target: Target::Modified,
                equals: mod_revisions.get(&first).copied().unwrap_or(0),
            }],
            then: vec![put(first)],
            otherwise: vec![single(first)],
            ..Call::default()
        },
        // Create the first key if it is absent; otherwise move it to the second.
        90..95 if first != second => Call {
            guards: vec![Guard { key: first, target: Target::Version, equals: 0 }],
            then: vec![put(first), single(second)],
            otherwise: vec![
                Step::Delete { from: first, to: first + 1 },
                put(second),
                single(first),
            ],
            ..Call::default()
        },
        // Multi-key transaction.
        _ => Call {
            then: vec![put(KEYS + first), put(2 * KEYS + first), single(first)],
            ..Call::default()
        },
    }
}

/// Updates the last known mod revision of each key.
fn track_revisions(mod_revisions: &mut HashMap<Key, i64>, call: &Call, response: &CallResult) {
    let steps = if response.succeeded { &call.then } else { &call.otherwise };
    for (step, result) in steps.iter().zip(&response.results) {
        match (step, result) {
            (Step::Put { key, .. }, _) => drop(mod_revisions.insert(*key, response.revision)),
            (Step::Delete { from, to }, _) => {
                mod_revisions.retain(|key, _| !(*from..*to).contains(key))
            }
            (Step::Range { from, to }, StepResult::Ranged(entries)) => {
                mod_revisions.retain(|key, _| !(*from..*to).contains(key));
                mod_revisions.extend(entries.iter().map(|(key, entry)| (*key, entry.mod_revision)));
            }
            (Step::Range { .. }, _) => {}
        }
    }
}

/// Compacts periodically, staying behind the audit watcher.
pub async fn compactor(context: Arc<Context>) {
    let mut rng = context.rng(1 << 32);
    let mut compacted = 0;
    while !context.is_stopping() {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let revision = context.compactions.revision_max().min(context.head.load(Ordering::Relaxed))
            - RETAINED_REVISIONS;
        if revision < compacted + 1_000 {
            continue;
        }
        let mut kv = KvClient::new(context.channel(rng.below(3) as usize));
        let request = CompactionRequest {
            revision: context.compactions.begin(revision),
            physical: rng.one_in(1, 2),
        };
        if let Ok(Ok(_)) = tokio::time::timeout(REQUEST_TIMEOUT, kv.compact(request)).await {
            compacted = revision;
        }
    }
}

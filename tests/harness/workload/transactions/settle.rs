//! The final reads, after all faults are repaired.

use super::calls::KEYS;
use super::context::Context;
use super::holders::{FIRST_KEY, LAST_KEY};
use super::wire::{self, Failure};
use crate::harness::history::keyspace::model::{
    Call, CallResult, Key, Operation, Step, StepResult,
};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// All keys of the round.
const ALL: Step = Step::Range { from: 0, to: Key::MAX / 100 };
/// Number of past revisions at which each member reads all keys.
const SAMPLES: u64 = 30;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the checker reports a lease as never expired.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for all leases to expire, reads each member's state, and sets the final revision.
pub async fn settle(context: Arc<Context>) {
    let started = Instant::now();
    let leases = || Call::single(Step::Range { from: FIRST_KEY, to: LAST_KEY });
    let has_keys = |result: CallResult| !matches!(&result.results[..], [StepResult::Ranged(keys)] if keys.is_empty());
    while execute(&context, 0, leases).await.is_some_and(has_keys)
        && started.elapsed() < EXPIRY_TIMEOUT
    {
        sleep(RETRY_INTERVAL).await;
    }

    let last = write(&context).await;
    let mut rng = context.rng(5 << 32);
    for member in 0..context.channels.size() {
        execute(&context, member, || Call::single(ALL)).await;
        execute(&context, member, || Call { serializable: true, ..Call::single(ALL) }).await;
        for _ in 0..SAMPLES {
            let revision = last - rng.below(last.clamp(1, 4_000) as u64) as i64;
            execute(&context, member, || Call { revision, ..Call::single(ALL) }).await;
        }
    }

    // Other workloads are still writing, so only a write after the reads is sure to follow their
    // revisions.
    context.final_revision.store(write(&context).await, Ordering::SeqCst);
}

/// Returns the revision of a new write.
async fn write(context: &Context) -> i64 {
    let put = || Call::single(Step::Put { key: 2 * KEYS, value: context.next_value(), lease: 0 });
    execute(context, 1, put).await.expect("a put has no revision that could be compacted").revision
}

/// Records a call, and repeats it until the member responds. Returns `None` for a read of a
/// compacted revision.
async fn execute(context: &Context, member: usize, call: impl Fn() -> Call) -> Option<CallResult> {
    loop {
        let call = call();
        let mut kv = KvClient::new(context.channel(member)).max_decoding_message_size(usize::MAX);
        let invoked_at = context.now();
        let response = match timeout(
            REQUEST_TIMEOUT,
            wire::execute(context.namespace, &mut kv, &call),
        )
        .await
        {
            Ok(Ok(response)) => Some(response),
            Ok(Err(Failure::Compacted)) if call.revision > 0 => return None,
            Ok(Err(Failure::Malformed(reason))) => {
                context.report_violation(format!("the final {call:?}: {reason}"));
                None
            }
            _ => None,
        };

        let completion = response.clone().map(|response| (context.now(), response));
        context.record().operations.push(Operation {
            client: 2_000,
            call,
            invoked_at,
            response: completion,
        });
        if response.is_some() {
            return response;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

//! etcd clients that record every response, for the checks in
//! [`keyspace`](crate::harness::history::keyspace).
//!
//! - `calls`: puts, deletes, ranges and transactions on a few keys;
//! - `holders`: leases that are renewed, revoked or abandoned;
//! - `watchers`: watches that switch between members.
//!
//! The history must be linearizable. Each watcher receives every event once and in order, across
//! members. No lease ends before its TTL, unless a Go leader was deposed meanwhile.

mod calls;
mod context;
mod holders;
mod settle;
mod watchers;
mod wire;

use super::Workload;
use crate::harness::client::Channels;
use crate::harness::executor::Executor;
use crate::harness::history::History;
use crate::harness::history::keyspace::AUDIT;
use crate::harness::history::keyspace::model::Key;
use crate::harness::history::keyspace::watches::WatchHistory;
use crate::harness::report::{Finding, Outcome};
use crate::harness::{Cluster, Surge};
use crate::support::wait;
use calls::KEYS;
use context::Context;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use holders::{FIRST_KEY, KeyAllocator, LAST_KEY};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use wire::Namespace;

/// Timeout for each step of the end of a round.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of watchers that join later, and start from a past revision.
const LATE_WATCHERS: u32 = 7;

#[derive(Clone, Copy)]
pub struct Intensity {
    pub seed: u64,
    pub clients: u32,
    pub holders: u32,
    /// Pause after each operation of a client.
    pub pause: Option<Duration>,
    /// Maximum number of operations.
    pub operations: u64,
    /// Whether to compact the history, which ends the watches of other workloads.
    pub compacts: bool,
}

impl Intensity {
    pub const LIGHT: Intensity = Intensity {
        seed: 1,
        clients: 6,
        holders: 3,
        pause: Some(Duration::from_millis(100)),
        operations: u64::MAX,
        compacts: false,
    };
}

pub struct Transactions {
    intensity: Intensity,
    /// The number of operations so far.
    pub invoked: Arc<AtomicU64>,
    clients: Option<Clients>,
}

struct Clients {
    executor: Executor,
    context: Arc<Context>,
    writers: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
}

impl Transactions {
    pub fn new(intensity: Intensity) -> Transactions {
        Transactions { intensity, invoked: Arc::default(), clients: None }
    }
}

impl Workload for Transactions {
    fn start(&mut self, cluster: &Cluster, round: usize, _surge: Surge, _focus: usize) {
        let executor = Executor::start("transactions");
        let runtime = executor.handle();
        let context = Arc::new(Context {
            intensity: Intensity { seed: self.intensity.seed + round as u64, ..self.intensity },
            channels: Channels::new(cluster, runtime),
            namespace: Namespace { round },
            started: Instant::now(),
            invoked: self.invoked.clone(),
            head: 0.into(),
            compactions: cluster.compactions.clone(),
            values: 0.into(),
            stopping: false.into(),
            final_revision: 0.into(),
            record: Default::default(),
        });

        let mut revision = None;
        wait("the current revision", || {
            revision = runtime.block_on(current_revision(&context));
            revision.is_some()
        });
        let revision = revision.expect("the read succeeded");
        context.compactions.set_revision_max(revision);
        let watchers = spawn_watchers(&executor, &context, revision + 1);

        let keys = Arc::new(KeyAllocator(AtomicU32::new(FIRST_KEY)));
        let mut writers = Vec::new();
        writers.extend(
            (0..self.intensity.clients)
                .map(|number| runtime.spawn(calls::client(number, context.clone()))),
        );
        writers.extend(
            (0..self.intensity.holders).map(|number| {
                runtime.spawn(holders::holder(number, keys.clone(), context.clone()))
            }),
        );
        writers.extend(
            self.intensity.compacts.then(|| runtime.spawn(calls::compactor(context.clone()))),
        );
        for &member in &cluster.originals {
            runtime.spawn(holders::observe_original(member, context.clone()));
        }

        wait("the first event", || context.compactions.revision_max() > revision);
        self.clients = Some(Clients { executor, context, writers, watchers });
    }

    fn finish(&mut self) -> History {
        let Clients { executor, context, writers, watchers } =
            self.clients.take().expect("the clients are running");
        context.stopping.store(true, Ordering::SeqCst);
        let has_recovered = executor.join(writers, RECOVERY_TIMEOUT)
            && executor.join(
                vec![executor.handle().spawn(settle::settle(context.clone()))],
                RECOVERY_TIMEOUT,
            )
            && executor.join(watchers, RECOVERY_TIMEOUT);
        drop(executor);
        context.compactions.set_revision_max(i64::MAX);

        let mut record = std::mem::take(&mut *context.record());
        record.compactions = context.compactions.since(context.started);
        let mut history = History::default();
        if has_recovered {
            match record.check() {
                Ok(summary) => println!("    {summary}"),
                Err(finding) => history.violations.push(finding),
            }
        } else {
            history.harm(Outcome::NoRecovery, "transaction client or watcher", None);
            history.violations.extend(
                record
                    .malformed
                    .pop()
                    .map(|subject| Finding { outcome: Outcome::WrongValue, subject }),
            );
        }
        history
    }
}

async fn current_revision(context: &Context) -> Option<i64> {
    let request = RangeRequest { key: "none".into(), ..RangeRequest::default() };
    let response = tokio::time::timeout(
        Duration::from_secs(10),
        KvClient::new(context.channel(0)).range(request),
    )
    .await;
    Some(response.ok()?.ok()?.into_inner().header?.revision)
}

fn spawn_watchers(executor: &Executor, context: &Arc<Context>, start: i64) -> Vec<JoinHandle<()>> {
    let all = WatchHistory {
        to: Key::MAX / 100,
        prev_kv: true,
        puts: true,
        deletes: true,
        start,
        ..WatchHistory::default()
    };
    let histories = [
        // The values of other workloads can be large.
        WatchHistory { name: AUDIT.into(), prev_kv: false, ..all.clone() },
        WatchHistory { name: "everything".into(), ..all.clone() },
        WatchHistory { name: "hot keys".into(), to: 10, ..all.clone() },
        WatchHistory { name: "one key".into(), from: 3, to: 4, ..all.clone() },
        WatchHistory { name: "deletions".into(), puts: false, ..all.clone() },
        WatchHistory {
            name: "puts without prev_kv".into(),
            from: KEYS,
            to: 2 * KEYS,
            deletes: false,
            prev_kv: false,
            ..all.clone()
        },
        WatchHistory { name: "leases".into(), from: FIRST_KEY, to: LAST_KEY, ..all.clone() },
    ];

    let runtime = executor.handle();
    let early = (0..).zip(histories).map(|(number, history)| {
        runtime.spawn(watchers::watcher(number, history, context.clone()))
    });
    let late = (1..=LATE_WATCHERS).map(|number| {
        let history = WatchHistory { name: format!("late {number}"), ..all.clone() };
        runtime.spawn(watch_late(number, history, context.clone()))
    });
    early.chain(late).collect()
}

/// Starts after a share of the operations, or at the end of the round.
async fn watch_late(number: u32, mut history: WatchHistory, context: Arc<Context>) {
    let share = context.intensity.operations / u64::from(LATE_WATCHERS + 1) * u64::from(number);
    while context.invoked.load(Ordering::Relaxed) < share && !context.is_stopping() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    history.start = history.start.max(context.compactions.revision_max() - 2_000);
    watchers::watcher(100 + number, history, context).await;
}

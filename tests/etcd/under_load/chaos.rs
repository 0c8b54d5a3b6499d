//! Injects crashes, partitions and pauses into three member processes while concurrent clients record every response.
//!
//! ```text
//!   clients: put, delete, range, txn ─┐                         ┌─ m1 ─┐
//!   lease holders                     ├──▶ test proxy ──────────┼─ m2 ─┼─▶ peer traffic is proxied too
//!   watchers that switch members     ─┘    (close, hold, delay) └─ m3 ─┘
//! ```
//!
//! The test then checks that:
//!
//! - the history is linearizable and no acknowledged write is lost (`linearizability`);
//! - every watcher received each event exactly once, in order (`watch_histories`);
//! - no lease expired early by its client's clock (`lease_histories`);
//! - all members have the same data.
//!
//! `checker_tests` verifies that the checkers reject invalid histories.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_CHAOS_OPERATIONS` | number of client operations | 10,000 |
//! | `QUORATE_CHAOS_KILLS` | number of SIGKILL faults | 2 |
//! | `QUORATE_CHAOS_PARTITIONS` | number of partitions | 1 |
//! | `QUORATE_CHAOS_SEED` | seed of the fault schedule and the workload | random |
//!
//! With `--ignored`, a shorter run against Go etcd confirms that the checks require no more than etcd guarantees, and the
//! test also runs on mixed clusters.

pub mod checker_tests;
pub mod context;
pub mod faults;
pub mod holders;
pub mod lease_histories;
pub mod linearizability;
pub mod model;
pub mod verify;
pub mod watch_histories;
pub mod watchers;
pub mod wire;
pub mod workload;

use self::context::TestContext;
use self::holders::{FIRST_KEY, KeyAllocator, LAST_KEY};
use self::model::Key;
use self::watch_histories::WatchHistory;
use self::workload::KEYS;
use crate::etcd::under_load::LoadPermit;
use crate::harness::executor::Executor;
use crate::harness::{Cluster, Network, Product, Spec};
use crate::support::{count, peer};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::JoinHandle;

const CLIENTS: u32 = 32;
const HOLDERS: u32 = 24;

#[test]
fn guarantees_hold_under_faults() {
    configured_chaos(&[]);
}

#[test]
#[ignore = "a deposed Go leader may still acknowledge a keep-alive"]
fn guarantees_hold_beside_go_members() {
    if peer("etcd-3.5.16/etcd").is_some() {
        configured_chaos(&[0]);
        configured_chaos(&[0, 1]);
    }
}

#[test]
#[ignore = "validates the checkers, not Quorate"]
fn go_etcd_passes_checkers() {
    if peer("etcd-3.5.16/etcd").is_some() {
        chaos(&[0, 1, 2], 4_000, 1, 1);
    }
}

fn configured_chaos(originals: &'static [usize]) {
    let operations = u64::from(count("QUORATE_CHAOS_OPERATIONS", 10_000));
    chaos(originals, operations, count("QUORATE_CHAOS_KILLS", 2), count("QUORATE_CHAOS_PARTITIONS", 1));
}

fn chaos(originals: &'static [usize], operations: u64, kills: u32, partitions: u32) {
    let _permit = LoadPermit::acquire();
    let default_seed = SystemTime::now().duration_since(UNIX_EPOCH).expect("clock is after the Unix epoch").subsec_nanos();
    let seed = u64::from(count("QUORATE_CHAOS_SEED", default_seed));
    eprintln!(
        "chaos: Go {originals:?}, {operations} operations, {kills} kills, {partitions} partitions, QUORATE_CHAOS_SEED={seed}"
    );

    let mut cluster = Cluster::start(Spec {
        originals,
        network: Network::Proxy,
        // With the lossy disk, a kill discards unsynced writes. Only the test build has it.
        environment: if std::env::var_os("QUORATE_TEST_BINARY").is_some() { &[] } else { &[("QUORATE_TEST_DISK", "lossy")] },
        ..Spec::new(Product::Etcd)
    });
    let endpoints = cluster.addresses.iter().map(|address| format!("http://{address}")).collect();
    let context = Arc::new(TestContext::new(endpoints, seed, operations));
    let clients = Clients::start(&context);
    faults::inject(&mut cluster, originals, kills, partitions, &context);
    clients.finish(&context);
    let summary = verify::check(&context);
    eprintln!("{}", summary.unwrap_or_else(|violation| panic!("QUORATE_CHAOS_SEED={seed}: {violation}")));
}

/// The client tasks, which run on a dedicated thread.
struct Clients {
    executor: Executor,
    workload: Vec<JoinHandle<()>>,
    holders: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
    compactor: JoinHandle<()>,
}

impl Clients {
    fn start(context: &Arc<TestContext>) -> Clients {
        let executor = Executor::start("clients");
        let runtime = executor.handle();
        let keys = Arc::new(KeyAllocator(AtomicU32::new(FIRST_KEY)));
        let workload = (0..CLIENTS).map(|number| runtime.spawn(workload::client(number, context.clone()))).collect();
        let holders = (0..HOLDERS).map(|number| runtime.spawn(holders::holder(number, keys.clone(), context.clone()))).collect();
        let watcher = |number: usize, history: WatchHistory, start_after: u64| {
            let context = context.clone();
            runtime.spawn(async move {
                let mut history = history;
                while context.invoked.load(Ordering::Relaxed) < start_after {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                if start_after > 0 {
                    history.start = (context.audited.load(Ordering::SeqCst) - 2_000).max(1);
                }
                watchers::watcher(number as u32, history, number == 0, context).await;
            })
        };
        let mut watchers: Vec<JoinHandle<()>> =
            watch_histories().into_iter().enumerate().map(|(number, history)| watcher(number, history, 0)).collect();
        // Watchers that join later and start from a past revision.
        for late in 1..8 {
            let history = watch_all(&format!("late {late}"));
            watchers.push(watcher(100 + late, history, context.operations * late as u64 / 8));
        }
        let compactor = runtime.spawn(workload::compactor(context.clone()));
        Clients { executor, workload, holders, watchers, compactor }
    }

    /// Waits for the workload to finish, stops the other clients, and lets the watchers catch up.
    fn finish(self, context: &Arc<TestContext>) {
        let Clients { executor, workload, holders, watchers, compactor } = self;
        let runtime = executor.handle();
        let join = |name: &str, tasks: Vec<JoinHandle<()>>, seconds: u64| {
            runtime.block_on(async {
                let all = async {
                    for task in tasks {
                        task.await.expect("join client task");
                    }
                };
                let outcome = tokio::time::timeout(Duration::from_secs(seconds), all).await;
                outcome.unwrap_or_else(|_| panic!("{name} did not finish within {seconds} s"));
            });
        };
        join("clients", workload, 600);
        context.stopping.store(true, Ordering::SeqCst);
        join("lease holders", holders, 60);
        join("the compactor", vec![compactor], 60);
        runtime.block_on(verify::settle(context));
        join("watchers", watchers, 120);
    }
}

fn watch_all(name: &str) -> WatchHistory {
    WatchHistory {
        name: name.into(),
        from: 0,
        to: Key::MAX / 100,
        prev_kv: true,
        puts: true,
        deletes: true,
        start: 1,
        ..WatchHistory::default()
    }
}

/// The first is the audit watcher, which receives every event from revision 1.
fn watch_histories() -> Vec<WatchHistory> {
    let all = watch_all("everything");
    vec![
        all.clone(),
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
        WatchHistory { name: "leases".into(), from: FIRST_KEY, to: LAST_KEY, ..all },
    ]
}

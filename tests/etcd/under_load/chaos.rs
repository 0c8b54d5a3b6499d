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
//! With `--ignored`, a shorter run against Go etcd confirms that the checks require no more than etcd guarantees.

pub mod ending;
pub mod engine;
pub mod faults;
pub mod forged;
pub mod holders;
pub mod leased;
pub mod linear;
pub mod load;
pub mod model;
pub mod proxy;
pub mod scene;
pub mod sockets;
pub mod watched;
pub mod watchers;
pub mod wire;

use self::engine::Engine;
use self::faults::Faults;
use self::holders::{FIRST_KEY, Keys, LAST_KEY};
use self::load::KEYS;
use self::model::Key;
use self::proxy::{Door, MEMBERS, Network};
use self::scene::Scene;
use self::watched::Watched;
use crate::etcd::under_load::Quiet;
use crate::support::{Addresses, Cluster, Kind, count, free_ports, peer};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::JoinHandle;

const CLIENTS: u32 = 32;
const HOLDERS: u32 = 24;

#[test]
fn nothing_that_clients_were_told_is_taken_back() {
    let operations = u64::from(count("QUORATE_CHAOS_OPERATIONS", 10_000));
    chaos(Kind::Quorate, operations, count("QUORATE_CHAOS_KILLS", 2), count("QUORATE_CHAOS_PARTITIONS", 1));
}

#[test]
#[ignore = "validates the checkers, not Quorate; a paused Go leader may expire a lease early"]
fn go_etcd_keeps_its_word() {
    if peer("etcd-3.5.16/etcd").is_some() {
        chaos(Kind::Go, 4_000, 1, 1);
    }
}

fn chaos(kind: Kind, operations: u64, kills: u32, partitions: u32) {
    let _alone = Quiet::wait();
    let by_time = SystemTime::now().duration_since(UNIX_EPOCH).expect("clock is after the Unix epoch").subsec_nanos();
    let seed = u64::from(count("QUORATE_CHAOS_SEED", by_time));
    eprintln!("chaos: {kind:?}, {operations} operations, {kills} kills, {partitions} partitions, QUORATE_CHAOS_SEED={seed}");
    let (mut faults, endpoints) = open(kind, seed);
    let scene = Arc::new(Scene::new(endpoints, seed, operations));
    let clients = Clients::start(&scene);
    faults.run(kills, partitions, &scene);
    clients.finish(&mut faults, &scene);
    let said = ending::check(&scene, &faults);
    eprintln!("{}", said.unwrap_or_else(|wrong| panic!("QUORATE_CHAOS_SEED={seed}: {wrong}")));
}

/// Starts a cluster behind the test proxy.
fn open(kind: Kind, seed: u64) -> (Faults, Vec<String>) {
    let ports = free_ports(2 * MEMBERS);
    let pids: Arc<[AtomicU32; MEMBERS]> = Arc::default();
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let mut doors = Vec::new();
    let mut door = |member: usize, port: u16, of_peers: bool| {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("bind listener");
        let known = listener.local_addr().expect("get local address").port();
        doors.push(Door { listener, port, member, of_peers });
        url(known)
    };
    let addresses: Vec<Addresses> = (0..MEMBERS)
        .map(|member| Addresses {
            listen_client: url(ports[2 * member]),
            listen_peer: url(ports[2 * member + 1]),
            client: door(member, ports[2 * member], false),
            peer: door(member, ports[2 * member + 1], true),
        })
        .collect();
    let endpoints = addresses.iter().map(|addresses| addresses.client.clone()).collect();
    let network = Network::open(doors, &pids);
    // With the lossy disk, a kill discards unsynced writes.
    let mut cluster = Cluster::assemble(&[kind; MEMBERS], &addresses, &[], &[("QUORATE_TEST_DISK", "lossy")]);
    for (member, pid) in cluster.members.iter_mut().zip(pids.iter()) {
        member.spawn();
        pid.store(member.pid(), Ordering::SeqCst);
    }
    cluster.wait_healthy();
    (Faults::new(cluster, network, pids, seed), endpoints)
}

/// The client tasks, which run on a dedicated thread.
struct Clients {
    engine: Engine,
    load: Vec<JoinHandle<()>>,
    holders: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
    compactor: JoinHandle<()>,
}

impl Clients {
    fn start(scene: &Arc<Scene>) -> Clients {
        let engine = Engine::start("clients");
        let runtime = engine.handle();
        let keys = Arc::new(Keys(AtomicU32::new(FIRST_KEY)));
        let load = (0..CLIENTS).map(|number| runtime.spawn(load::client(number, scene.clone()))).collect();
        let holders = (0..HOLDERS).map(|number| runtime.spawn(holders::holder(number, keys.clone(), scene.clone()))).collect();
        let watcher = |number: usize, watched: Watched, begin: u64| {
            let scene = scene.clone();
            runtime.spawn(async move {
                let mut watched = watched;
                while scene.called.load(Ordering::Relaxed) < begin {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                if begin > 0 {
                    watched.start = (scene.audited.load(Ordering::SeqCst) - 2_000).max(1);
                }
                watchers::watcher(number as u32, watched, number == 0, scene).await;
            })
        };
        let mut watchers: Vec<JoinHandle<()>> =
            watched().into_iter().enumerate().map(|(number, watched)| watcher(number, watched, 0)).collect();
        // Watchers that join later and start from a past revision.
        for late in 1..8 {
            let watched = everything(&format!("late {late}"));
            watchers.push(watcher(100 + late, watched, scene.operations * late as u64 / 8));
        }
        let compactor = runtime.spawn(load::compactor(scene.clone()));
        Clients { engine, load, holders, watchers, compactor }
    }

    /// Waits for the workload to finish, stops the other clients, and lets the watchers catch up.
    fn finish(self, faults: &mut Faults, scene: &Arc<Scene>) {
        let Clients { engine, load, holders, watchers, compactor } = self;
        let runtime = engine.handle();
        let join = |what: &str, tasks: Vec<JoinHandle<()>>, seconds: u64| {
            runtime.block_on(async {
                let all = async {
                    for task in tasks {
                        task.await.expect("join client task");
                    }
                };
                let outcome = tokio::time::timeout(Duration::from_secs(seconds), all).await;
                outcome.unwrap_or_else(|_| panic!("{what} did not finish within {seconds} s"));
            });
        };
        join("clients", load, 600);
        faults.heal();
        scene.over.store(true, Ordering::SeqCst);
        join("lease holders", holders, 60);
        join("the compactor", vec![compactor], 60);
        runtime.block_on(ending::settle(scene));
        join("watchers", watchers, 120);
    }
}

fn everything(name: &str) -> Watched {
    Watched {
        name: name.into(),
        from: 0,
        to: Key::MAX / 100,
        before: true,
        puts: true,
        deletes: true,
        start: 1,
        ..Watched::default()
    }
}

/// The first is the audit watcher, which receives every event from revision 1.
fn watched() -> Vec<Watched> {
    let all = everything("everything");
    vec![
        all.clone(),
        Watched { name: "hot keys".into(), to: 10, ..all.clone() },
        Watched { name: "one key".into(), from: 3, to: 4, ..all.clone() },
        Watched { name: "deletions".into(), puts: false, ..all.clone() },
        Watched { name: "puts without prev_kv".into(), from: KEYS, to: 2 * KEYS, deletes: false, before: false, ..all.clone() },
        Watched { name: "leases".into(), from: FIRST_KEY, to: LAST_KEY, ..all },
    ]
}

//! Benchmark of a large tree. Run with `cargo test --release -p znodes speed:: -- --ignored
//! --nocapture`.

use crate::support::{Leader, ME, SESSION, create, ephemeral, set};
use consensus::{Rng, StateMachine};
use std::hint::black_box;
use std::time::{Duration, Instant};
use znodes::{AddMode, OpResponse, Query, QueryOp, Settings, Tree, Watches, WriteOp};

const NODES: u64 = 320_000;
const ROUNDS: u64 = 1_000_000;
/// About half of the per-session limit.
const EPHEMERALS: u64 = 40_000;

fn path(number: u64) -> String {
    format!("/bench/n{number:010}")
}

fn rss_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap_or("VmRSS: 0 kB");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).unwrap_or(0)
}

fn report_per_op(label: &str, count: u64, elapsed: Duration) {
    println!("{label:<40} {:>8.0} ns", elapsed.as_nanos() as f64 / count as f64);
}

#[test]
#[ignore = "benchmark"]
fn benchmark_large_tree() {
    let before = rss_kib();
    let mut leader = Leader::new(Settings { hash_seed: 7, ..Settings::default() });
    leader.execute(create("/bench", "")).unwrap();
    let data = "x".repeat(256);
    let start = Instant::now();
    for number in 0..NODES {
        leader.execute(create(&path(number), &data)).unwrap();
        leader.log.clear();
        leader.events.clear();
    }
    report_per_op("create, prepared and applied", NODES, start.elapsed());
    println!("{NODES} nodes of 256 bytes: {} MiB", (rss_kib() - before) / 1024);

    let mut rng = Rng::new(1);
    let mut prepare_time = Duration::ZERO;
    let mut apply_time = Duration::ZERO;
    for _ in 0..ROUNDS / 1_000 {
        let requests: Vec<_> = (0..1_000)
            .map(|_| {
                let op = set(&path(rng.below(NODES)), &data, -1);
                leader.request(SESSION, &[], op)
            })
            .collect();
        let start = Instant::now();
        let txns: Vec<_> =
            requests.into_iter().map(|request| leader.prepare(ME, request)).collect();
        prepare_time += start.elapsed();
        leader.log.clear();
        let start = Instant::now();
        for txn in txns {
            black_box(leader.apply(txn)).unwrap();
        }
        apply_time += start.elapsed();
        leader.events.clear();
    }
    report_per_op("setData, prepared, 1,000 outstanding", ROUNDS, prepare_time);
    report_per_op("setData, applied", ROUNDS, apply_time);

    let mut read_time = Duration::ZERO;
    for _ in 0..ROUNDS / 1_000 {
        let queries: Vec<_> = (0..1_000)
            .map(|_| Query {
                session: SESSION,
                ids: vec![],
                op: QueryOp::GetData { path: path(rng.below(NODES)) },
            })
            .collect();
        let start = Instant::now();
        for query in queries {
            assert!(matches!(black_box(leader.tree.read(query)), Ok(OpResponse::Data { .. })));
        }
        read_time += start.elapsed();
    }
    report_per_op("getData", ROUNDS, read_time);
    println!("RSS growth after reads: {} MiB", (rss_kib() - before) / 1024);

    let start = Instant::now();
    let children = leader.read(QueryOp::GetChildren { path: "/bench".into() });
    report_per_op("getChildren, per child", NODES, start.elapsed());
    drop(children);

    let start = Instant::now();
    let mut cursor = leader.tree.begin_snapshot();
    println!("snapshot: started in {:?}", start.elapsed());
    let mut longest = Duration::ZERO;
    let mut bytes = 0;
    let mut chunks = Vec::new();
    let start = Instant::now();
    loop {
        let chunk_start = Instant::now();
        let Some(chunk) = leader.tree.snapshot_chunk(&mut cursor, 64 << 10) else { break };
        longest = longest.max(chunk_start.elapsed());
        bytes += chunk.len();
        chunks.push(chunk);
    }
    println!(
        "snapshot: {} MiB in {:?}, slowest 64 KiB chunk {longest:?}",
        bytes >> 20,
        start.elapsed()
    );
    leader.tree.end_snapshot(cursor);
    let start = Instant::now();
    let restored =
        Tree::restore_with(leader.tree.settings().clone(), &mut chunks.into_iter()).unwrap();
    println!("restore: {:?}", start.elapsed());
    assert_eq!(restored.digest(), leader.tree.digest());

    for number in 0..EPHEMERALS {
        leader.execute(ephemeral(&path(NODES + number))).unwrap();
        leader.log.clear();
    }
    leader.events.clear();
    let request = leader.request(SESSION, &[], WriteOp::CloseSession);
    let start = Instant::now();
    let close = leader.prepare(ME, request);
    report_per_op("closeSession prepare, per ephemeral", EPHEMERALS, start.elapsed());
    let start = Instant::now();
    leader.apply(close).unwrap();
    report_per_op("closeSession apply, per ephemeral", EPHEMERALS, start.elapsed());
    let mut watches: Watches<u32> = Watches::new();
    watches.add("/", 1, AddMode::PersistentRecursive);
    let start = Instant::now();
    for event in &leader.events {
        watches.fire(1, std::slice::from_ref(event), black_box(&mut znodes::Triggered::default()));
    }
    report_per_op("closeSession, per event (one watcher)", EPHEMERALS, start.elapsed());

    let mut watches: Watches<u32> = Watches::new();
    let start = Instant::now();
    for number in 0..100_000 {
        watches.watch_data(&path(number), (number % 1_000) as u32);
    }
    report_per_op("watch registration", 100_000, start.elapsed());
}

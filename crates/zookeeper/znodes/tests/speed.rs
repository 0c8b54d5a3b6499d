//! Benchmark of a large tree. Run with `cargo test --release -p znodes speed:: -- --ignored --nocapture`.

use crate::support::{Leader, ME, SESSION, create, ephemeral, set};
use consensus::{Chance, StateMachine};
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

fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap_or("VmRSS: 0 kB");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).unwrap_or(0)
}

fn each(what: &str, count: u64, took: Duration) {
    println!("{what:<40} {:>8.0} ns", took.as_nanos() as f64 / count as f64);
}

#[test]
#[ignore = "benchmark"]
fn measure() {
    let before = resident();
    let mut leader = Leader::new(Settings { hash_seed: 7, ..Settings::default() });
    leader.ask(create("/bench", "")).unwrap();
    let data = "x".repeat(256);
    let begun = Instant::now();
    for number in 0..NODES {
        leader.ask(create(&path(number), &data)).unwrap();
        leader.log.clear();
        leader.events.clear();
    }
    each("create, prepared and applied", NODES, begun.elapsed());
    println!("{NODES} nodes of 256 bytes: {} MiB", (resident() - before) / 1024);

    let mut chance = Chance::new(1);
    let (mut preparing, mut applying) = (Duration::ZERO, Duration::ZERO);
    for _ in 0..ROUNDS / 1_000 {
        let requests: Vec<_> = (0..1_000)
            .map(|_| {
                let op = set(&path(chance.below(NODES)), &data, -1);
                leader.request(SESSION, &[], op)
            })
            .collect();
        let begun = Instant::now();
        let txns: Vec<_> = requests.into_iter().map(|request| leader.prepare(ME, request)).collect();
        preparing += begun.elapsed();
        leader.log.clear();
        let begun = Instant::now();
        for txn in txns {
            black_box(leader.apply(txn)).unwrap();
        }
        applying += begun.elapsed();
        leader.events.clear();
    }
    each("setData, prepared, 1,000 outstanding", ROUNDS, preparing);
    each("setData, applied", ROUNDS, applying);

    let mut reading = Duration::ZERO;
    for _ in 0..ROUNDS / 1_000 {
        let queries: Vec<_> = (0..1_000)
            .map(|_| Query { session: SESSION, ids: vec![], op: QueryOp::GetData { path: path(chance.below(NODES)) } })
            .collect();
        let begun = Instant::now();
        for query in queries {
            assert!(matches!(black_box(leader.tree.read(query)), Ok(OpResponse::Data { .. })));
        }
        reading += begun.elapsed();
    }
    each("getData", ROUNDS, reading);
    println!("RSS growth after reads: {} MiB", (resident() - before) / 1024);

    let begun = Instant::now();
    let children = leader.read(QueryOp::GetChildren { path: "/bench".into() });
    each("getChildren, per child", NODES, begun.elapsed());
    drop(children);

    let begun = Instant::now();
    let mut cursor = leader.tree.begin_snapshot();
    println!("snapshot: started in {:?}", begun.elapsed());
    let (mut longest, mut bytes, mut chunks) = (Duration::ZERO, 0, Vec::new());
    let begun = Instant::now();
    loop {
        let piece = Instant::now();
        let Some(chunk) = leader.tree.snapshot_chunk(&mut cursor, 64 << 10) else { break };
        longest = longest.max(piece.elapsed());
        bytes += chunk.len();
        chunks.push(chunk);
    }
    println!("snapshot: {} MiB in {:?}, slowest 64 KiB chunk {longest:?}", bytes >> 20, begun.elapsed());
    leader.tree.end_snapshot(cursor);
    let begun = Instant::now();
    let restored = Tree::restore_with(leader.tree.settings().clone(), &mut chunks.into_iter()).unwrap();
    println!("restore: {:?}", begun.elapsed());
    assert_eq!(restored.digest(), leader.tree.digest());

    for number in 0..EPHEMERALS {
        leader.ask(ephemeral(&path(NODES + number))).unwrap();
        leader.log.clear();
    }
    leader.events.clear();
    let request = leader.request(SESSION, &[], WriteOp::CloseSession);
    let begun = Instant::now();
    let end = leader.prepare(ME, request);
    each("closeSession prepare, per ephemeral", EPHEMERALS, begun.elapsed());
    let begun = Instant::now();
    leader.apply(end).unwrap();
    each("closeSession apply, per ephemeral", EPHEMERALS, begun.elapsed());
    let mut watches: Watches<u32> = Watches::new();
    watches.add("/", 1, AddMode::PersistentRecursive);
    let begun = Instant::now();
    for event in &leader.events {
        black_box(watches.fire(event, |_, _, _| true));
    }
    each("closeSession, per event (one watcher)", EPHEMERALS, begun.elapsed());

    let mut watches: Watches<u32> = Watches::new();
    let begun = Instant::now();
    for number in 0..100_000 {
        watches.watch_data(&path(number), (number % 1_000) as u32);
    }
    each("watch registration", 100_000, begun.elapsed());
}

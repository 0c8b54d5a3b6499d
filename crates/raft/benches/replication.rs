//! Measures the entries per second that three members take from proposal to apply, on one thread
//! and without network or disk.
//!
//! Messages are passed unencoded and writes complete immediately, so only the protocol's cost
//! remains. Uses the same allocator as the server.

use bytes::Bytes;
use consensus::{
    Configuration, Consensus, HardState, Input, Instant, NodeId, Output, Position, Role,
};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use raft::{Config, Decision, Message, Raft, Recovered};
use std::collections::VecDeque;
use std::hint::black_box;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Entry size for a 256-byte put.
const ENTRY_BYTES: usize = 300;

/// Entries between snapshots, as in the server. Each snapshot compacts the log.
const SNAPSHOT_ENTRIES: u64 = 100_000;

struct Member {
    raft: Raft,
    applied: u64,
    since_snapshot: u64,
}

/// A cluster with instant message delivery.
struct Cluster {
    members: Vec<Member>,
    wire: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    out: Vec<Output<Message, Decision>>,
}

impl Cluster {
    /// Creates three members and elects the first.
    fn new() -> Cluster {
        let ids = [NodeId(1), NodeId(2), NodeId(3)];
        let member = |id: NodeId| {
            let recovered = Recovered {
                hard_state: HardState::default(),
                base: Position::ZERO,
                terms: Vec::new(),
                last: 0,
                applied: Position::ZERO,
                configuration: Configuration::of(ids),
            };
            let raft = Raft::new(Config::new(id), recovered, id.0, Instant::ZERO);
            Member { raft, applied: 0, since_snapshot: 0 }
        };
        let members = ids.map(member).into();
        let mut cluster =
            Cluster { members, wire: VecDeque::new(), now: Instant::ZERO, out: Vec::new() };
        cluster.now = cluster.members[0].raft.deadline();
        cluster.step(0, Input::Timeout);
        cluster.settle();
        assert_eq!(cluster.members[0].raft.role(), Role::Leader);
        cluster
    }

    /// Steps one member and executes its outputs.
    fn step(&mut self, index: usize, input: Input<Message>) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut out = std::mem::take(&mut self.out);
            let member = &mut self.members[index];
            member.raft.step(self.now, input, &mut out);

            for output in out.drain(..) {
                match output {
                    Output::Send { to, message } => {
                        self.wire.push_back((member.raft.id(), to, message))
                    }
                    Output::Persist(persist) => {
                        inputs.push_back(Input::Persisted { ticket: persist.ticket });
                        black_box(persist);
                    }
                    Output::Apply { entries } => {
                        let position = entries.last().expect("Apply is never empty").position;
                        member.applied = position.index;
                        member.since_snapshot += entries.len() as u64;
                        black_box(entries);
                        inputs.push_back(Input::Applied { position });
                    }
                    _ => {}
                }
            }
            self.out = out;
        }
    }

    /// Delivers messages until none are in flight.
    fn settle(&mut self) {
        while let Some((from, to, message)) = self.wire.pop_front() {
            self.step(to.0 as usize - 1, Input::Receive { from, message });
        }
    }

    /// Proposes a batch and runs until all members have applied it.
    fn replicate(&mut self, commands: Vec<Bytes>) {
        let upto = self.members[0].applied + commands.len() as u64;
        // Advance the clock so that heartbeats fire occasionally.
        self.now = self.now + Duration::from_micros(50);
        self.step(0, Input::Propose { commands });
        self.settle();
        // Followers learn the commit index from the next append or heartbeat.
        assert!(
            self.members.iter().all(|member| member.applied >= upto),
            "a member did not apply the batch"
        );
        for member in &mut self.members {
            if member.since_snapshot >= SNAPSHOT_ENTRIES {
                member.since_snapshot = 0;
                let position = member.raft.committed();
                let snapshot = consensus::Snapshot {
                    position,
                    configuration: member.raft.configuration().clone(),
                };
                let input =
                    Input::SnapshotTaken { snapshot, cut: position.index.saturating_sub(5_000) };
                member.raft.step(self.now, input, &mut self.out);
                self.out.clear();
            }
        }
    }
}

fn replication(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("three members");
    let data = [7; ENTRY_BYTES];
    for size in [1_u64, 10, 100, 1000] {
        group.throughput(Throughput::Elements(size));
        group.bench_function(BenchmarkId::new("entries in batches of", size), |bencher| {
            let mut cluster = Cluster::new();
            // Requests are encoded before they reach the protocol, so measure freeing them but not
            // building them.
            let batch = || (0..size).map(|_| Bytes::copy_from_slice(&data)).collect::<Vec<_>>();
            bencher.iter_batched(
                batch,
                |commands| cluster.replicate(commands),
                criterion::BatchSize::SmallInput,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, replication);
criterion_main!(benches);

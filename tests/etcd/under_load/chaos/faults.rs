//! Fault injection: crashes, partitions, network delays and pauses.

use crate::etcd::under_load::chaos::context::{Rng, TestContext};
use crate::harness::proxy::{CLIENTS, Flow, Flows, MEMBERS, Network, OPEN};
use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::StatusRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use rustix::process::{Pid, Signal, kill_process};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tonic::transport::Endpoint;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// Kills one member, usually the leader, and restarts it.
    Kill,
    KillTwo,
    KillAll,
    Partition,
    /// Adds network latency.
    Slow,
    /// Suspends a member with SIGSTOP. It resumes with a stale view of time.
    Pause,
}

/// Number of injected faults of each kind.
#[derive(Default, Debug)]
pub struct FaultCounts {
    pub kills: u32,
    pub killed_processes: u32,
    pub partitions: u32,
    pub slowdowns: u32,
    pub pauses: u32,
}

/// Owns the cluster and its network, and injects faults into them.
pub struct FaultInjector {
    pub cluster: Cluster,
    pub network: Network,
    pub pids: Arc<[AtomicU32; MEMBERS]>,
    pub rng: Rng,
    pub counts: FaultCounts,
    runtime: tokio::runtime::Runtime,
}

impl FaultInjector {
    pub fn new(cluster: Cluster, network: Network, pids: Arc<[AtomicU32; MEMBERS]>, seed: u64) -> FaultInjector {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
        FaultInjector { cluster, network, pids, rng: Rng::new(seed, 4 << 32), counts: FaultCounts::default(), runtime }
    }

    /// Injects the given numbers of kills and partitions, plus some pauses and slowdowns, evenly spaced over the workload.
    pub fn run(&mut self, kills: u32, partitions: u32, context: &TestContext) {
        let mut plan: Vec<Fault> = (0..kills)
            .map(|kill| match kill % 5 {
                2 => Fault::KillTwo,
                4 => Fault::KillAll,
                _ => Fault::Kill,
            })
            .collect();
        plan.extend((0..partitions).map(|_| Fault::Partition));
        plan.extend((0..kills.div_ceil(3)).map(|_| Fault::Pause));
        plan.extend((0..partitions.div_ceil(3)).map(|_| Fault::Slow));
        for index in (1..plan.len()).rev() {
            plan.swap(index, self.rng.below(index as u64 + 1) as usize);
        }
        let interval = context.operations / (plan.len() as u64 + 1);
        for (index, fault) in plan.into_iter().enumerate() {
            wait_for_calls(interval * (index as u64 + 1), context);
            self.inject(fault);
            self.heal();
        }
    }

    fn inject(&mut self, fault: Fault) {
        let leader = self.leader().unwrap_or(0);
        let target = if self.rng.one_in(3) { (leader + 1) % MEMBERS } else { leader };
        let victims: &[usize] = match fault {
            Fault::Kill => &[target],
            Fault::KillTwo => &[target, (target + 1) % MEMBERS],
            Fault::KillAll => &[0, 1, 2],
            Fault::Partition => {
                let flows = self.partition(target);
                eprintln!("chaos: {}", DisplayFlows(&flows));
                self.network.set(flows);
                self.counts.partitions += 1;
                return self.hold_fault(1_500, 4_000);
            }
            Fault::Slow => {
                let delay = Duration::from_millis(1 + self.rng.below(30));
                eprintln!("chaos: delaying each chunk by {delay:?}");
                let mut flows = [[Flow::Slow(delay); MEMBERS + 1]; MEMBERS + 1];
                flows[CLIENTS] = OPEN[CLIENTS];
                self.network.set(flows);
                self.counts.slowdowns += 1;
                return self.hold_fault(1_000, 2_000);
            }
            Fault::Pause => {
                eprintln!("chaos: pausing m{}", target + 1);
                self.signal(target, Signal::STOP);
                self.counts.pauses += 1;
                self.hold_fault(500, 4_000);
                return self.signal(target, Signal::CONT);
            }
        };
        eprintln!("chaos: killing {victims:?}");
        for &victim in victims {
            self.signal(victim, Signal::KILL);
        }
        for &victim in victims {
            self.cluster.members[victim].kill();
        }
        self.counts.kills += 1;
        self.counts.killed_processes += victims.len() as u32;
        self.hold_fault(50, 1_500);
    }

    /// Chooses a random partition that involves `target`.
    fn partition(&mut self, target: usize) -> Flows {
        let flow = if self.rng.one_in(2) { Flow::Closed } else { Flow::Held };
        let others = (0..MEMBERS).filter(|&other| other != target);
        let mut flows = OPEN;
        match self.rng.below(5) {
            // Isolated from peers but reachable by clients, which must not get stale responses.
            0 => others.for_each(|other| (flows[target][other], flows[other][target]) = (flow, flow)),
            // Fully isolated.
            1 => (0..=CLIENTS)
                .filter(|&other| other != target)
                .for_each(|other| (flows[target][other], flows[other][target]) = (flow, flow)),
            // Outbound peer traffic is blocked.
            2 => others.for_each(|other| flows[target][other] = Flow::Held),
            // Inbound peer traffic is blocked.
            3 => others.for_each(|other| flows[other][target] = Flow::Held),
            // Partial partition: two members are disconnected, and the third reaches both.
            _ => {
                let other = (target + 1) % MEMBERS;
                (flows[target][other], flows[other][target]) = (flow, flow);
            }
        }
        flows
    }

    /// Keeps the current fault active for a random duration.
    fn hold_fault(&mut self, min_ms: u64, jitter_ms: u64) {
        std::thread::sleep(Duration::from_millis(min_ms + self.rng.below(jitter_ms)));
    }

    /// Removes all faults and waits until every member is healthy.
    pub fn heal(&mut self) {
        self.network.set(OPEN);
        for (member, pid) in self.cluster.members.iter_mut().zip(self.pids.iter()) {
            if !member.is_running() {
                member.spawn();
                pid.store(member.pid(), Ordering::SeqCst);
            }
        }
        self.cluster.wait_healthy();
    }

    fn signal(&self, member: usize, signal: Signal) {
        let pid = Pid::from_raw(self.cluster.members[member].pid() as i32).expect("valid PID");
        kill_process(pid, signal).expect("send signal");
    }

    /// Returns the member that claims leadership in the highest term.
    fn leader(&self) -> Option<usize> {
        self.runtime.block_on(async {
            let mut found: Option<(u64, usize)> = None;
            for (index, member) in self.cluster.members.iter().enumerate() {
                let endpoint = Endpoint::from_shared(member.client.clone()).expect("valid URL");
                let mut client = MaintenanceClient::new(endpoint.connect_lazy());
                let response = tokio::time::timeout(Duration::from_secs(1), client.status(StatusRequest {})).await;
                let Ok(Ok(status)) = response else { continue };
                let status = status.into_inner();
                let is_leader = status.header.is_some_and(|header| header.member_id == status.leader);
                if is_leader && found.is_none_or(|(term, _)| term < status.raft_term) {
                    found = Some((status.raft_term, index));
                }
            }
            found.map(|(_, index)| index)
        })
    }
}

/// Waits until `calls` operations have been invoked. Panics after 60 s without progress.
fn wait_for_calls(calls: u64, context: &TestContext) {
    let (mut before, mut since) = (0, Instant::now());
    loop {
        let invoked = context.invoked.load(Ordering::Relaxed);
        if invoked >= calls {
            return;
        }
        if invoked != before {
            (before, since) = (invoked, Instant::now());
        }
        assert!(
            since.elapsed() < Duration::from_secs(60),
            "no client progress for 60 s, at {invoked} of {} operations",
            context.operations
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}

struct DisplayFlows<'a>(&'a Flows);

impl fmt::Display for DisplayFlows<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |node: usize| if node == CLIENTS { "clients".to_owned() } else { format!("m{}", node + 1) };
        for (source, row) in self.0.iter().enumerate() {
            for (target, flow) in row.iter().enumerate().filter(|(_, flow)| **flow != Flow::Open) {
                write!(f, " {} -> {} {flow:?};", name(source), name(target))?;
            }
        }
        Ok(())
    }
}

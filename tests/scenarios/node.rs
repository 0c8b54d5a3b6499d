//! `raft-node`'s key-value example stays linearizable under faults.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_NODE_BINARY` | the example's binary, except on the lossy disk | the test build |
//! | `QUORATE_NODE_SECONDS` | duration of the random faults that follow the fixed ones | 0 |
//! | `QUORATE_FAULTS_SEED` | seed of the random faults | 1 |

use crate::harness::proxy::Proxy;
use crate::harness::{Cut, Disk, Fault, FileSystem, NodeDisk, Nodes, Product, Registers, Spec};
use crate::support::{count, quorate_binary, stderr_text, wait};
use consensus::Rng;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

/// Number of writes that prove a member's progress. It exceeds the responses that can be in flight.
const PROGRESS_WRITES: usize = 5;
/// Number of random faults between two checks of the history.
const FAULTS_PER_ROUND: usize = 10;

const FAULTS: [Fault; 9] = [
    Fault::Kill,
    Fault::Restart,
    Fault::PowerCut,
    Fault::Pause,
    Fault::Drop(Cut::Partition),
    Fault::Hold(Cut::Partition),
    Fault::Close(Cut::Partition),
    Fault::Hold(Cut::InboundLoss),
    Fault::Hold(Cut::OutboundLoss),
];

#[test]
fn survives_kills_and_replaces_a_member() {
    let Some(nodes) = Nodes::start(NodeDisk::Shared, None) else { return };
    let mut round = Round::start(nodes);

    // A busy machine can cause an unrelated leader change just before the kill.
    assert!(
        (0..5).any(|_| round.why_names_killed_leader()),
        "`quorate why` did not name the dead leader"
    );
    round.fail_all(Fault::Kill);
    round.replace(round.leader());
    round.finish();
}

#[test]
fn survives_partitions_and_power_cuts() {
    survive_faults(NodeDisk::Lossy);
}

#[test]
#[ignore = "needs root; run by `cargo xtask prove node`"]
fn survives_power_cuts_of_real_file_systems() {
    // The spec only provides the namespaces.
    let disk = Disk::Volumes { file_systems: FileSystem::REAL, mebibytes: Nodes::MEBIBYTES };
    Spec { disk, ..Spec::on_hosts(Product::Etcd) }.enter(|| survive_faults(NodeDisk::Volumes));
}

fn survive_faults(disk: NodeDisk) {
    let Some(nodes) = Nodes::start(disk, Some(Proxy::new())) else { return };
    let mut round = Round::start(nodes);
    round.partition_until_rejection(round.leader());
    for fault in [Fault::PowerCut, Fault::Close(Cut::Partition), Fault::Pause, Fault::Kill] {
        round.fail_one(fault, round.leader());
    }
    round.fail_all(Fault::PowerCut);
    round.replace(round.leader());
    round.fail_all(Fault::PowerCut);
    let mut nodes = round.finish();

    let mut rng = Rng::new(count("QUORATE_FAULTS_SEED", 1).into());
    let deadline = Instant::now() + Duration::from_secs(count("QUORATE_NODE_SECONDS", 0).into());
    while Instant::now() < deadline {
        let mut round = Round::start(nodes);
        (0..FAULTS_PER_ROUND).for_each(|_| round.random_fault(&mut rng));
        nodes = round.finish();
    }
}

/// Faults under one history. After each, all members must acknowledge writes again.
struct Round {
    clients: Registers,
    nodes: Nodes,
}

impl Round {
    fn start(nodes: Nodes) -> Round {
        let round = Round { clients: Registers::start(&nodes), nodes };
        round.expect_recovery();
        round
    }

    fn random_fault(&mut self, rng: &mut Rng) {
        let member = if rng.one_in(1, 2) {
            self.leader()
        } else {
            rng.below(Nodes::ALL.len() as u64) as usize
        };
        match rng.below(16) {
            0 => self.partition_until_rejection(member),
            1 => self.fail_all(Fault::Kill),
            2..=4 => self.fail_all(Fault::PowerCut),
            5 | 6 => {
                // A long-running process omits repeated snapshot transfers from its journal.
                self.fail_all(Fault::Kill);
                self.replace(member);
            }
            _ => self.fail_one(FAULTS[rng.below(FAULTS.len() as u64) as usize], member),
        }
    }

    /// The fault lasts until the other members serve under a leader of their own.
    fn fail_one(&mut self, fault: Fault, member: usize) {
        println!("{fault:?} of member {}", self.nodes.id(member));
        self.nodes
            .endure(fault, &[member], |nodes| expect_service_without(nodes, &self.clients, member));
        self.expect_recovery();
    }

    fn fail_all(&mut self, fault: Fault) {
        println!("{fault:?} of all members");
        self.nodes.endure(fault, &Nodes::ALL, |_| {});
        self.expect_recovery();
    }

    /// The proxy delivers the member's messages after the partition, so a rejected write that was
    /// sent would become visible.
    fn partition_until_rejection(&mut self, member: usize) {
        println!("Long partition of member {}", self.nodes.id(member));
        self.nodes.endure(Fault::Hold(Cut::Partition), &[member], |nodes| {
            expect_service_without(nodes, &self.clients, member);
            nodes.wait_for_response(member, "leader", "none");
            self.clients.expect_rejection(nodes, member);
        });
        self.expect_recovery();
    }

    fn replace(&mut self, member: usize) {
        println!("Replacement of member {}", self.nodes.id(member));
        // After the next snapshots, no log has this key's entry.
        let key = format!("before{}", self.nodes.id(member));
        self.nodes.wait_for_response(member, &format!("put {key} kept"), "ok");
        self.clients.expect_progress(&Nodes::ALL, Nodes::SNAPSHOT_ENTRIES);

        self.nodes.replace(member);
        self.nodes.wait_for_response(member, &format!("get {key}"), "value kept");
        let survivors = Nodes::all_but(member);
        let event = format!(r#"{{"kind":"sending_snapshot","peer":"m{}""#, self.nodes.id(member));
        wait(&format!("{event} in a journal"), || {
            survivors.iter().any(|&sender| self.journal(sender).contains(&event))
        });

        // Every quorum now needs the new member.
        self.fail_one(Fault::Kill, survivors[0]);
    }

    fn why_names_killed_leader(&mut self) -> bool {
        let leader = self.leader();
        self.fail_one(Fault::Kill, leader);

        let dirs = Nodes::ALL.map(|member| self.nodes.dir(member));
        let output = Command::new(quorate_binary())
            .args(["why", "--all"])
            .args(dirs)
            .output()
            .expect("run quorate why");
        assert!(output.status.success(), "{}", stderr_text(&output));
        let explanation = String::from_utf8_lossy(&output.stdout);
        println!("{explanation}");
        explanation.contains(&format!("m{}'s process died", self.nodes.id(leader)))
    }

    fn finish(self) -> Nodes {
        let report = self.clients.finish(&self.nodes);
        report.assert_clean();
        println!("The history of {} writes is linearizable.", report.writes);
        self.nodes
    }

    fn leader(&self) -> usize {
        self.nodes.leader(&Nodes::ALL)
    }

    fn expect_recovery(&self) {
        self.clients.expect_progress(&Nodes::ALL, PROGRESS_WRITES);
    }

    fn journal(&self, member: usize) -> String {
        let files = ["journal.old", "journal"]
            .map(|name| fs::read(self.nodes.dir(member).join(name)).unwrap_or_default());
        String::from_utf8_lossy(&files.concat()).into_owned()
    }
}

fn expect_service_without(nodes: &Nodes, clients: &Registers, member: usize) {
    let others = Nodes::all_but(member);
    nodes.leader(&others);
    clients.expect_progress(&others, PROGRESS_WRITES);
}

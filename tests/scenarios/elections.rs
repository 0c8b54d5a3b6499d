//! Leaders fail under 100 writers with real client libraries and no retries. No client of a
//! surviving member may notice.
//!
//! Each program takes the number of writers and the members as arguments, and reads commands:
//!
//! ```text
//!   excuse MEMBER    the clients of this member may fail until the next check
//!   check            waits until every writer has completed a new write, and prints the errors, suspensions and duplicates
//! ```

use crate::harness::process::Program;
use crate::harness::{Cluster, Cut, Fault, Product, SAMPLE_TIMEOUTS, Spec, for_both_products};
use crate::support::zookeeper::{java, python};
use crate::support::{count, peer};
use std::time::Duration;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/scenarios/elections");

for_both_products! {
    #[ignore = "run by `cargo xtask prove elections`"]
    clients_notice_no_election,
}

fn clients_notice_no_election(product: Product) {
    let Some(etcd3) = peer("python-etcd3").filter(|_| Product::ZooKeeper.has_original()) else {
        return;
    };
    let observers = product.select(0, 1);
    Spec { size: 3 + observers, observers, settings: SAMPLE_TIMEOUTS, ..Spec::on_hosts(product) }
        .run(|mut cluster| {
            let mut script = python(
                &format!("{PROGRAMS}/writers.py"),
                &product.select(["etcd3", "100"], ["kazoo", "50"]),
            );
            let programs = if product == Product::Etcd {
                vec![Program::spawn(
                    script.env("PYTHONPATH", etcd3).args(cluster.members.etcd().endpoints()),
                )]
            } else {
                let mut curator = java("curator-5.7.1", &[], &format!("{PROGRAMS}/Writers.java"));
                [&mut script, curator.arg("50")]
                    .map(|command| Program::spawn(command.args(&cluster.addresses)))
                    .into()
            };
            fail_leaders(&mut cluster, programs);
        });
}

fn fail_leaders(cluster: &mut Cluster, mut programs: Vec<Program>) {
    assert_eq!(Program::command_all(&mut programs, "check"), "");
    let faults = [Fault::Kill, Fault::DeadHost, Fault::Pause, Fault::Drop(Cut::Isolation)]
        .into_iter()
        .cycle();
    for (round, fault) in faults.take(count("QUORATE_LEADER_FAILURES", 100) as usize).enumerate() {
        let leader = cluster.wait_until_serving();
        if matches!(fault, Fault::Kill | Fault::DeadHost) {
            Program::command_all(&mut programs, &format!("excuse {leader}"));
        }
        fault.endure(
            cluster,
            &[leader],
            Duration::from_secs(if fault == Fault::Pause { 3 } else { 1 }),
        );

        cluster.wait_until_serving();
        let problems = Program::command_all(&mut programs, "check");
        assert!(
            problems.is_empty(),
            "round {round}, {fault} of member {leader}:\n{problems}{}",
            cluster.log_tails(&cluster.all(), 80)
        );
    }
}

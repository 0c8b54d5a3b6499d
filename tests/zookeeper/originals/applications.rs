//! ClickHouse and Flink through failures of the ensemble's leader. Run with
//! `cargo xtask prove clickhouse flink`.
//!
//! The drivers in `tests/zookeeper/applications` run the applications and check their state.

use crate::harness::{Cluster, Fault, Product, SAMPLE_TIMEOUTS, Spec};
use crate::support::zookeeper::{Ensemble, assert_equal_trees, python};
use crate::support::{peer, wait};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn clickhouse_replicas_have_every_acknowledged_row_exactly_once() {
    spec()
        .run(|cluster| run_through_leader_failures(cluster, "clickhouse", &["clickhouse-18.16.1"]));
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn flink_keeps_checkpointing_and_a_standby_recovers_the_job() {
    spec().run(|cluster| run_through_leader_failures(cluster, "flink", &["flink-2.3.0", "java"]));
}

fn spec() -> Spec<'static> {
    Spec { settings: SAMPLE_TIMEOUTS, ..Spec::on_hosts(Product::ZooKeeper) }
}

/// Injects each fault twice: alone, and together with a crash of the application's own leader.
fn run_through_leader_failures(mut cluster: Cluster, application: &str, peers: &[&str]) {
    let mut driver = Driver::start(application, peers, cluster.members.zookeeper());
    driver.execute("progress");
    for with_failover in [false, true] {
        for fault in [Fault::Kill, Fault::Pause, Fault::Restart] {
            let leader = cluster.leader();
            println!("{fault} of {}", cluster.name(leader));
            let injected = fault.inject(&mut cluster, &[leader]);
            if with_failover {
                driver.execute("failover");
            }
            driver.execute("progress");
            injected.repair(&mut cluster);
            wait("the old leader to follow", || {
                cluster.members.serves(leader) && !cluster.members.leads(leader)
            });
            cluster.wait_until_serving();
            driver.execute("progress");
        }
    }
    driver.execute("verify");
    drop(driver);
    let ensemble = cluster.members.zookeeper();
    let leader = &ensemble.servers[ensemble.leader()];
    wait("the application's sessions to expire", || {
        leader.metric("zk_ephemerals_count").as_deref() == Some("0")
    });
    assert_equal_trees(ensemble);
}

struct Driver(Child);

impl Driver {
    fn start(application: &str, peers: &[&str], ensemble: &Ensemble) -> Driver {
        let mut command =
            python(&format!("../applications/{application}.py"), &[&ensemble.hosts()]);
        command.args(
            peers
                .iter()
                .map(|name| peer(name).expect("`cargo xtask prove` fetches the application")),
        );
        Driver(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3"))
    }

    /// Calls a method of `Application` in `driver.py`. The driver exits if a check fails.
    fn execute(&mut self, command: &str) {
        writeln!(self.0.stdin.as_mut().expect("stdin is piped"), "{command}")
            .expect("write to the driver");
        let response =
            BufReader::new(self.0.stdout.as_mut().expect("stdout is piped")).lines().next();
        let response = response.unwrap_or_else(|| panic!("the driver failed in `{command}`"));
        println!("  {command}: {}", response.expect("read the driver's response"));
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // `wait` closes the driver's input, which makes the driver kill the application and exit.
        let _ = self.0.wait();
    }
}

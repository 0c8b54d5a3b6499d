//! ClickHouse and Flink through failures of the ensemble's leader. Run with `cargo xtask prove clickhouse flink`.
//!
//! The drivers in `tests/zookeeper/applications` run the applications and check their state.

use crate::support::zookeeper::{Ensemble, Kind, Setup, assert_equal_trees, python};
use crate::support::{network, peer, signal, wait};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn clickhouse_replicas_have_every_acknowledged_row_exactly_once() {
    network::run(&HOSTS, || run_through_leader_failures("clickhouse", &["clickhouse-18.16.1"]));
}

#[test]
#[ignore = "run by `cargo xtask prove`"]
fn flink_keeps_checkpointing_and_a_standby_recovers_the_job() {
    network::run(&HOSTS, || run_through_leader_failures("flink", &["flink-2.3.0", "java"]));
}

const HOSTS: [&str; 3] = ["z1", "z2", "z3"];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Stop,
}

/// Injects each fault twice: alone, and together with a crash of the application's own leader.
fn run_through_leader_failures(application: &str, peers: &[&str]) {
    let setup = Setup { settings: &["tickTime=2000", "initLimit=10", "syncLimit=5"], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[Kind::Quorate; 3], &setup);
    let mut driver = Driver::start(application, peers, &ensemble);
    driver.execute("progress");
    for with_failover in [false, true] {
        for fault in [Fault::Kill, Fault::Pause, Fault::Stop] {
            let leader = ensemble.leader();
            let server = &mut ensemble.servers[leader];
            println!("{fault:?} {}", server.name);
            match fault {
                Fault::Kill => server.kill(),
                Fault::Pause => server.pause(),
                Fault::Stop => server.terminate(),
            }
            if with_failover {
                driver.execute("failover");
            }
            driver.execute("progress");
            match fault {
                Fault::Kill | Fault::Stop => server.spawn(),
                Fault::Pause => signal(server.pid(), Signal::CONT),
            }
            wait("the old leader to follow", || server.mode().as_deref() == Some("follower"));
            ensemble.wait_serving();
            driver.execute("progress");
        }
    }
    driver.execute("verify");
    drop(driver);
    let leader = &ensemble.servers[ensemble.leader()];
    wait("the application's sessions to expire", || leader.metric("zk_ephemerals_count").as_deref() == Some("0"));
    assert_equal_trees(&ensemble);
}

struct Driver(Child);

impl Driver {
    fn start(application: &str, peers: &[&str], ensemble: &Ensemble) -> Driver {
        let mut command = python(&format!("../applications/{application}.py"), &[&ensemble.hosts()]);
        command.args(peers.iter().map(|name| peer(name).expect("`cargo xtask prove` fetches the application")));
        Driver(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3"))
    }

    /// Calls a method of `Application` in `driver.py`. The driver exits if a check fails.
    fn execute(&mut self, command: &str) {
        writeln!(self.0.stdin.as_mut().expect("stdin is piped"), "{command}").expect("write to the driver");
        let response = BufReader::new(self.0.stdout.as_mut().expect("stdout is piped")).lines().next();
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

//! Compatibility tests for the etcd-client and zookeeper-client crates. Building them takes longer
//! than running the client tests of all other languages, so only `cargo xtask prove` runs them.

use crate::etcd::originals::clients as etcd_clients;
use crate::support::peer;
use crate::support::zookeeper::peers;
use crate::zookeeper::originals::clients as zookeeper_clients;
use std::process::Command;

#[test]
#[ignore = "takes minutes to build: `cargo xtask prove` runs it"]
fn etcd_client_crate_output_matches_go_etcd() {
    let Some(program) = peer("etcd-client-check") else { return };
    etcd_clients::assert_same_output(|| Command::new(&program), "balanced: balanced = 5");
}

#[test]
#[ignore = "takes minutes to build: `cargo xtask prove` runs it"]
fn zookeeper_client_crate_output_matches_java() {
    let Some(program) = peer("zookeeper-client-check").filter(|_| peers()) else { return };
    zookeeper_clients::assert_same_output("zookeeper-client", |ensemble| {
        let mut command = Command::new(&program);
        command.arg(ensemble.hosts());
        zookeeper_clients::run("zookeeper-client-check", command)
    });
}

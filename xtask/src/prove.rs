//! What a release is worth.

use crate::fuzz::fuzz;
use crate::incidents::incidents;
use crate::peers;
use crate::search::Effort;
use crate::shell::{cargo, run};
use crate::test::{all, cargo_test};
use std::time::{SystemTime, UNIX_EPOCH};

/// Go etcd's figures, ours when the leader dies and when it hangs; the same for ZooKeeper.
const FAILOVERS: [&[&str]; 6] = [
    &["--peer", "etcd"],
    &[],
    &["--hang"],
    &["--peer", "zookeeper", "--kills", "10"],
    &["--peer", "quorate-zookeeper"],
    &["--peer", "quorate-zookeeper", "--hang", "--kills", "4"],
];

/// Everything that must hold, for longer; Rust's clients; every sector of large logs, damaged in turn; libFuzzer; and the figures that
/// the README quotes.
pub(crate) fn prove() -> Result<(), String> {
    let mut stages = all(&Effort::RELEASE);
    stages.run("building Rust's clients", peers::client::build);
    let clients = ["--workspace", "--test", "processes"];
    stages.run("more clients", || cargo_test(&clients, &["--ignored", "rust_clients::", "an_older_etcdctl"], &[]));
    stages.run("incidents", || incidents(None));
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_secs()).to_string();
    stages.run("incidents, varied", || incidents(Some(&seed)));
    let storage = ["--workspace", "--test", "storage"];
    stages.run("damage in every sector", || cargo_test(&storage, &["--ignored", "--nocapture"], &[]));
    stages.run("libFuzzer", fuzz);
    stages.run("figures of failover", || FAILOVERS.iter().try_for_each(|more| bench_failover(more)));
    stages.report()
}

fn bench_failover(more: &[&str]) -> Result<(), String> {
    run(cargo("run").args(["--release", "--package", "quorate", "--quiet", "--", "bench", "failover"]).args(more))
}

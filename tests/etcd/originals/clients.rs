//! Compares Quorate with Go etcd through Python's etcd3 and aetcd and Node's etcd3. Each client
//! exercises puts, reads, watches from current, past and future revisions, leases, lock contention
//! and transactions.

use crate::support::{Cluster, Kind, peer};
use std::path::Path;
use std::process::Command;

/// Runs `command` with the endpoints of a new cluster, leader first.
fn run_client(mut command: Command, kind: Kind) -> String {
    let cluster = Cluster::start(&[kind; 3]);
    let leader = cluster.leader();
    command.args((0..3).map(|i| &cluster.members[(leader + i) % 3].client));
    let output = command.output().expect("run client");
    let transcript = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success(), "{kind:?}:\n{transcript}");
    transcript
}

/// Compares a client's output against both servers. `marker` is a line that proves the client ran
/// to completion.
pub fn assert_same_output(command: impl Fn() -> Command, marker: &str) {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let go = run_client(command(), Kind::Go);
    let ours = run_client(command(), Kind::Quorate);
    assert!(go.contains(marker), "{go}");
    let difference = go.lines().zip(ours.lines()).find(|(go, ours)| go != ours);
    assert!(go == ours, "first difference: {difference:?}\nGo etcd:\n{go}\nQuorate:\n{ours}");
}

fn source(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests").join(path)
}

fn python(library: &Path, program: &str) -> Command {
    let mut python = Command::new("python3");
    python.arg("-B").arg(source(program)).env("PYTHONPATH", library).env("PYTHONUNBUFFERED", "1");
    python
}

#[test]
fn python_etcd3_output_matches_go_etcd() {
    let Some(library) = peer("python-etcd3") else { return };
    assert_same_output(
        || python(&library, "etcd/python/etcd3_check.py"),
        "third, after a death: [True]",
    );
}

#[test]
fn python_aetcd_output_matches_go_etcd() {
    let Some(library) = peer("python-aetcd") else { return };
    assert_same_output(
        || python(&library, "etcd/python/aetcd_check.py"),
        "third, after a death: True",
    );
}

#[test]
fn node_etcd3_output_matches_go_etcd() {
    let Some(library) = peer("node-etcd3/node_modules") else { return };
    let command = || {
        let mut node = Command::new("node");
        node.arg(source("etcd/node/etcd3_check.cjs")).env("NODE_PATH", &library);
        node
    };
    assert_same_output(command, "leader: one, still");
}

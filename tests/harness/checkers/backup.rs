//! Restores the continuous backup, and compares it with the ledger.

use super::READ_TIMEOUT;
use crate::harness::report::{Finding, Outcome};
use crate::harness::{Cluster, Product, Spec};
use crate::support::zookeeper::succeeded;
use crate::support::{network, peer, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

/// The archive reaches the last acknowledged write, and restores to exactly that state. It may have gaps before.
pub fn latest(cluster: &mut Cluster) -> Result<(), Finding> {
    let version = cluster.ledger.last_version();
    let field = cluster.product.select("revision", "zxid");
    let mut range = Value::Null;
    wait("the last write to be archived", || {
        range = query(cluster, "list")["ranges"].as_array().and_then(|ranges| ranges.last()).cloned().unwrap_or_default();
        range.is_object() && parse_version(&range["to"][field]) >= version
    });

    // If the members' logs have moved on during an outage, a later base snapshot holds the write.
    point(cluster, version.max(parse_version(&range["from"][field])), false)
}

/// A restore by revision or zxid has exactly the writes up to it.
pub fn point(cluster: &Cluster, version: u64, on_original: bool) -> Result<(), Finding> {
    restore(cluster, &format!("--to-{} {version}", cluster.product.select("revision", "zxid")), version, on_original)
}

/// Restores the point that `option` selects, starts a server on it, and checks that it has the state at `version`.
pub fn restore(cluster: &Cluster, option: &str, version: u64, on_original: bool) -> Result<(), Finding> {
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("snapshot");
    let output = run(cluster, &format!("restore {option} --output {}", file.display()));
    if !output.status.success() {
        assert_eq!(fs::read_dir(dir.path()).expect("list the directory").count(), 0, "a failed restore leaves no file");
        return Err(Finding { outcome: Outcome::CorruptFile, subject: stderr_text(&output) });
    }
    assert_eq!(fs::read_dir(dir.path()).expect("list the directory").count(), 1, "a restore leaves only its output");

    let contents = network::on_loopback(|| {
        let mut copy =
            Cluster::prepare(Spec { size: 1, originals: if on_original { &[0] } else { &[] }, ..Spec::new(cluster.product) });
        install(&copy, &file);
        copy.start_all();
        copy.client(0, READ_TIMEOUT).contents().expect("the restored server responds")
    });
    cluster.ledger.check(&contents, version..=version).map_err(|finding| finding.on(&format!("the restore {option}")))
}

/// The output of `quorate backup COMMAND`, or null if it fails.
pub fn query(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_slice(&run(cluster, command).stdout).unwrap_or_default()
}

pub fn run(cluster: &Cluster, command: &str) -> Output {
    let archive = cluster.archive.as_ref().expect("the cluster has a backup");
    let mut backup = Command::new(quorate_binary());
    backup.arg("backup").args(command.split(' ')).args([&archive.url, "--json"]).envs(archive.environment());
    backup.output().expect("run quorate backup")
}

/// A revision, or a zxid in hexadecimal.
pub fn parse_version(value: &Value) -> u64 {
    value.as_u64().or_else(|| u64::from_str_radix(value.as_str()?.strip_prefix("0x")?, 16).ok()).expect("a revision or zxid")
}

/// Creates the data directory of a single member in the ordinary way.
fn install(copy: &Cluster, file: &Path) {
    let run =
        |program: &Path, line: String| succeeded(&line, &Command::new(program).args(line.split(' ')).output().expect("run"));
    let dir = copy.members.dir(0);
    let restore = format!("snapshot restore {} --data-dir {}", file.display(), dir.display());
    let is_original = !copy.originals.is_empty();

    if copy.product == Product::Etcd {
        let program = if is_original { peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is available") } else { quorate_binary() };
        let url = &copy.members.etcd().members[0].peer;
        run(&program, format!("{restore} --name m1 --initial-cluster m1={url} --initial-advertise-peer-urls {url}"));
    } else if is_original {
        // Java takes the file as it is.
        let status = run(&quorate_binary(), format!("zk snapshot status {} --json", file.display()));
        let zxid = parse_version(&serde_json::from_str::<Value>(&status).expect("valid JSON")["zxid"]);
        fs::create_dir(dir.join("version-2")).expect("create the directory");
        fs::copy(file, dir.join(format!("version-2/snapshot.{zxid:x}"))).expect("copy the snapshot");
    } else {
        run(&quorate_binary(), format!("zk {restore}"));
    }
}

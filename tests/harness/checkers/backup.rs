//! Restores the continuous backup, and compares it with the ledger.

mod rounds;

use super::READ_TIMEOUT;
use crate::harness::client::{Contents, ROOT_PASSWORD};
use crate::harness::report::{Finding, Outcome};
use crate::harness::{Client, Cluster, Load, Product, Spec, Writer};
use crate::support::zookeeper::succeeded;
use crate::support::{network, peer, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::{Command, Output};

pub use rounds::BackupChecker;

/// Makes `count` writes at a running member, and waits until they are archived. Returns the
/// archive's last version.
pub fn write(cluster: &Cluster, count: u64) -> u64 {
    Writer::new(cluster, cluster.running()[0], Load::LIGHT).write(count);
    wait_until_archived(cluster)
}

/// Waits until the newest range has the last acknowledged write, and returns the range's last
/// version.
pub fn wait_until_archived(cluster: &Cluster) -> u64 {
    let version = cluster.ledger.last_version();
    let mut end = None;
    wait("the last write to be archived", || {
        end = ranges(cluster).last().map(|range| version_of(&range["to"]));
        end >= Some(version)
    });
    end.expect("the archive has a range")
}

/// Waits until the verdict of the running Quorate members mentions the backup, and no problem of
/// it.
pub fn wait_until_healthy(cluster: &Cluster) {
    let mut members = cluster.running();
    members.retain(|member| !cluster.originals.contains(member));
    let has_users = cluster.product == Product::Etcd && cluster.certificates.is_some();
    let command =
        if has_users { format!("status --user=root:{ROOT_PASSWORD}") } else { "status".to_owned() };

    wait("a verdict without a backup problem", || {
        let output = cluster.try_run(&members, &command);
        let status = String::from_utf8_lossy(&output.stdout);
        status.contains("The newest archived write is") && !status.contains("backup_")
    });
}

/// The archive reaches the last acknowledged write, has no gap, and passes `verify`.
pub fn complete(cluster: &Cluster) -> Result<(), Finding> {
    latest(cluster)?;

    let list = query(cluster, "list");
    if !list["gaps"].as_array().is_some_and(Vec::is_empty) {
        return Err(Finding {
            outcome: Outcome::LostWrite,
            subject: format!("the archive has a gap: {list}"),
        });
    }
    verify(cluster)
}

pub fn verify(cluster: &Cluster) -> Result<(), Finding> {
    let output = run(cluster, "verify");
    if output.status.success() {
        return Ok(());
    }
    Err(Finding {
        outcome: Outcome::CorruptFile,
        subject: format!("the archive does not verify: {output:?}"),
    })
}

/// The archive reaches the last acknowledged write, and `--latest` restores it.
pub fn latest(cluster: &Cluster) -> Result<(), Finding> {
    wait_until_archived(cluster);
    restore(cluster, "--latest", cluster.ledger.last_version()..=u64::MAX, false)
}

/// A restore by revision or zxid has exactly the writes up to it.
pub fn point(cluster: &Cluster, version: u64, on_original: bool) -> Result<(), Finding> {
    restore(cluster, &to_version(cluster.product, version), version..=version, on_original)
}

/// The option that selects a revision or zxid.
pub fn to_version(product: Product, version: u64) -> String {
    format!("--to-{} {version}", product.select("revision", "zxid"))
}

/// `option` selects one of the `expected` versions, and the result has exactly the writes up to
/// that version.
pub fn restore(
    cluster: &Cluster,
    option: &str,
    expected: RangeInclusive<u64>,
    on_original: bool,
) -> Result<(), Finding> {
    let result = read(cluster, option, on_original).and_then(|(version, contents)| {
        if expected.contains(&version) {
            return cluster.ledger.check(&contents, version..=version);
        }
        let outcome =
            if version < *expected.start() { Outcome::LostWrite } else { Outcome::WrongValue };
        Err(Finding { outcome, subject: format!("version {version} is outside {expected:?}") })
    });
    result.map_err(|finding| finding.on(&format!("the restore {option}")))
}

/// Restores the point that `option` selects. Returns the reported version, and the contents of a
/// server that starts from it.
pub fn read(
    cluster: &Cluster,
    option: &str,
    on_original: bool,
) -> Result<(u64, Contents), Finding> {
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("snapshot");
    let output = run(cluster, &format!("restore {option} --output {}", file.display()));
    if !output.status.success() {
        assert_eq!(
            fs::read_dir(dir.path()).expect("list the directory").count(),
            0,
            "a failed restore leaves no file"
        );
        return Err(Finding { outcome: Outcome::CorruptFile, subject: stderr_text(&output) });
    }
    assert_eq!(
        fs::read_dir(dir.path()).expect("list the directory").count(),
        1,
        "a restore leaves only its output"
    );
    let moment: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");

    let contents = network::on_loopback(|| {
        let mut copy = Cluster::prepare(Spec {
            size: 1,
            originals: if on_original { &[0] } else { &[] },
            ..Spec::new(cluster.product)
        });
        install(&copy, 0, &file);
        copy.start_all();
        // The copy has the cluster's users.
        Client::new(cluster, copy.addresses.clone(), READ_TIMEOUT)
            .contents()
            .expect("the restored server responds")
    });
    Ok((version_of(&moment), contents))
}

/// The restorable ranges, oldest first. An unreadable archive has none.
pub fn ranges(cluster: &Cluster) -> Vec<Value> {
    query(cluster, "list")["ranges"].as_array().cloned().unwrap_or_default()
}

/// The output of `quorate backup COMMAND`, or null if it fails.
pub fn query(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_slice(&run(cluster, command).stdout).unwrap_or_default()
}

pub fn run(cluster: &Cluster, command: &str) -> Output {
    let archive = cluster.archive.as_ref().expect("the cluster has a backup");
    let mut backup = Command::new(&archive.reader);
    backup
        .arg("backup")
        .args(command.split(' '))
        .args([&archive.url, "--json"])
        .envs(archive.environment());
    backup.output().expect("run quorate backup")
}

/// The revision or zxid of a restore, or of either end of a range.
pub fn version_of(moment: &Value) -> u64 {
    parse_version(moment.get("revision").unwrap_or(&moment["zxid"]))
}

/// A revision, or a zxid in hexadecimal.
pub fn parse_version(value: &Value) -> u64 {
    value
        .as_u64()
        .or_else(|| u64::from_str_radix(value.as_str()?.strip_prefix("0x")?, 16).ok())
        .expect("a revision or zxid")
}

/// Creates the data directory of a member from a snapshot, in the ordinary way.
pub fn install(copy: &Cluster, member: usize, file: &Path) {
    let run = |program: &Path, line: String| {
        succeeded(&line, &Command::new(program).args(line.split(' ')).output().expect("run"))
    };
    let dir = copy.members.dir(member);
    let restore = format!("snapshot restore {} --data-dir {}", file.display(), dir.display());
    let is_original = copy.originals.contains(&member);

    if copy.product == Product::Etcd {
        let program = if is_original {
            peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is available")
        } else {
            quorate_binary()
        };
        let members = &copy.members.etcd().members;
        let peers: Vec<String> =
            members.iter().map(|member| format!("{}={}", member.name, member.peer)).collect();
        let identity = format!(
            "--name {} --initial-advertise-peer-urls {}",
            members[member].name, members[member].peer
        );
        run(&program, format!("{restore} {identity} --initial-cluster {}", peers.join(",")));
    } else if is_original {
        // Java takes the file as it is.
        let status =
            run(&quorate_binary(), format!("zk snapshot status {} --json", file.display()));
        let zxid =
            parse_version(&serde_json::from_str::<Value>(&status).expect("valid JSON")["zxid"]);
        fs::create_dir(dir.join("version-2")).expect("create the directory");
        fs::copy(file, dir.join(format!("version-2/snapshot.{zxid:x}")))
            .expect("copy the snapshot");
    } else {
        run(&quorate_binary(), format!("zk {restore}"));
    }
}

//! `quorate restore` creates a new cluster from a snapshot or from the data directories of stopped members.

use crate::support::watching::{Watching, connect};
use crate::support::{Addresses, Cluster, Kind, Member, free_ports, said, wait};
use etcd_wire::pb::etcdserverpb::HashKvRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Member flags that `quorate restore` also accepts.
const FLAGS: [&str; 5] =
    ["--name=", "--data-dir=", "--initial-cluster=", "--initial-cluster-token=", "--initial-advertise-peer-urls="];

fn quorate(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate")).args(words).output().expect("run quorate")
}

/// Runs a client command that must succeed, and returns its stdout.
fn client(member: &Member, line: &str) -> String {
    let output = quorate(&[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat());
    assert!(output.status.success(), "{line}: {}", said(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

fn restore(member: &Member, copies: &[PathBuf], more: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("restore").args(copies).args(more);
    command.args(member.flags().iter().filter(|flag| FLAGS.iter().any(|name| flag.starts_with(name))));
    command.output().expect("run quorate")
}

/// Prepares an unstarted cluster on new ports.
fn successors(count: usize) -> Cluster {
    let ports = free_ports(2 * count);
    let addresses: Vec<Addresses> = ports
        .chunks(2)
        .map(|ports| {
            let [client, peer] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
            Addresses { listen_client: client.clone(), listen_peer: peer.clone(), client, peer }
        })
        .collect();
    Cluster::assemble(&vec![Kind::Quorate; count], &addresses, &[], &[])
}

fn folders(cluster: &Cluster) -> Vec<PathBuf> {
    cluster.members.iter().map(Member::data_dir).collect()
}

/// Reads all files under `dir`.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("list directory").flatten() {
        if entry.path().is_dir() {
            found.extend(contents(&entry.path()));
        } else {
            found.insert(entry.path(), fs::read(entry.path()).expect("read file"));
        }
    }
    found
}

/// Returns all key-value pairs with their metadata, and the revision.
fn everything(member: &Member) -> (Value, Value) {
    let answer: Value = serde_json::from_str(&client(member, "get --from-key a -w json")).expect("valid JSON");
    (answer["kvs"].clone(), answer["header"]["revision"].clone())
}

fn hashes(cluster: &Cluster) -> Vec<u32> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let mut hashes = Vec::new();
        for member in &cluster.members {
            let mut maintenance = MaintenanceClient::new(connect(member).await);
            hashes.push(maintenance.hash_kv(HashKvRequest { revision: 0 }).await.expect("HashKV succeeds").into_inner().hash);
        }
        hashes
    })
}

/// Starts a cluster whose history has overwrites, a deletion, a compaction and a lease. Also returns the lease id.
fn written() -> (Cluster, String) {
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let member = &cluster.members[0];
    (0..5).for_each(|n| drop(client(member, &format!("put key {n}"))));
    let granted = client(member, "lease grant 600");
    let lease = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
    client(member, &format!("put leased x --lease {lease}"));
    client(member, "put gone x");
    client(member, "del gone");
    client(member, "compact 4");
    client(member, "put last x");
    (cluster, lease)
}

#[test]
fn what_stopped_members_left_becomes_a_cluster_of_its_own() {
    let (mut old, lease) = written();
    let (expected, ids) = (everything(&old.members[0]), hashes(&old));
    // Let one member fall behind.
    old.members[1].kill();
    client(&old.members[0], "put after x");
    let last = everything(&old.members[0]);
    assert_ne!(last, expected);
    old.kill_all();
    let copies = folders(&old);
    let before: Vec<_> = copies.iter().map(|copy| contents(copy)).collect();

    let mut new = successors(3);
    // The order of the copies must not matter.
    for (number, member) in new.members.iter().enumerate() {
        let mut copies = copies.clone();
        copies.rotate_left(number);
        let output = restore(member, &copies, &[]);
        assert!(output.status.success(), "{}", said(&output));
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(told.contains("taken, no other goes further") && told.contains("from the same copies"), "{told}");
        assert!(!told.contains("Warning"), "{told}");
    }
    assert!(copies.iter().map(|copy| contents(copy)).eq(before), "restore must not modify the copies");

    // Run both clusters side by side.
    old.respawn_all();
    new.respawn_all();
    assert_eq!(everything(&new.members[2]), last);
    assert_eq!(hashes(&new), hashes(&old));
    assert_eq!(ids.len(), 3);
    assert!(client(&new.members[1], &format!("lease ttl {lease} --keys")).contains("leased"));
    let [old_ids, new_ids] =
        [&old, &new].map(|cluster| cluster.members.iter().map(|m| m.status().expect("member reports status").id).collect::<Vec<_>>());
    assert!(old_ids.iter().all(|id| !new_ids.contains(id)), "{old_ids:x?} {new_ids:x?}");
    client(&new.members[0], "put only-here x");
    client(&new.members[0], &format!("lease revoke {lease}"));
    assert_eq!(everything(&old.members[0]), last, "old cluster must be unaffected");
    // The restored cluster survives a restart.
    new.kill_all();
    new.respawn_all();
    assert!(client(&new.members[2], "get only-here").contains('x'));
    let hashes = hashes(&new);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

#[test]
fn a_client_that_saw_more_than_was_restored_is_told() {
    let (mut old, _) = written();
    old.kill_all();
    let copies = folders(&old);
    let mut new = successors(1);
    let output = restore(&new.members[0], &copies[..1], &["--bump-revision", "1000", "--mark-compacted"]);
    assert!(output.status.success(), "{}", said(&output));
    assert!(String::from_utf8_lossy(&output.stdout).contains("not whole copies of a majority of the 3 members"));
    new.respawn_all();
    // A client observes newer revisions on the old cluster.
    old.respawn_all();
    (0..5).for_each(|_| drop(client(&old.members[0], "put later x")));
    let seen = everything(&old.members[0]).1.as_i64().expect("numeric revision");
    let (_, revision) = everything(&new.members[0]);
    assert!(revision.as_i64().expect("numeric revision") > 1000 && seen < 1000);
    assert!(client(&new.members[0], "get last").contains('x'), "restored keys must stay readable");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let told = runtime.block_on(async {
        let mut watching = Watching::open(connect(&new.members[0]).await, false, ("key", "", seen + 1)).await.expect("open watch stream");
        watching.next().await.expect("receive watch response")
    });
    assert!(told.canceled && told.compact_revision > 1000, "{told:?}");
}

#[test]
fn a_member_that_was_not_restored_is_not_let_in() {
    let mut old = Cluster::start(&[Kind::Quorate]);
    client(&old.members[0], "put key x");
    old.kill_all();
    let mut new = successors(3);
    for member in &new.members[..2] {
        let output = restore(member, &folders(&old), &[]);
        assert!(output.status.success(), "{}", said(&output));
    }
    new.members.iter_mut().for_each(Member::spawn);
    new.members[..2].iter().for_each(Member::wait_healthy);
    // The unrestored member bootstraps a separate cluster from the same flags, and never reaches a quorum.
    let alone = &new.members[2];
    wait("the third member's election to fail", || alone.log_contains(&["the last election had no result"]));
    assert_eq!(alone.status().map(|status| (status.leader, status.revision)), Some((0, 1)));
    assert!(client(&new.members[1], "get key").contains('x'));
}

#[test]
fn copies_of_two_histories_are_told_apart() {
    let (mut cluster, _) = written();
    cluster.kill_all();
    let copies = folders(&cluster);
    let before = copies[0].with_extension("before");
    fs::rename(&copies[0], &before).expect("rename directory");
    copies[1..].iter().for_each(|copy| fs::remove_dir_all(copy).expect("remove data directory"));
    // Re-bootstrap with the same flags.
    cluster.respawn_all();
    cluster.kill_all();
    let new = successors(1);
    let output = restore(&new.members[0], &[before.clone(), copies[0].clone()], &[]);
    let sentence = format!("{} and {} are of two histories of one cluster", before.display(), copies[0].display());
    assert!(output.status.code() == Some(1) && said(&output).contains(&sentence), "{}", said(&output));
    assert!(!new.members[0].data_dir().exists(), "failed restore left a data directory");
}

#[test]
fn what_cannot_be_restored_is_named() {
    let (mut cluster, _) = written();
    let copies = folders(&cluster);
    let new = successors(1);
    let member = &new.members[0];
    let root = tempfile::tempdir().expect("create temp dir");
    let folder = |name: &str, within: &str| {
        fs::create_dir_all(root.path().join(name).join(within)).expect("create directory");
        root.path().join(name)
    };
    let refused = |copies: &[PathBuf], more: &[&str], sentence: &str| {
        let output = restore(member, copies, more);
        assert_eq!(output.status.code(), Some(1), "{sentence}: {}", String::from_utf8_lossy(&output.stdout));
        assert!(said(&output).contains(sentence), "{}", said(&output));
        assert!(!member.data_dir().exists(), "failed restore left a data directory");
    };
    refused(&copies[..1], &[], "is in use by another process; stop the member that runs there");
    cluster.kill_all();
    refused(&[folder("go", "member/snap")], &[], "holds the data of Go etcd");
    refused(&[folder("nobody", "")], &[], "holds no member of Quorate");
    refused(&[root.path().join("nowhere")], &[], "could not list");

    // Simulate disk corruption.
    let damaged = root.path().join("damaged");
    fs::create_dir_all(damaged.join("member/wal")).expect("create directory");
    fs::create_dir_all(damaged.join("member/snap")).expect("create directory");
    for path in contents(&copies[0]).keys() {
        let to = damaged.join(path.strip_prefix(&copies[0]).expect("path is inside the copy"));
        let mut bytes = fs::read(path).expect("read file");
        if to.starts_with(damaged.join("member/snap")) {
            bytes[4096..].fill(0xaa);
        }
        fs::write(to, bytes).expect("write file");
    }
    refused(&[copies[1].clone(), damaged.clone()], &[], &damaged.join("member/snap/db").display().to_string());

    let mut stranger = Cluster::start_with(&[Kind::Quorate], &["--initial-cluster-token=another"], &[]);
    stranger.kill_all();
    refused(&[copies[0].clone(), folders(&stranger)[0].clone()], &[], "give copies of one cluster");

    let taken = folder("taken", "something");
    let words = ["restore", copies[0].to_str().expect("UTF-8 path"), "--data-dir", taken.to_str().expect("UTF-8 path")];
    assert!(said(&quorate(&words)).contains("is there already, and not empty"));
    let words = ["restore", copies[0].to_str().expect("UTF-8 path"), "--name", "m9", "--initial-cluster", "m1=http://127.0.0.1:1"];
    assert!(said(&quorate(&words)).contains("--initial-cluster must name this member: it names m1, but --name is m9"));
}

#[test]
fn a_snapshot_becomes_a_cluster_of_its_own() {
    let (old, lease) = written();
    let (expected, ids) = (everything(&old.members[1]), hashes(&old));
    let root = tempfile::tempdir().expect("create temp dir");
    let file = root.path().join("backup.db");
    let words = ["snapshot", "save", file.to_str().expect("UTF-8 path"), "--endpoints", &old.members[1].client];
    assert!(quorate(&words).status.success());
    assert_eq!(fs::read_dir(root.path()).expect("list directory").count(), 1, "snapshot save left temporary files");

    let mut new = successors(3);
    for member in &new.members {
        let output = restore(member, std::slice::from_ref(&file), &[]);
        assert!(output.status.success(), "{}", said(&output));
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(told.contains("from the same snapshot") && !told.contains("Warning"), "{told}");
    }
    new.respawn_all();
    assert_eq!(everything(&new.members[0]), expected);
    assert_eq!(hashes(&new), ids);
    assert!(client(&new.members[2], &format!("lease timetolive {lease} --keys")).contains("leased"));
}

#[test]
fn what_is_wrong_with_a_snapshot_is_named() {
    let (cluster, _) = written();
    let root = tempfile::tempdir().expect("create temp dir");
    let file = |name: &str| root.path().join(name);
    let whole = file("whole");
    let saved = quorate(&["snapshot", "save", whole.to_str().expect("UTF-8 path"), "--endpoints", &cluster.members[0].client]);
    assert!(saved.status.success(), "{}", said(&saved));
    let bytes = fs::read(&whole).expect("read snapshot");
    let new = successors(1);
    let refused = |name: &str, bytes: &[u8], more: &[&str], sentence: &str| {
        fs::write(file(name), bytes).expect("write snapshot");
        let output = restore(&new.members[0], &[file(name)], more);
        assert_eq!(output.status.code(), Some(1), "{sentence}");
        assert!(said(&output).contains(&format!("{} {sentence}", file(name).display())), "{}", said(&output));
        assert!(!new.members[0].data_dir().exists(), "failed restore left a data directory");
    };
    refused("cut", &bytes[..bytes.len() - 5000], &[], "is cut off");
    refused("bare", &bytes[..bytes.len() - 32], &[], "has no checksum at its end");
    refused("text", b"not a snapshot", &[], "is not a bbolt file");
    let mut changed = bytes.clone();
    let place = bytes.windows(4).rposition(|four| four == b"last").expect("snapshot contains the key");
    changed[place] = b'L';
    refused("changed", &changed, &[], "is not what was saved");
    // A snapshot cannot be combined with another snapshot or with a directory.
    let output = restore(&new.members[0], &[whole.clone(), file("changed")], &[]);
    assert!(said(&output).contains("a snapshot is given alone"), "{}", said(&output));

    let status = |name: &str| quorate(&["snapshot", "status", file(name).to_str().expect("UTF-8 path")]);
    assert!(status("whole").status.success());
    assert!(said(&status("cut")).contains("is cut off"));
    assert!(said(&status("nowhere")).contains("could not read"));
}

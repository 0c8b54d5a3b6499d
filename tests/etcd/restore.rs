//! `quorate restore`: what the stopped members of a cluster left becomes another cluster.

use crate::support::watching::{Watching, connect};
use crate::support::{Addresses, Cluster, Kind, Member, free_ports, said, wait};
use etcd_wire::pb::etcdserverpb::HashKvRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Those flags of a member that `quorate restore` has, too.
const FLAGS: [&str; 5] =
    ["--name=", "--data-dir=", "--initial-cluster=", "--initial-cluster-token=", "--initial-advertise-peer-urls="];

fn quorate(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate")).args(words).output().expect("the binary runs")
}

/// What the small client prints; it has to succeed.
fn client(member: &Member, line: &str) -> String {
    let output = quorate(&[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat());
    assert!(output.status.success(), "{line}: {}", said(&output));
    String::from_utf8(output.stdout).expect("text")
}

fn restore(member: &Member, copies: &[PathBuf], more: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("restore").args(copies).args(more);
    command.args(member.flags().iter().filter(|flag| FLAGS.iter().any(|name| flag.starts_with(name))));
    command.output().expect("the binary runs")
}

/// Members that are to be restored, at addresses of their own.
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

/// Everything in a folder.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        if entry.path().is_dir() {
            found.extend(contents(&entry.path()));
        } else {
            found.insert(entry.path(), fs::read(entry.path()).expect("a file"));
        }
    }
    found
}

/// All keys with all that is known of them, and the revision.
fn everything(member: &Member) -> (Value, Value) {
    let answer: Value = serde_json::from_str(&client(member, "get --from-key a -w json")).expect("JSON");
    (answer["kvs"].clone(), answer["header"]["revision"].clone())
}

fn hashes(cluster: &Cluster) -> Vec<u32> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut hashes = Vec::new();
        for member in &cluster.members {
            let mut maintenance = MaintenanceClient::new(connect(member).await);
            hashes.push(maintenance.hash_kv(HashKvRequest { revision: 0 }).await.expect("a checksum").into_inner().hash);
        }
        hashes
    })
}

/// A cluster with keys, versions, a deletion, a compaction and a lease in its history.
fn written() -> (Cluster, String) {
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let member = &cluster.members[0];
    (0..5).for_each(|n| drop(client(member, &format!("put key {n}"))));
    let granted = client(member, "lease grant 600");
    let lease = granted.split(' ').nth(1).expect("an id").to_owned();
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
    // One falls behind.
    old.members[1].kill();
    client(&old.members[0], "put after x");
    let last = everything(&old.members[0]);
    assert_ne!(last, expected);
    old.kill_all();
    let copies = folders(&old);
    let before: Vec<_> = copies.iter().map(|copy| contents(copy)).collect();

    let mut new = successors(3);
    // In another order on each machine, which must not matter.
    for (number, member) in new.members.iter().enumerate() {
        let mut copies = copies.clone();
        copies.rotate_left(number);
        let output = restore(member, &copies, &[]);
        assert!(output.status.success(), "{}", said(&output));
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(told.contains("taken, no other goes further") && told.contains("from the same copies"), "{told}");
        assert!(!told.contains("Warning"), "{told}");
    }
    assert!(copies.iter().map(|copy| contents(copy)).eq(before), "copies are only read");

    // Both live, side by side.
    old.respawn_all();
    new.respawn_all();
    assert_eq!(everything(&new.members[2]), last);
    assert_eq!(hashes(&new), hashes(&old));
    assert_eq!(ids.len(), 3);
    assert!(client(&new.members[1], &format!("lease ttl {lease} --keys")).contains("leased"));
    let [old_ids, new_ids] =
        [&old, &new].map(|cluster| cluster.members.iter().map(|m| m.status().expect("a status").id).collect::<Vec<_>>());
    assert!(old_ids.iter().all(|id| !new_ids.contains(id)), "{old_ids:x?} {new_ids:x?}");
    client(&new.members[0], "put only-here x");
    client(&new.members[0], &format!("lease revoke {lease}"));
    assert_eq!(everything(&old.members[0]), last, "the old cluster hears nothing of it");
    // It lives on as any other does.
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
    // The old cluster goes on for a while, and a client sees that.
    old.respawn_all();
    (0..5).for_each(|_| drop(client(&old.members[0], "put later x")));
    let seen = everything(&old.members[0]).1.as_i64().expect("a revision");
    let (_, revision) = everything(&new.members[0]);
    assert!(revision.as_i64().expect("a revision") > 1000 && seen < 1000);
    assert!(client(&new.members[0], "get last").contains('x'), "what is there stays readable");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let told = runtime.block_on(async {
        let mut watching = Watching::open(connect(&new.members[0]).await, false, ("key", "", seen + 1)).await.expect("a stream");
        watching.next().await.expect("a response")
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
    // It founds a cluster from the same flags, and nobody is in it.
    let alone = &new.members[2];
    wait("the third to stand for election in vain", || alone.log_contains(&["the last election had no result"]));
    assert_eq!(alone.status().map(|status| (status.leader, status.revision)), Some((0, 1)));
    assert!(client(&new.members[1], "get key").contains('x'));
}

#[test]
fn copies_of_two_histories_are_told_apart() {
    let (mut cluster, _) = written();
    cluster.kill_all();
    let copies = folders(&cluster);
    let before = copies[0].with_extension("before");
    fs::rename(&copies[0], &before).expect("another name");
    copies[1..].iter().for_each(|copy| fs::remove_dir_all(copy).expect("a disk is lost"));
    // It is founded anew, by the same flags.
    cluster.respawn_all();
    cluster.kill_all();
    let new = successors(1);
    let output = restore(&new.members[0], &[before.clone(), copies[0].clone()], &[]);
    let sentence = format!("{} and {} are of two histories of one cluster", before.display(), copies[0].display());
    assert!(output.status.code() == Some(1) && said(&output).contains(&sentence), "{}", said(&output));
    assert!(!new.members[0].data_dir().exists(), "nothing is left of it");
}

#[test]
fn what_cannot_be_restored_is_named() {
    let (mut cluster, _) = written();
    let copies = folders(&cluster);
    let new = successors(1);
    let member = &new.members[0];
    let root = tempfile::tempdir().expect("a temporary folder");
    let folder = |name: &str, within: &str| {
        fs::create_dir_all(root.path().join(name).join(within)).expect("a folder");
        root.path().join(name)
    };
    let refused = |copies: &[PathBuf], more: &[&str], sentence: &str| {
        let output = restore(member, copies, more);
        assert_eq!(output.status.code(), Some(1), "{sentence}: {}", String::from_utf8_lossy(&output.stdout));
        assert!(said(&output).contains(sentence), "{}", said(&output));
        assert!(!member.data_dir().exists(), "nothing is left of it");
    };
    refused(&copies[..1], &[], "is in use by another process; stop the member that runs there");
    cluster.kill_all();
    refused(&[folder("go", "member/snap")], &[], "holds the data of Go etcd");
    refused(&[folder("nobody", "")], &[], "holds no member of Quorate");
    refused(&[root.path().join("nowhere")], &[], "could not list");

    // A disk that has gone bad.
    let damaged = root.path().join("damaged");
    fs::create_dir_all(damaged.join("member/wal")).expect("a folder");
    fs::create_dir_all(damaged.join("member/snap")).expect("a folder");
    for path in contents(&copies[0]).keys() {
        let to = damaged.join(path.strip_prefix(&copies[0]).expect("a file in it"));
        let mut bytes = fs::read(path).expect("a file");
        if to.starts_with(damaged.join("member/snap")) {
            bytes[4096..].fill(0xaa);
        }
        fs::write(to, bytes).expect("a copy");
    }
    refused(&[copies[1].clone(), damaged.clone()], &[], &damaged.join("member/snap/db").display().to_string());

    let mut stranger = Cluster::start_with(&[Kind::Quorate], &["--initial-cluster-token=another"], &[]);
    stranger.kill_all();
    refused(&[copies[0].clone(), folders(&stranger)[0].clone()], &[], "give copies of one cluster");

    let taken = folder("taken", "something");
    let words = ["restore", copies[0].to_str().expect("letters"), "--data-dir", taken.to_str().expect("letters")];
    assert!(said(&quorate(&words)).contains("is there already, and not empty"));
    let words = ["restore", copies[0].to_str().expect("letters"), "--name", "m9", "--initial-cluster", "m1=http://127.0.0.1:1"];
    assert!(said(&quorate(&words)).contains("--initial-cluster must name this member: it names m1, but --name is m9"));
}

#[test]
fn a_snapshot_becomes_a_cluster_of_its_own() {
    let (old, lease) = written();
    let (expected, ids) = (everything(&old.members[1]), hashes(&old));
    let root = tempfile::tempdir().expect("a temporary folder");
    let file = root.path().join("backup.db");
    let words = ["snapshot", "save", file.to_str().expect("letters"), "--endpoints", &old.members[1].client];
    assert!(quorate(&words).status.success());
    assert_eq!(fs::read_dir(root.path()).expect("a folder").count(), 1, "nothing else is left");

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
    let root = tempfile::tempdir().expect("a temporary folder");
    let file = |name: &str| root.path().join(name);
    let whole = file("whole");
    let saved = quorate(&["snapshot", "save", whole.to_str().expect("letters"), "--endpoints", &cluster.members[0].client]);
    assert!(saved.status.success(), "{}", said(&saved));
    let bytes = fs::read(&whole).expect("a file");
    let new = successors(1);
    let refused = |name: &str, bytes: &[u8], more: &[&str], sentence: &str| {
        fs::write(file(name), bytes).expect("a file");
        let output = restore(&new.members[0], &[file(name)], more);
        assert_eq!(output.status.code(), Some(1), "{sentence}");
        assert!(said(&output).contains(&format!("{} {sentence}", file(name).display())), "{}", said(&output));
        assert!(!new.members[0].data_dir().exists(), "nothing is left of it");
    };
    refused("cut", &bytes[..bytes.len() - 5000], &[], "is cut off");
    refused("bare", &bytes[..bytes.len() - 32], &[], "has no checksum at its end");
    refused("text", b"not a snapshot", &[], "is not a bbolt file");
    let mut changed = bytes.clone();
    let place = bytes.windows(4).rposition(|four| four == b"last").expect("a key");
    changed[place] = b'L';
    refused("changed", &changed, &[], "is not what was saved");
    // Two snapshots, or one beside a folder, are no copies of one cluster.
    let output = restore(&new.members[0], &[whole.clone(), file("changed")], &[]);
    assert!(said(&output).contains("a snapshot is given alone"), "{}", said(&output));

    let status = |name: &str| quorate(&["snapshot", "status", file(name).to_str().expect("letters")]);
    assert!(status("whole").status.success());
    assert!(said(&status("cut")).contains("is cut off"));
    assert!(said(&status("nowhere")).contains("could not read"));
}

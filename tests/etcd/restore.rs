//! `quorate restore` creates a new cluster from a snapshot or from the data directories of stopped
//! members.

use crate::support::watching::{WatchStream, connect};
use crate::support::{
    Addresses, Cluster, Kind, Member, free_ports, quorate_binary, stderr_text, wait,
};
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{HashKvRequest, WatchResponse};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Member flags that `quorate restore` also accepts.
const RESTORE_FLAGS: [&str; 5] = [
    "--name=",
    "--data-dir=",
    "--initial-cluster=",
    "--initial-cluster-token=",
    "--initial-advertise-peer-urls=",
];

fn quorate(args: &[&str]) -> Output {
    Command::new(quorate_binary()).args(args).output().expect("run quorate")
}

/// Runs a client command that must succeed, and returns its stdout.
fn client(member: &Member, line: &str) -> String {
    let output = quorate(
        &[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat(),
    );
    assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

fn restore(member: &Member, copies: &[PathBuf], extra_args: &[&str]) -> Output {
    let mut command = Command::new(quorate_binary());
    command.arg("restore").args(copies).args(extra_args);
    command.args(
        member
            .flags()
            .iter()
            .filter(|flag| RESTORE_FLAGS.iter().any(|name| flag.starts_with(name))),
    );
    command.output().expect("run quorate")
}

/// Prepares an unstarted cluster on new ports.
fn restore_target(count: usize) -> Cluster {
    let addresses = Addresses::loopback(&free_ports(2 * count));
    Cluster::assemble(&vec![Kind::Quorate; count], &addresses, &[], &[])
}

fn data_dirs(cluster: &Cluster) -> Vec<PathBuf> {
    cluster.members.iter().map(Member::data_dir).collect()
}

/// Reads all files under `dir`.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("list directory").flatten() {
        if entry.path().is_dir() {
            files.extend(contents(&entry.path()));
        } else {
            files.insert(entry.path(), fs::read(entry.path()).expect("read file"));
        }
    }
    files
}

/// Returns all key-value pairs with their metadata, and the revision.
fn keyspace(member: &Member) -> (Value, Value) {
    let response: Value =
        serde_json::from_str(&client(member, "get --from-key a -w json")).expect("valid JSON");
    (response["kvs"].clone(), response["header"]["revision"].clone())
}

fn revision_of((_, revision): &(Value, Value)) -> i64 {
    revision.as_i64().expect("numeric revision")
}

/// Checks that all members have the restored keys at one much higher revision, and returns it.
fn assert_continues_above(cluster: &Cluster, restored: &(Value, Value)) -> i64 {
    let state = keyspace(&cluster.members[0]);
    assert_eq!(state.0, restored.0);
    assert!(
        (revision_of(restored) + 1000..1 << 53).contains(&revision_of(&state)),
        "{state:?} after {restored:?}"
    );
    cluster.members.iter().for_each(|member| assert_eq!(keyspace(member), state));
    revision_of(&state)
}

/// The first response to a watch of `key` from `revision`.
fn watch_from(member: &Member, revision: i64) -> WatchResponse {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let mut watch = WatchStream::open(connect(member).await, false, ("key", "", revision))
            .await
            .expect("open watch stream");
        watch.next().await.expect("receive watch response")
    })
}

fn hashes(cluster: &Cluster, revision: i64) -> Vec<u32> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let mut hashes = Vec::new();
        for member in &cluster.members {
            let mut maintenance = MaintenanceClient::new(connect(member).await);
            hashes.push(
                maintenance
                    .hash_kv(HashKvRequest { revision })
                    .await
                    .expect("HashKV succeeds")
                    .into_inner()
                    .hash,
            );
        }
        hashes
    })
}

/// Starts a cluster whose history has overwrites, a deletion, a compaction and a lease. Also
/// returns the lease id.
fn populated_cluster() -> (Cluster, String) {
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
fn data_dirs_restore_to_independent_cluster() {
    let (mut old, lease) = populated_cluster();
    let expected = keyspace(&old.members[0]);
    let old_hashes = hashes(&old, 0);
    // Let one member fall behind.
    old.members[1].kill();
    client(&old.members[0], "put after x");
    let last = keyspace(&old.members[0]);
    assert_ne!(last, expected);
    old.kill_all();
    let copies = data_dirs(&old);
    let before: Vec<_> = copies.iter().map(|copy| contents(copy)).collect();

    let mut new = restore_target(3);
    // The order of the copies must not matter.
    for (index, member) in new.members.iter().enumerate() {
        let mut copies = copies.clone();
        copies.rotate_left(index);
        let output = restore(member, &copies, &[]);
        assert!(output.status.success(), "{}", stderr_text(&output));
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            stdout.contains("(selected: most recent)") && stdout.contains("from the same copies"),
            "{stdout}"
        );
        assert!(!stdout.contains("Warning"), "{stdout}");
    }
    assert!(
        copies.iter().map(|copy| contents(copy)).eq(before),
        "restore must not modify the copies"
    );

    // Run both clusters side by side.
    old.respawn_all();
    new.respawn_all();
    assert_continues_above(&new, &last);
    assert_eq!(hashes(&new, revision_of(&last)), hashes(&old, 0));
    assert_eq!(old_hashes.len(), 3);
    assert!(client(&new.members[1], &format!("lease ttl {lease} --keys")).contains("leased"));
    let [old_ids, new_ids] = [&old, &new].map(|cluster| {
        cluster
            .members
            .iter()
            .map(|m| m.status().expect("member reports status").id)
            .collect::<Vec<_>>()
    });
    assert!(old_ids.iter().all(|id| !new_ids.contains(id)), "{old_ids:x?} {new_ids:x?}");
    client(&new.members[0], "put only-here x");
    client(&new.members[0], &format!("lease revoke {lease}"));
    assert_eq!(keyspace(&old.members[0]), last, "old cluster must be unaffected");
    // The restored cluster survives a restart.
    new.kill_all();
    new.respawn_all();
    assert!(client(&new.members[2], "get only-here").contains('x'));
    let hashes = hashes(&new, 0);
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

#[test]
fn mark_compacted_cancels_watch_ahead_of_backup() {
    let (mut old, _) = populated_cluster();
    old.kill_all();
    let copies = data_dirs(&old);
    let mut new = restore_target(1);
    let output =
        restore(&new.members[0], &copies[..1], &["--bump-revision", "1000", "--mark-compacted"]);
    assert!(output.status.success(), "{}", stderr_text(&output));
    assert!(
        String::from_utf8_lossy(&output.stdout)
            .contains("complete copies from a majority of the 3 voting members were not provided")
    );
    new.respawn_all();
    // A client observes newer revisions on the old cluster.
    old.respawn_all();
    (0..5).for_each(|_| drop(client(&old.members[0], "put later x")));
    let seen = keyspace(&old.members[0]).1.as_i64().expect("numeric revision");
    let (_, revision) = keyspace(&new.members[0]);
    assert!((1001..1100).contains(&revision.as_i64().expect("numeric revision")) && seen < 1000);
    assert!(client(&new.members[0], "get last").contains('x'), "restored keys must stay readable");
    let response = watch_from(&new.members[0], seen + 1);
    assert!(response.canceled && response.compact_revision > 1000, "{response:?}");
}

#[test]
fn unrestored_member_cannot_join() {
    let mut old = Cluster::start(&[Kind::Quorate]);
    client(&old.members[0], "put key x");
    old.kill_all();
    let mut new = restore_target(3);
    for member in &new.members[..2] {
        let output = restore(member, &data_dirs(&old), &[]);
        assert!(output.status.success(), "{}", stderr_text(&output));
    }
    new.members.iter_mut().for_each(Member::spawn);
    new.members[..2].iter().for_each(Member::wait_healthy);
    // The unrestored member bootstraps a separate cluster from the same flags, and never reaches a
    // quorum.
    let unrestored = &new.members[2];
    wait("the third member's election to fail", || {
        unrestored.log_contains(&["the last election had no result"])
    });
    assert_eq!(unrestored.status().map(|status| (status.leader, status.revision)), Some((0, 1)));
    assert!(client(&new.members[1], "get key").contains('x'));
}

#[test]
fn copies_from_different_histories_are_rejected() {
    let (mut cluster, _) = populated_cluster();
    cluster.kill_all();
    let copies = data_dirs(&cluster);
    let before = copies[0].with_extension("before");
    fs::rename(&copies[0], &before).expect("rename directory");
    copies[1..].iter().for_each(|copy| fs::remove_dir_all(copy).expect("remove data directory"));
    // Re-bootstrap with the same flags.
    cluster.respawn_all();
    cluster.kill_all();
    let new = restore_target(1);
    let output = restore(&new.members[0], &[before.clone(), copies[0].clone()], &[]);
    let message =
        format!("{} and {} have diverged histories", before.display(), copies[0].display());
    assert!(
        output.status.code() == Some(1) && stderr_text(&output).contains(&message),
        "{}",
        stderr_text(&output)
    );
    assert!(!new.members[0].data_dir().exists(), "failed restore left a data directory");
}

#[test]
fn invalid_restore_inputs_are_reported() {
    let (mut cluster, _) = populated_cluster();
    let copies = data_dirs(&cluster);
    let new = restore_target(1);
    let member = &new.members[0];
    let root = tempfile::tempdir().expect("create temp dir");
    let make_dir = |name: &str, subdir: &str| {
        fs::create_dir_all(root.path().join(name).join(subdir)).expect("create directory");
        root.path().join(name)
    };
    let assert_rejected = |copies: &[PathBuf], extra_args: &[&str], message: &str| {
        let output = restore(member, copies, extra_args);
        assert_eq!(
            output.status.code(),
            Some(1),
            "{message}: {}",
            String::from_utf8_lossy(&output.stdout)
        );
        assert!(stderr_text(&output).contains(message), "{}", stderr_text(&output));
        assert!(!member.data_dir().exists(), "failed restore left a data directory");
    };
    assert_rejected(
        &copies[..1],
        &[],
        "is in use by another process; stop the member before copying",
    );
    cluster.kill_all();
    assert_rejected(&[make_dir("go", "member/snap")], &[], "contains Go etcd data");
    assert_rejected(&[make_dir("empty", "")], &[], "contains no Quorate member data");
    assert_rejected(&[root.path().join("missing")], &[], "could not list");

    // Simulate disk corruption.
    let corrupt = root.path().join("corrupt");
    for path in contents(&copies[0]).keys() {
        let to = corrupt.join(path.strip_prefix(&copies[0]).expect("path is inside the copy"));
        let mut bytes = fs::read(path).expect("read file");
        if to.starts_with(corrupt.join("member/snap")) {
            bytes.iter_mut().skip(512).for_each(|byte| *byte = 0xaa);
        }
        fs::create_dir_all(to.parent().expect("path has a parent")).expect("create directory");
        fs::write(to, bytes).expect("write file");
    }
    assert_rejected(
        &[copies[1].clone(), corrupt.clone()],
        &[],
        &corrupt.join("member/snap/db").display().to_string(),
    );

    let mut other_cluster =
        Cluster::start_with(&[Kind::Quorate], &["--initial-cluster-token=another"], &[]);
    other_cluster.kill_all();
    assert_rejected(
        &[copies[0].clone(), data_dirs(&other_cluster)[0].clone()],
        &[],
        "use copies from a single cluster",
    );

    let non_empty = make_dir("taken", "something");
    let args = [
        "restore",
        copies[0].to_str().expect("UTF-8 path"),
        "--data-dir",
        non_empty.to_str().expect("UTF-8 path"),
    ];
    assert!(stderr_text(&quorate(&args)).contains("already exists and is not empty"));
    let args = [
        "restore",
        copies[0].to_str().expect("UTF-8 path"),
        "--name",
        "m9",
        "--initial-cluster",
        "m1=http://127.0.0.1:1",
    ];
    assert!(
        stderr_text(&quorate(&args))
            .contains("--initial-cluster must include this member: it lists m1, but --name is m9")
    );
}

#[test]
fn snapshot_restores_to_new_cluster() {
    let (old, lease) = populated_cluster();
    let expected = keyspace(&old.members[1]);
    let old_hashes = hashes(&old, 0);
    let root = tempfile::tempdir().expect("create temp dir");
    let file = root.path().join("backup.db");
    let args = [
        "snapshot",
        "save",
        file.to_str().expect("UTF-8 path"),
        "--endpoints",
        &old.members[1].client,
    ];
    assert!(quorate(&args).status.success());
    assert_eq!(
        fs::read_dir(root.path()).expect("list directory").count(),
        1,
        "snapshot save left temporary files"
    );

    let mut new = restore_target(3);
    for member in &new.members {
        let output = restore(member, std::slice::from_ref(&file), &[]);
        assert!(output.status.success(), "{}", stderr_text(&output));
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            stdout.contains("from the same snapshot") && !stdout.contains("Warning"),
            "{stdout}"
        );
    }
    let unstarted = quorate(&["to-etcd", new.members[2].data_dir().to_str().expect("UTF-8 path")]);
    assert!(stderr_text(&unstarted).contains("have yet to agree"), "{}", stderr_text(&unstarted));

    // Releases that would ignore the skip refuse format 4.
    let dir = new.members[2].data_dir().join("member");
    let marker = fs::read_to_string(dir.join("quorate")).expect("read the marker");
    assert!(marker.contains("format 4\n"), "{marker}");
    assert!(dir.join("restored").exists());

    // The last member starts after the others have served.
    new.members[..2].iter_mut().for_each(Member::spawn);
    new.members[..2].iter().for_each(Member::wait_healthy);
    let first = revision_of(&keyspace(&new.members[0]));
    new.members[2].spawn();
    new.wait_healthy();
    assert_eq!(assert_continues_above(&new, &expected), first);
    wait("the restore to be complete", || !dir.join("restored").exists());
    assert_eq!(hashes(&new, revision_of(&expected)), old_hashes);
    assert!(
        client(&new.members[2], &format!("lease timetolive {lease} --keys")).contains("leased")
    );

    // A second attempt with the same snapshot continues above the first, also after a restart.
    client(&new.members[0], "put key lost");
    let mut second = restore_target(1);
    assert!(restore(&second.members[0], &[file], &[]).status.success());
    second.respawn_all();
    let revision = assert_continues_above(&second, &expected);
    second.kill_all();
    second.respawn_all();

    let member = &second.members[0];
    assert!(revision > first + 1 && revision_of(&keyspace(member)) == revision);
    assert_eq!(client(member, "get key --rev 4 --print-value-only").trim(), "2");
    assert_eq!(watch_from(member, 4).events.len(), 3);
    for seen in [revision_of(&expected) + 1, first + 1] {
        assert_eq!(watch_from(member, seen + 1).compact_revision, revision);
    }
}

#[test]
fn invalid_snapshots_are_reported() {
    let (cluster, _) = populated_cluster();
    let root = tempfile::tempdir().expect("create temp dir");
    let file = |name: &str| root.path().join(name);
    let intact = file("intact");
    let saved = quorate(&[
        "snapshot",
        "save",
        intact.to_str().expect("UTF-8 path"),
        "--endpoints",
        &cluster.members[0].client,
    ]);
    assert!(saved.status.success(), "{}", stderr_text(&saved));
    let bytes = fs::read(&intact).expect("read snapshot");
    let new = restore_target(1);
    let assert_rejected = |name: &str, bytes: &[u8], extra_args: &[&str], message: &str| {
        fs::write(file(name), bytes).expect("write snapshot");
        let output = restore(&new.members[0], &[file(name)], extra_args);
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(
            stderr_text(&output).contains(&format!("{} {message}", file(name).display())),
            "{}",
            stderr_text(&output)
        );
        assert!(!new.members[0].data_dir().exists(), "failed restore left a data directory");
    };
    assert_rejected("truncated", &bytes[..bytes.len() - 5000], &[], "is truncated");
    assert_rejected("bare", &bytes[..bytes.len() - 32], &[], "has no snapshot checksum");
    assert_rejected("text", b"not a snapshot", &[], "is not a bbolt file");
    let mut changed = bytes.clone();
    let offset =
        bytes.windows(4).rposition(|window| window == b"last").expect("snapshot contains the key");
    changed[offset] = b'L';
    assert_rejected("changed", &changed, &[], "is corrupt: checksum mismatch");
    // A snapshot cannot be combined with another snapshot or with a directory.
    let output = restore(&new.members[0], &[intact.clone(), file("changed")], &[]);
    assert!(
        stderr_text(&output).contains("specify either a single snapshot file"),
        "{}",
        stderr_text(&output)
    );

    let status =
        |name: &str| quorate(&["snapshot", "status", file(name).to_str().expect("UTF-8 path")]);
    assert!(status("intact").status.success());
    assert!(stderr_text(&status("truncated")).contains("is truncated"));
    assert!(stderr_text(&status("missing")).contains("could not read"));
}

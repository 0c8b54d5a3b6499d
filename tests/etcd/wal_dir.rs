//! `--wal-dir`: members whose WAL is in a separate directory, as on a dedicated disk.

use crate::support::{Addresses, Cluster, Kind, Member, free_ports, said};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// Returns an unstarted cluster and the directory that simulates its WAL disk.
fn cluster(count: usize, environment: &[(&str, &str)]) -> (Cluster, TempDir) {
    let fast = tempfile::tempdir().expect("create temp dir");
    let ports = free_ports(2 * count);
    let addresses: Vec<Addresses> = ports
        .chunks(2)
        .map(|ports| {
            let [client, peer] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
            Addresses { listen_client: client.clone(), listen_peer: peer.clone(), client, peer }
        })
        .collect();
    let mut cluster = Cluster::assemble(&vec![Kind::Quorate; count], &addresses, &[], environment);
    for member in &mut cluster.members {
        let folder = fast.path().join(&member.name);
        member.tell("--wal-dir", Some(&folder));
    }
    (cluster, fast)
}

fn quorate(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate")).args(words).output().expect("run quorate")
}

fn client(member: &Member, line: &str) -> String {
    let output = quorate(&[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat());
    assert!(output.status.success(), "{line}: {}", said(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Starts a member that must fail, and returns its error output.
fn refusal(member: &Member) -> String {
    let flags: Vec<&str> = member.flags().iter().map(String::as_str).collect();
    let output = quorate(&[&["etcd"], &flags[..]].concat());
    assert_eq!(output.status.code(), Some(1));
    said(&output)
}

/// Reads all files under `dir`.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).expect("list directory").map(|entry| entry.expect("read directory entry").path());
    let within =
        |path: PathBuf| if path.is_dir() { contents(&path) } else { [(path.clone(), fs::read(path).expect("read file"))].into() };
    paths.flat_map(within).collect()
}

/// Like `contents`, but excludes the journal, which records failed starts.
fn state(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut state = contents(folder);
    state.retain(|path, _| path.file_name().is_none_or(|name| name != "journal"));
    state
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("run cp");
    assert!(copied.success(), "{}", from.display());
}

fn log_files(folder: &Path) -> usize {
    contents(folder).keys().filter(|path| path.extension().is_some_and(|ending| ending == "log")).count()
}

#[test]
fn the_logs_are_on_their_own_disk_and_no_member_starts_without() {
    // With the lossy disk, a kill simulates a power failure.
    let (mut cluster, fast) = cluster(3, &[("QUORATE_TEST_DISK", "lossy")]);
    cluster.respawn_all();
    for round in 0..3 {
        (0..5).for_each(|n| drop(client(&cluster.members[n % 3], &format!("put key-{round}-{n} {n}"))));
        cluster.kill_all();
        for member in &cluster.members {
            assert_eq!((log_files(&member.data_dir()), log_files(&fast.path().join(&member.name))), (0, 1), "{}", member.name);
        }
        cluster.respawn_all();
    }
    assert_eq!(client(&cluster.members[1], "get --from-key key --keys-only").lines().filter(|line| !line.is_empty()).count(), 15);

    let first = &mut cluster.members[0];
    first.kill();
    let (data, log) = (first.data_dir(), fast.path().join("m1"));
    let before = (state(&data), state(&log));
    first.tell("--wal-dir", None);
    assert!(refusal(first).contains(&format!(", {0}: start it with --wal-dir={0}", log.display())), "{}", refusal(first));
    first.tell("--wal-dir", Some(&fast.path().join("m2")));
    assert!(refusal(first).contains(&format!("was in {} at its last start", log.display())), "{}", refusal(first));
    // Simulate an unmounted WAL disk.
    first.tell("--wal-dir", Some(&log));
    let aside = fast.path().join("aside");
    fs::rename(&log, &aside).expect("move WAL aside");
    fs::create_dir(&log).expect("create mount point");
    assert!(refusal(first).contains("holds no log. The log that goes with"), "{}", refusal(first));
    fs::remove_dir(&log).expect("mount point is still empty");
    fs::rename(&aside, &log).expect("move WAL back");
    assert_eq!((state(&data), state(&log)), before, "failed starts must not modify data");
    cluster.respawn_all();
}

#[test]
fn an_old_log_or_an_old_copy_of_the_data_is_refused_and_both_together_are_a_backup() {
    let (mut cluster, fast) = cluster(1, &[]);
    cluster.respawn_all();
    client(&cluster.members[0], "put key old");
    cluster.kill_all();
    let member = &mut cluster.members[0];
    let (data, log) = (member.data_dir(), fast.path().join("m1"));
    let [old_data, old_log, new_data, new_log] = ["old", "old-log", "new", "new-log"].map(|name| fast.path().join(name));
    copy(&data, &old_data);
    copy(&log, &old_log);
    member.spawn();
    member.wait_healthy();
    client(member, "put key new");
    member.kill();

    // Simulate a disk that is not mounted after a reboot, exposing a stale WAL under the mount point.
    let before = (state(&data), state(&log));
    fs::rename(&log, &new_log).expect("move current WAL aside");
    fs::rename(&old_log, &log).expect("install stale WAL");
    let refused = refusal(member);
    assert!(
        refused.contains("from before or after another start") && refused.contains("are the right disks mounted?"),
        "{refused}"
    );
    fs::rename(&log, &old_log).expect("move stale WAL aside");
    fs::rename(&new_log, &log).expect("move current WAL back");
    // Start a stale copy of the data directory with the current WAL.
    member.tell("--data-dir", Some(&old_data));
    assert!(refusal(member).contains("from before or after another start"), "{}", refusal(member));
    member.tell("--data-dir", Some(&data));
    assert_eq!((state(&data), state(&log)), before, "failed starts must not modify data");
    member.spawn();
    member.wait_healthy();
    assert!(client(member, "get key").contains("new"));
    member.kill();

    fs::rename(&data, &new_data).and_then(|()| fs::rename(&log, &new_log)).expect("move current directories aside");
    fs::rename(&old_data, &data).and_then(|()| fs::rename(&old_log, &log)).expect("install backup");
    member.spawn();
    member.wait_healthy();
    assert!(client(member, "get key").contains("old"));
}

#[test]
fn a_member_moves_its_log_and_shares_the_folder_with_nobody() {
    let (mut cluster, fast) = cluster(2, &[]);
    // Two single-member clusters. The first starts with its WAL in the data directory.
    let folder = fast.path().join("m1");
    for member in &mut cluster.members {
        let alone = PathBuf::from(format!("{}={}", member.name, member.peer));
        member.tell("--initial-cluster", Some(&alone));
        member.tell("--wal-dir", None);
    }
    let [first, second] = &mut cluster.members[..] else { panic!("expected two members") };
    first.spawn();
    first.wait_healthy();
    client(first, "put key value");
    first.kill();
    assert_eq!(log_files(&first.data_dir()), 1);
    first.tell("--wal-dir", Some(&folder));
    // Mount points are typically world-readable.
    fs::create_dir(&folder).and_then(|()| fs::set_permissions(&folder, Permissions::from_mode(0o755))).expect("create mount point");
    first.spawn();
    first.wait_healthy();
    assert_eq!((log_files(&first.data_dir()), log_files(&folder)), (0, 1));
    assert!(client(first, "get key").contains("value"));
    for path in contents(&folder).keys().chain([&folder, &folder.join("log")]) {
        let mode = fs::metadata(path).expect("read metadata").permissions().mode() & 0o777;
        assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    }

    second.tell("--wal-dir", Some(&folder));
    let refused = refusal(second);
    assert!(refused.contains("holds the log of") && refused.contains("give each member a --wal-dir of its own"), "{refused}");
    client(first, "put key later");
    first.kill();
    assert!(refusal(second).contains("holds the log of"));
    second.tell("--wal-dir", None);
    second.tell("--data-dir", Some(&folder));
    assert!(refusal(second).contains("holds a log folder's data (quorate-log)"), "{}", refusal(second));
    first.spawn();
    first.wait_healthy();
    assert!(client(first, "get key").contains("later"));
}

#[test]
fn a_cluster_with_its_logs_apart_is_restored_with_its_logs_apart() {
    let (mut old, fast) = cluster(1, &[]);
    old.respawn_all();
    client(&old.members[0], "put key value");
    // A physical compaction returns only after the data file is written.
    client(&old.members[0], "compact 2 --physical");
    old.kill_all();
    // Back up both directories, then write more.
    let (data, log) = (fast.path().join("copy"), fast.path().join("copy-of-log"));
    copy(&old.members[0].data_dir(), &data);
    copy(&fast.path().join("m1"), &log);
    let before = (contents(&data), contents(&log));
    old.respawn_all();
    client(&old.members[0], "put key later");
    old.kill_all();

    let (mut new, new_fast) = cluster(1, &[]);
    let names = [
        "--name=",
        "--data-dir=",
        "--wal-dir=",
        "--initial-cluster=",
        "--initial-cluster-token=",
        "--initial-advertise-peer-urls=",
    ];
    let member = &new.members[0];
    let flags: Vec<&str> =
        member.flags().iter().map(String::as_str).filter(|flag| names.iter().any(|name| flag.starts_with(name))).collect();
    let [data_copy, log_copy] = [&data, &log].map(|path| path.to_str().expect("UTF-8 path"));
    let live = fast.path().join("m1");
    for logs in [&[][..], &[live.to_str().expect("UTF-8 path")]] {
        let without = quorate(&[&["restore", data_copy], logs, &flags[..]].concat());
        assert!(
            said(&without).contains("Give the copy of its log folder that was made together with this one"),
            "{}",
            said(&without)
        );
    }
    let elsewhere = format!("--data-dir={}", new_fast.path().join("without-log").display());
    let flags_elsewhere: Vec<&str> =
        flags.iter().map(|&flag| if flag.starts_with("--data-dir=") { &elsewhere } else { flag }).collect();
    let lost = quorate(&[&["restore", data_copy, "--without-logs"], &flags_elsewhere[..]].concat());
    assert!(lost.status.success(), "{}", said(&lost));
    let told = String::from_utf8_lossy(&lost.stdout);
    for part in ["without its log", "with 1 keys", "What was acknowledged last may be missing"] {
        assert!(told.contains(part), "{part}: {told}");
    }
    let alone = quorate(&[&["restore", log_copy], &flags[..]].concat());
    assert!(said(&alone).contains("holds no member of Quorate"), "{}", said(&alone));
    let restored = quorate(&[&["restore", data_copy, log_copy], &flags[..]].concat());
    assert!(restored.status.success(), "{}", said(&restored));
    assert_eq!((contents(&data), contents(&log)), before, "restore must not modify the copies");
    let folder = new_fast.path().join("m1");
    let told = String::from_utf8_lossy(&restored.stdout);
    assert!(told.contains(&format!("Start it with --wal-dir={}", folder.display())), "{told}");
    new.respawn_all();
    assert_eq!((log_files(&new.members[0].data_dir()), log_files(&folder)), (0, 1));
    assert!(client(&new.members[0], "get key").contains("value"));
}

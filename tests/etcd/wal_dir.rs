//! `--wal-dir`: members whose WAL is in a separate directory, as on a dedicated disk.

use crate::support::{Addresses, Cluster, Kind, Member, free_ports, quorate_binary, stderr_text};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// Returns an unstarted cluster and the directory that simulates its WAL disk.
fn cluster(count: usize, environment: &[(&str, &str)]) -> (Cluster, TempDir) {
    let wal_disk = tempfile::tempdir().expect("create temp dir");
    let addresses = Addresses::loopback(&free_ports(2 * count));
    let mut cluster = Cluster::assemble(&vec![Kind::Quorate; count], &addresses, &[], environment);
    for member in &mut cluster.members {
        let wal_dir = wal_disk.path().join(&member.name);
        member.set_flag("--wal-dir", Some(&wal_dir));
    }
    (cluster, wal_disk)
}

fn quorate(args: &[&str]) -> Output {
    Command::new(quorate_binary()).args(args).output().expect("run quorate")
}

fn client(member: &Member, line: &str) -> String {
    let output = quorate(
        &[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat(),
    );
    assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Starts a member that must fail, and returns its error output.
fn startup_error(member: &Member) -> String {
    let flags: Vec<&str> = member.flags().iter().map(String::as_str).collect();
    let output = quorate(&[&["etcd"], &flags[..]].concat());
    assert_eq!(output.status.code(), Some(1));
    stderr_text(&output)
}

/// Reads all files under `dir`.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir)
        .expect("list directory")
        .map(|entry| entry.expect("read directory entry").path());
    let read = |path: PathBuf| {
        if path.is_dir() {
            contents(&path)
        } else {
            [(path.clone(), fs::read(path).expect("read file"))].into()
        }
    };
    paths.flat_map(read).collect()
}

/// Like `contents`, but excludes the journal, which records failed starts.
fn state(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut state = contents(dir);
    state.retain(|path, _| path.file_name().is_none_or(|name| name != "journal"));
    state
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("run cp");
    assert!(copied.success(), "{}", from.display());
}

fn segment_count(dir: &Path) -> usize {
    contents(dir)
        .keys()
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .count()
}

#[test]
fn member_requires_its_wal_dir() {
    // With the lossy disk, a kill simulates a power failure.
    let (mut cluster, wal_disk) = cluster(3, &[("QUORATE_TEST_DISK", "lossy")]);
    cluster.respawn_all();
    for round in 0..3 {
        (0..5).for_each(|n| {
            drop(client(&cluster.members[n % 3], &format!("put key-{round}-{n} {n}")))
        });
        cluster.kill_all();
        for member in &cluster.members {
            assert_eq!(
                (
                    segment_count(&member.data_dir()),
                    segment_count(&wal_disk.path().join(&member.name))
                ),
                (0, 1),
                "{}",
                member.name
            );
        }
        cluster.respawn_all();
    }
    assert_eq!(
        client(&cluster.members[1], "get --from-key key --keys-only")
            .lines()
            .filter(|line| !line.is_empty())
            .count(),
        15
    );

    let first = &mut cluster.members[0];
    first.kill();
    let data = first.data_dir();
    let log = wal_disk.path().join("m1");
    let before = (state(&data), state(&log));
    first.set_flag("--wal-dir", None);
    assert!(
        startup_error(first)
            .contains(&format!(", {0}: start it with --wal-dir={0}", log.display())),
        "{}",
        startup_error(first)
    );
    first.set_flag("--wal-dir", Some(&wal_disk.path().join("m2")));
    assert!(
        startup_error(first).contains(&format!("was in {} at its last start", log.display())),
        "{}",
        startup_error(first)
    );
    // Simulate an unmounted WAL disk.
    first.set_flag("--wal-dir", Some(&log));
    let aside = wal_disk.path().join("aside");
    fs::rename(&log, &aside).expect("move WAL aside");
    fs::create_dir(&log).expect("create mount point");
    assert!(
        startup_error(first).contains("contains no WAL. The WAL of"),
        "{}",
        startup_error(first)
    );
    fs::remove_dir(&log).expect("mount point is still empty");
    fs::rename(&aside, &log).expect("move WAL back");
    assert_eq!((state(&data), state(&log)), before, "failed starts must not modify data");
    cluster.respawn_all();
}

#[test]
fn wal_and_data_dir_must_be_from_same_start() {
    let (mut cluster, wal_disk) = cluster(1, &[]);
    cluster.respawn_all();
    client(&cluster.members[0], "put key old");
    cluster.kill_all();
    let member = &mut cluster.members[0];
    let data = member.data_dir();
    let log = wal_disk.path().join("m1");
    let [old_data, old_log, new_data, new_log] =
        ["old", "old-log", "new", "new-log"].map(|name| wal_disk.path().join(name));
    copy(&data, &old_data);
    copy(&log, &old_log);
    member.spawn();
    member.wait_healthy();
    client(member, "put key new");
    member.kill();

    // Simulate a disk that is not mounted after a reboot, exposing a stale WAL under the mount
    // point.
    let before = (state(&data), state(&log));
    fs::rename(&log, &new_log).expect("move current WAL aside");
    fs::rename(&old_log, &log).expect("install stale WAL");
    let error = startup_error(member);
    assert!(
        error.contains("from an earlier or later run")
            && error.contains("check that the correct disks are mounted"),
        "{error}"
    );
    fs::rename(&log, &old_log).expect("move stale WAL aside");
    fs::rename(&new_log, &log).expect("move current WAL back");
    // Start a stale copy of the data directory with the current WAL.
    member.set_flag("--data-dir", Some(&old_data));
    assert!(
        startup_error(member).contains("from an earlier or later run"),
        "{}",
        startup_error(member)
    );
    member.set_flag("--data-dir", Some(&data));
    assert_eq!((state(&data), state(&log)), before, "failed starts must not modify data");
    member.spawn();
    member.wait_healthy();
    assert!(client(member, "get key").contains("new"));
    member.kill();

    fs::rename(&data, &new_data)
        .and_then(|()| fs::rename(&log, &new_log))
        .expect("move current directories aside");
    fs::rename(&old_data, &data).and_then(|()| fs::rename(&old_log, &log)).expect("install backup");
    member.spawn();
    member.wait_healthy();
    assert!(client(member, "get key").contains("old"));
}

#[test]
fn wal_moves_to_wal_dir_and_cannot_be_shared() {
    let (mut cluster, wal_disk) = cluster(2, &[]);
    // Two single-member clusters. The first starts with its WAL in the data directory.
    let wal_dir = wal_disk.path().join("m1");
    for member in &mut cluster.members {
        let alone = PathBuf::from(format!("{}={}", member.name, member.peer));
        member.set_flag("--initial-cluster", Some(&alone));
        member.set_flag("--wal-dir", None);
    }
    let [first, second] = &mut cluster.members[..] else { panic!("expected two members") };
    first.spawn();
    first.wait_healthy();
    client(first, "put key value");
    first.kill();
    assert_eq!(segment_count(&first.data_dir()), 1);
    first.set_flag("--wal-dir", Some(&wal_dir));
    // Mount points are typically world-readable.
    fs::create_dir(&wal_dir)
        .and_then(|()| fs::set_permissions(&wal_dir, Permissions::from_mode(0o755)))
        .expect("create mount point");
    first.spawn();
    first.wait_healthy();
    assert_eq!((segment_count(&first.data_dir()), segment_count(&wal_dir)), (0, 1));
    assert!(client(first, "get key").contains("value"));
    for path in contents(&wal_dir).keys().chain([&wal_dir.join("log")]) {
        let mode = fs::metadata(path).expect("read metadata").permissions().mode() & 0o777;
        assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
    }

    second.set_flag("--wal-dir", Some(&wal_dir));
    let error = startup_error(second);
    assert!(
        error.contains("contains the WAL of")
            && error.contains("each member needs its own, initially empty --wal-dir"),
        "{error}"
    );
    client(first, "put key later");
    first.kill();
    assert!(startup_error(second).contains("contains the WAL of"));
    second.set_flag("--wal-dir", None);
    second.set_flag("--data-dir", Some(&wal_dir));
    assert!(
        startup_error(second).contains("found WAL directory data (quorate-log)"),
        "{}",
        startup_error(second)
    );
    first.spawn();
    first.wait_healthy();
    assert!(client(first, "get key").contains("later"));
}

#[test]
fn restore_supports_separate_wal_dirs() {
    let (mut old, wal_disk) = cluster(1, &[]);
    old.respawn_all();
    client(&old.members[0], "put key value");
    // A physical compaction returns only after the data file is written.
    client(&old.members[0], "compact 2 --physical");
    old.kill_all();
    // Back up both directories, then write more.
    let data = wal_disk.path().join("copy");
    let log = wal_disk.path().join("copy-of-log");
    copy(&old.members[0].data_dir(), &data);
    copy(&wal_disk.path().join("m1"), &log);
    let before = (contents(&data), contents(&log));
    old.respawn_all();
    client(&old.members[0], "put key later");
    old.kill_all();

    let (mut new, new_wal_disk) = cluster(1, &[]);
    let names = [
        "--name=",
        "--data-dir=",
        "--wal-dir=",
        "--initial-cluster=",
        "--initial-cluster-token=",
        "--initial-advertise-peer-urls=",
    ];
    let member = &new.members[0];
    let flags: Vec<&str> = member
        .flags()
        .iter()
        .map(String::as_str)
        .filter(|flag| names.iter().any(|name| flag.starts_with(name)))
        .collect();
    let [data_copy, log_copy] = [&data, &log].map(|path| path.to_str().expect("UTF-8 path"));
    let live = wal_disk.path().join("m1");
    for logs in [&[][..], &[live.to_str().expect("UTF-8 path")]] {
        let without = quorate(&[&["restore", data_copy], logs, &flags[..]].concat());
        assert!(
            stderr_text(&without)
                .contains("Also specify the WAL directory that was copied at the same time"),
            "{}",
            stderr_text(&without)
        );
    }
    let elsewhere = format!("--data-dir={}", new_wal_disk.path().join("without-log").display());
    let flags_elsewhere: Vec<&str> = flags
        .iter()
        .map(|&flag| if flag.starts_with("--data-dir=") { &elsewhere } else { flag })
        .collect();
    let lost = quorate(&[&["restore", data_copy, "--without-logs"], &flags_elsewhere[..]].concat());
    assert!(lost.status.success(), "{}", stderr_text(&lost));
    let stdout = String::from_utf8_lossy(&lost.stdout);
    for part in [
        "no WAL, data file ends with",
        "with 1 keys",
        "The most recent acknowledged writes may be missing",
    ] {
        assert!(stdout.contains(part), "{part}: {stdout}");
    }
    let alone = quorate(&[&["restore", log_copy], &flags[..]].concat());
    assert!(
        stderr_text(&alone).contains("contains no Quorate member data"),
        "{}",
        stderr_text(&alone)
    );
    let restored = quorate(&[&["restore", data_copy, log_copy], &flags[..]].concat());
    assert!(restored.status.success(), "{}", stderr_text(&restored));
    assert_eq!((contents(&data), contents(&log)), before, "restore must not modify the copies");
    let wal_dir = new_wal_disk.path().join("m1");
    let stdout = String::from_utf8_lossy(&restored.stdout);
    assert!(
        stdout.contains(&format!("Start the member with --wal-dir={}", wal_dir.display())),
        "{stdout}"
    );
    new.respawn_all();
    assert_eq!((segment_count(&new.members[0].data_dir()), segment_count(&wal_dir)), (0, 1));
    assert!(client(&new.members[0], "get key").contains("value"));
}

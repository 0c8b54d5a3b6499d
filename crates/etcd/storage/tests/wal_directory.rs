//! Tests of the separate WAL directory under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Rng, Ticket};
use etcd_storage::{
    ConfiguredWalDir, DataFileOptions, MemberDirs, OpenError, OpenOutcome, OpenedMemberDir,
    open_keyspace,
};
use std::cell::Cell;
use std::io;
use storage::Disk;
use storage::FileSystem;

const CACHE_SIZES: DataFileOptions =
    DataFileOptions { segment_bytes_min: 4 << 10, memory_bytes: 2_000 };
const HARD_STATE: HardState =
    HardState { epoch: 3, current: 0, vote: Some(NodeId(2)), committed: 0 };

/// Exposes a subdirectory of a `MemoryDisk` as a disk, so that one power failure affects all
/// directories.
#[derive(Clone)]
struct SubDir {
    disk: MemoryDisk,
    name: &'static str,
    /// Runs just before the directory is locked, to simulate a racing process.
    before_lock: Option<fn(&MemoryDisk)>,
}

/// A WAL directory whose `log` is a symlink to the data directory's `log`.
const LINK: &str = "link";

impl SubDir {
    pub(crate) fn disk(&self) -> Disk {
        Disk::new(self.clone())
    }

    fn path(&self, path: &str) -> String {
        match path {
            "" => self.name.to_owned(),
            _ if self.name == LINK && path.starts_with("log") => format!("data/{path}"),
            _ => format!("{}/{path}", self.name),
        }
    }
}

impl FileSystem for SubDir {
    fn open(&self, path: &str) -> io::Result<storage::File> {
        self.disk.open(&self.path(path))
    }

    fn create(&self, path: &str) -> io::Result<storage::File> {
        self.disk.create(&self.path(path))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(&self.path(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(&self.path(from), &self.path(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.remove(&self.path(path))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.disk.create_dir(&self.path(path))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(&self.path(dir))
    }

    fn lock(&self, path: &str) -> io::Result<storage::Lock> {
        self.before_lock.inspect(|before_lock| before_lock(&self.disk));
        self.disk.lock(&self.path(path))
    }

    fn describe(&self, path: &str) -> String {
        self.path(path)
    }

    fn open_other(&self, dir: &str) -> Option<Disk> {
        let name = ["data", "other", "fast", "else", LINK].into_iter().find(|name| *name == dir)?;
        Some(SubDir { disk: self.disk.clone(), name, before_lock: None }.disk())
    }
}

thread_local! {
    static LAST_ID: Cell<u64> = const { Cell::new(0) };
}

/// Returns an id that is unique within the test.
fn next_id() -> u64 {
    LAST_ID.set(LAST_ID.get() + 1);
    LAST_ID.get()
}

fn open(
    disk: &MemoryDisk,
    data: &'static str,
    log: Option<&'static str>,
) -> Result<OpenOutcome, OpenError> {
    open_with_race(disk, data, log, None)
}

/// Like `open`, but runs `before_lock` just before the WAL directory is locked.
fn open_with_race(
    disk: &MemoryDisk,
    data: &'static str,
    log: Option<&'static str>,
    before_lock: Option<fn(&MemoryDisk)>,
) -> Result<OpenOutcome, OpenError> {
    let dir = |name, before_lock| SubDir { disk: disk.clone(), name, before_lock };
    let log = log
        .map(|name| ConfiguredWalDir { disk: dir(name, before_lock).disk(), generate_id: next_id });
    open_keyspace(MemberDirs { data: dir(data, None).disk(), log }, SMALL, CACHE_SIZES)
}

fn member(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> OpenedMemberDir {
    match open(disk, data, log) {
        Ok(OpenOutcome::Member(store)) => *store,
        Ok(OpenOutcome::Blank(_)) => panic!("expected an existing member"),
        Err(error) => panic!("{error}"),
    }
}

fn open_error(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> String {
    let before = files(disk);
    let error = open(disk, data, log).map(|_| ()).unwrap_err().to_string();
    assert_eq!(files(disk), before, "failed open modified files: {error}");
    error
}

/// Returns the path and contents of every file except lock files.
fn files(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let dirs = [
        "data",
        "data/log",
        "data/data",
        "data/data/keyspace.data",
        "other",
        "other/log",
        "fast",
        "fast/log",
        "else",
        "else/log",
        LINK,
    ];
    let paths = dirs.iter().flat_map(|dir| disk.files(dir)).filter(|path| !path.ends_with("/lock"));
    paths.map(|path| (path.clone(), disk.bytes(&path))).collect()
}

/// Copies a directory, like `cp -a`.
fn copy(from: &MemoryDisk, dir: &str, to: &MemoryDisk, name: &str) {
    for subdir in ["", "/log", "/data", "/data/keyspace.data"] {
        for path in from.files(&format!("{dir}{subdir}")) {
            to.put(&path.replacen(dir, name, 1), &from.bytes(&path));
        }
    }
}

/// Combines the data directory of one disk image with the WAL directory of another.
fn combine(data: &MemoryDisk, log: &MemoryDisk) -> MemoryDisk {
    let disk = MemoryDisk::new();
    copy(data, "data", &disk, "data");
    copy(log, "fast", &disk, "fast");
    disk
}

/// Creates a stopped member whose WAL has several segments.
fn stopped_member(log: Option<&'static str>) -> MemoryDisk {
    let disk = MemoryDisk::new();
    write(&mut bootstrap(&disk, "data", log).unwrap(), 150);
    disk.after_the_worst_power_failure()
}

fn entry(index: u64) -> Entry {
    let data = Bytes::from(format!("entry {index} {}", "x".repeat(100)));
    Entry { position: Position::new(1, index), kind: EntryKind::Command, data }
}

fn bootstrap(
    disk: &MemoryDisk,
    data: &'static str,
    log: Option<&'static str>,
) -> Result<OpenedMemberDir, String> {
    match open(disk, data, log).map_err(|error| error.to_string())? {
        OpenOutcome::Blank(blank) => blank
            .create_keyspace(IDENTITY, HARD_STATE, vec![entry(1)], CACHE_SIZES)
            .map_err(|error| error.to_string()),
        OpenOutcome::Member(_) => panic!("expected a blank directory"),
    }
}

/// Appends and syncs entries up to index `upto`.
fn write(store: &mut OpenedMemberDir, upto: u64) {
    for index in store.log.last().index + 1..=upto {
        let append = Append { after: store.log.last(), entries: vec![entry(index)] };
        store
            .log
            .write(&[Persist { ticket: Ticket(index), hard_state: None, append: Some(append) }])
            .unwrap();
    }
    store.log.sync().unwrap();
}

fn check(store: &OpenedMemberDir, last: u64) {
    assert_eq!(
        (store.identity, store.recovered.hard_state, store.recovered.last),
        (IDENTITY, HARD_STATE, last)
    );
    let entries: Vec<Entry> = (1..=last).map(entry).collect();
    assert_eq!(store.log.reader().read(1, last, 1 << 20).unwrap(), entries);
}

#[test]
fn wal_is_stored_only_in_wal_dir() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk, "data", Some("fast")).unwrap();
    write(&mut store, 50);
    assert!(disk.files("data/log").is_empty() && disk.files("fast/log").len() > 1);
    drop(store);
    let after = disk.after_the_worst_power_failure();
    let mut store = member(&after, "data", Some("fast"));
    check(&store, 50);
    write(&mut store, 60);
    drop(store);
    check(&member(&after, "data", Some("fast")), 60);
}

#[test]
fn restart_completes_interrupted_bootstrap() {
    let mut rng = Rng::new(3);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        disk.crash_after(operations);
        let created = bootstrap(&disk, "data", Some("fast")).is_ok();
        for _ in 0..6 {
            let after = disk.after_power_failure(&mut rng);
            match open(&after, "data", Some("fast")).unwrap() {
                OpenOutcome::Member(store) => check(&store, 1),
                OpenOutcome::Blank(blank) => {
                    assert!(!created, "created member was lost");
                    blank
                        .create_keyspace(IDENTITY, HARD_STATE, vec![entry(1)], CACHE_SIZES)
                        .unwrap();
                }
            }
            assert!(after.files("data/log").is_empty());
            check(&member(&after.after_the_worst_power_failure(), "data", Some("fast")), 1);
        }
        if created {
            assert!(operations > 30);
            break;
        }
    }
}

#[test]
fn wal_move_is_crash_safe() {
    let mut rng = Rng::new(4);
    let old = stopped_member(None);
    assert!(old.files("data/log").len() > 2);
    for operations in 0.. {
        let disk = old.copy();
        disk.crash_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        for _ in 0..5 {
            let after = disk.after_power_failure(&mut rng);
            // Neither abandoning nor resuming the move may lose data.
            if rng.one_in(1, 2) {
                match open(&after, "data", None) {
                    Ok(OpenOutcome::Member(mut store)) => {
                        assert!(!moved);
                        check(&store, 150);
                        write(&mut store, 151);
                    }
                    Ok(OpenOutcome::Blank(_)) => panic!("expected an existing member"),
                    Err(error) => {
                        assert!(matches!(error, OpenError::WalDirRequired { .. }), "{error}")
                    }
                }
            }
            // The next attempt may be interrupted, too.
            let retry = after.after_crash();
            retry.crash_after(rng.below(80));
            drop(open(&retry, "data", Some("fast")));
            let after = retry.after_power_failure(&mut rng);
            let last = member(&after, "data", Some("fast")).recovered.last;
            assert!(last >= 150 && after.files("data/log").is_empty());
            check(&member(&after.after_the_worst_power_failure(), "data", Some("fast")), last);
        }
        if moved {
            assert!(operations > 20);
            break;
        }
    }
}

#[test]
fn id_rotation_is_crash_safe() {
    let mut rng = Rng::new(5);
    let old = stopped_member(Some("fast"));
    for operations in 0.. {
        let disk = old.copy();
        disk.crash_after(operations);
        let started = open(&disk, "data", Some("fast")).is_ok();
        for _ in 0..10 {
            let retry = if rng.one_in(1, 2) {
                disk.after_crash()
            } else {
                disk.after_power_failure(&mut rng)
            };
            retry.crash_after(rng.below(20));
            drop(open(&retry, "data", Some("fast")));
            check(&member(&retry.after_power_failure(&mut rng), "data", Some("fast")), 150);
        }
        if started {
            assert!(operations > 12);
            break;
        }
    }
}

#[test]
fn missing_wal_is_rejected_not_recreated() {
    let disk = MemoryDisk::new();
    drop(bootstrap(&disk, "data", Some("fast")).unwrap());
    let flag_missing = open_error(&disk, "data", None);
    let expected = format!(
        "{IDENTITY} (data directory data) has a separate WAL directory, fast: start it with \
         --wal-dir=fast"
    );
    // The message must also cover a --wal-dir that resolves to the data directory.
    assert!(
        flag_missing.starts_with(&expected)
            && flag_missing.ends_with("resolves to the data directory is ignored"),
        "{flag_missing}"
    );
    let wrong_dir = open_error(&disk, "data", Some("else"));
    assert!(
        wrong_dir.starts_with("else contains no WAL")
            && wrong_dir.contains("was in fast at its last start"),
        "{wrong_dir}"
    );

    // The WAL disk is not mounted, or the wrong disk is.
    for path in disk.files("fast").iter().chain(&disk.files("fast/log")) {
        disk.remove(path).unwrap();
    }
    let error = open_error(&disk, "data", Some("fast"));
    assert!(
        error.starts_with("fast contains no WAL")
            && error.contains("check that the correct disks are mounted"),
        "{error}"
    );
    drop(bootstrap(&disk, "other", Some("fast")).unwrap());
    let wrong_owner = open_error(&disk, "data", Some("fast"));
    assert!(
        wrong_owner.starts_with("fast contains the WAL of")
            && wrong_owner.contains("(data directory other)"),
        "{wrong_owner}"
    );
}

#[test]
fn orphaned_wal_is_preserved() {
    let disk = combine(&MemoryDisk::new(), &stopped_member(Some("fast")));
    let error = open_error(&disk, "data", Some("fast"));
    let expected = "(data directory data), but the data directory has no record of that WAL: check that the \
         correct data disk is mounted";
    assert!(error.contains(expected), "{error}");
}

#[test]
fn members_cannot_share_wal_dir() {
    let disk = MemoryDisk::new();
    let first = bootstrap(&disk, "data", Some("fast")).unwrap();
    let taken = open_error(&disk, "other", Some("fast"));
    assert!(
        taken.contains("fast contains the WAL of")
            && taken.contains("(data directory data); each member needs its own"),
        "{taken}"
    );
    drop(first);
    assert_eq!(
        open_error(&disk, "other", Some("fast")),
        taken,
        "still rejected after the owner stops"
    );
    check(&member(&disk, "data", Some("fast")), 1);

    // A member that is waiting to bootstrap already holds the lock.
    let disk = MemoryDisk::new();
    let waiting = open(&disk, "data", Some("fast")).unwrap();
    assert_eq!(open_error(&disk, "other", Some("fast")), "fast is in use by another process");
    drop(waiting);
    drop(bootstrap(&disk, "other", Some("fast")).unwrap());
}

#[test]
fn first_to_lock_wins_wal_dir() {
    // Another member claims the directory between the check and the lock.
    let disk = stopped_member(None);
    let bootstrap_other = |disk: &MemoryDisk| drop(bootstrap(disk, "other", Some("fast")).unwrap());
    let error =
        open_with_race(&disk, "data", Some("fast"), Some(bootstrap_other)).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::WalDirTaken { .. }), "{error}");
    check(&member(&disk, "other", Some("fast")), 1);
    check(&member(&disk, "data", None), 150);

    // A copy of the data directory uses the WAL between the check and the lock.
    let disk = stopped_member(Some("fast"));
    copy(&disk, "data", &disk, "other");
    let writes = |disk: &MemoryDisk| {
        // Temporarily hide the original.
        let marker = disk.bytes("data/quorate");
        disk.remove("data/quorate").unwrap();
        write(&mut member(disk, "other", Some("fast")), 151);
        disk.put("data/quorate", &marker);
    };
    let error = open_with_race(&disk, "data", Some("fast"), Some(writes)).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::WalMismatch { .. }), "{error}");
    check(&member(&disk, "other", Some("fast")), 151);
}

#[test]
fn stale_copy_of_either_dir_is_rejected() {
    let mut rng = Rng::new(6);
    // Take copies at every step of a move, and of a later start.
    for log in [None, Some("fast")] {
        let old = stopped_member(log);
        for operations in 0.. {
            let disk = old.copy();
            disk.crash_after(operations);
            let started = open(&disk, "data", Some("fast")).is_ok();
            let copies = disk.after_power_failure(&mut rng);
            let disk = copies.copy();
            write(&mut member(&disk, "data", Some("fast")), 155);

            // A stale data directory: restored from a backup, or started elsewhere as a copy.
            let old_data = open_error(&combine(&copies, &disk), "data", Some("fast"));
            assert!(old_data.starts_with("fast contains the WAL of"), "{old_data}");
            // A stale WAL: restored from a backup, or exposed by a missing mount.
            let old_log = open_error(&combine(&disk, &copies), "data", Some("fast"));
            assert!(old_log.contains("check that the correct disks are mounted"), "{old_log}");
            // Directories from the same point in time match.
            check(&member(&combine(&copies, &copies), "data", Some("fast")), 150);
            check(&member(&combine(&disk, &disk), "data", Some("fast")), 155);
            if started {
                break;
            }
        }
    }
}

/// Disks may also be copied while a member is running.
#[test]
fn data_dir_copied_during_startup_never_overwrites_wal() {
    for log in [None, Some("fast")] {
        let old = stopped_member(log);
        let last_id = LAST_ID.get();
        let disk = old.copy();
        write(&mut member(&disk, "data", Some("fast")), 155);
        for operations in 0.. {
            // Replay the same startup and stop it partway.
            LAST_ID.set(last_id);
            let image = old.copy();
            image.crash_after(operations);
            let started = open(&image, "data", Some("fast")).is_ok();
            let combined = combine(&image, &disk);
            match open(&combined, "data", Some("fast")) {
                Ok(OpenOutcome::Member(store)) => check(&store, 155),
                Ok(OpenOutcome::Blank(_)) => panic!("expected an existing member"),
                Err(error) => assert!(
                    matches!(error, OpenError::OrphanedWal { .. } | OpenError::WalMismatch { .. }),
                    "{error}"
                ),
            }
            if started {
                break;
            }
        }
    }
}

#[test]
fn wal_dir_is_locked_while_member_runs() {
    let disk = stopped_member(Some("fast"));
    let running = member(&disk, "data", Some("fast"));
    copy(&disk, "data", &disk, "other");
    // Hide the original, or copy detection would fail before the lock does.
    disk.remove("data/quorate").unwrap();
    assert_eq!(open_error(&disk, "other", Some("fast")), "fast is in use by another process");
    drop(running);
    check(&member(&disk, "other", Some("fast")), 150);
}

#[test]
fn wal_dir_can_be_relocated() {
    let disk = stopped_member(Some("fast"));
    copy(&disk, "fast", &disk, "else");
    write(&mut member(&disk, "data", Some("else")), 151);
    assert!(open_error(&disk, "data", Some("fast")).contains("was in else at its last start"));
    check(&member(&disk, "data", Some("else")), 151);
}

#[test]
fn copied_data_dir_cannot_use_original_wal() {
    let disk = stopped_member(Some("fast"));
    copy(&disk, "data", &disk, "other");
    let shared = open_error(&disk, "other", Some("fast"));
    assert!(
        shared.starts_with(
            "fast is the WAL directory of data, and other is a copy of that data directory"
        ),
        "{shared}"
    );
    // With its own copy of the WAL, the copy opens independently.
    copy(&disk, "fast", &disk, "else");
    write(&mut member(&disk, "other", Some("else")), 151);
    check(&member(&disk, "data", Some("fast")), 150);
    // A moved data directory is not treated as a copy.
    copy(&disk, "data", &disk, "other");
    disk.remove("data/quorate").unwrap();
    check(&member(&disk, "other", Some("fast")), 150);
}

/// A bootstrapping member waits for its peers with both directories locked and empty.
#[test]
fn files_added_during_bootstrap_are_preserved() {
    let original = stopped_member(Some("fast"));
    let partial = original.copy();
    // Simulate an incomplete copy.
    partial.remove("data/quorate").unwrap();
    for (source, mounted) in [(&original, "data"), (&partial, "data"), (&original, "fast")] {
        let disk = MemoryDisk::new();
        let Ok(OpenOutcome::Blank(blank)) = open(&disk, "data", Some("fast")) else {
            panic!("expected a blank directory")
        };
        copy(source, mounted, &disk, mounted);
        let in_mounted_dir = |(path, _): &(String, Vec<u8>)| path.starts_with(mounted);
        let before: Vec<_> = files(&disk).into_iter().filter(in_mounted_dir).collect();
        assert!(blank.create_keyspace(IDENTITY, HARD_STATE, vec![entry(1)], CACHE_SIZES).is_err());
        let after: Vec<_> = files(&disk).into_iter().filter(in_mounted_dir).collect();
        assert!(before == after, "{mounted} was changed");
    }
}

#[test]
fn wal_symlinked_into_data_dir_is_never_removed() {
    // An ordinary start.
    let disk = stopped_member(Some("fast"));
    disk.put("link/quorate-log", &disk.bytes("fast/quorate-log"));
    disk.create_dir("link/log").unwrap();
    for path in disk.files("fast/log") {
        disk.put(&path.replacen("fast", "data", 1), &disk.bytes(&path));
    }
    write(&mut member(&disk, "data", Some(LINK)), 151);
    check(&member(&disk, "data", Some(LINK)), 151);

    // Unrelated files in the old location are also preserved.
    let disk = stopped_member(Some("fast"));
    disk.put("data/log/0000000000000001.log", b"somebody's");
    drop(member(&disk, "data", Some("fast")));
    assert_eq!(disk.bytes("data/log/0000000000000001.log"), b"somebody's");

    // Crash at every step of a move.
    let old = stopped_member(None);
    for operations in 0.. {
        let disk = old.copy();
        disk.crash_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        let disk = disk.after_crash();
        let is_move_committed = open(&disk, "data", None).is_err();
        if is_move_committed {
            for path in disk.files("fast/log") {
                disk.put(&path.replacen("fast", "data", 1), &disk.bytes(&path));
            }
        }
        if disk.files("fast").contains(&"fast/quorate-log".to_owned()) {
            disk.put("link/quorate-log", &disk.bytes("fast/quorate-log"));
        }
        disk.create_dir("link/log").unwrap();
        if is_move_committed {
            check(&member(&disk, "data", Some(LINK)), 150);
            check(&member(&disk, "data", Some(LINK)), 150);
        } else {
            assert!(open_error(&disk, "data", Some(LINK)).contains("link contains `log`"));
            check(&member(&disk, "data", None), 150);
        }
        if moved {
            break;
        }
    }
}

#[test]
fn wal_dir_is_rejected_as_data_dir_even_mid_move() {
    let old = stopped_member(None);
    let mut partial_moves = 0;
    for operations in 0.. {
        let disk = old.copy();
        disk.crash_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        let disk = disk.after_crash();
        if disk.files("fast").contains(&"fast/quorate-log".to_owned()) {
            assert!(
                open_error(&disk, "fast", None).contains("fast contains `"),
                "WAL directory must be rejected as a data directory"
            );
            // If a member exists there anyway, its WAL must not be overwritten.
            if open(&disk, "data", None).is_ok() {
                partial_moves += 1;
                disk.put("fast/quorate", b"somebody's");
                assert!(
                    open_error(&disk, "data", Some("fast")).contains("fast contains `quorate`")
                );
            }
        }
        if moved {
            break;
        }
    }
    assert!(partial_moves > 5);
}

#[test]
fn non_empty_wal_dir_is_rejected() {
    for path in [
        "fast/0000000000000000-0000000000000000.wal",
        "fast/quorate",
        "fast/log/0000000000000001.log",
    ] {
        let disk = MemoryDisk::new();
        disk.create_dir(path.rsplit_once('/').unwrap().0).unwrap();
        disk.put(path, b"somebody's");
        let error = open_error(&disk, "data", Some("fast"));
        assert!(error.contains("fast contains `") && error.contains("initially empty"), "{error}");
    }
    let disk = MemoryDisk::new();
    disk.create_dir("fast/lost+found").unwrap();
    disk.put("fast/.gitkeep", b"");
    drop(bootstrap(&disk, "data", Some("fast")).unwrap());
    assert!(disk.files("fast").contains(&"fast/.gitkeep".to_owned()));
}

#[test]
fn corruption_of_either_marker_is_detected() {
    let disk = MemoryDisk::new();
    drop(bootstrap(&disk, "data", Some("fast")).unwrap());
    for path in ["data/quorate", "fast/quorate-log"] {
        let original = disk.bytes(path);
        for offset in 0..original.len() {
            disk.corrupt(path, |bytes| bytes[offset] ^= 1);
            let error = open_error(&disk, "data", Some("fast"));
            assert!(error.contains(path), "byte {offset}: {error}");
            disk.corrupt(path, |bytes| bytes.clone_from(&original));
        }
    }
    check(&member(&disk, "data", Some("fast")), 1);
}

//! Tests of the separate WAL directory under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{Append, Chance, Entry, EntryKind, NodeId, Persist, Position, Promise, Ticket};
use etcd_storage::{
    BlankOrKeyspaceFolder, ConfiguredLogFolder, DataFileCacheSizes, Folders, OpenError, OpenedMemberFolder, open_keyspace,
};
use std::cell::Cell;
use std::io;
use storage::FileSystem;
use storage::{Disk, Identity};

const DATA: DataFileCacheSizes = DataFileCacheSizes { cache_bytes: 64 << 10, memory_bytes: 2_000 };
const PROMISE: Promise = Promise { epoch: 3, current: 0, vote: Some(NodeId(2)), committed: 0 };

/// Exposes a subdirectory of a `MemoryDisk` as a disk, so that one power failure affects all directories.
#[derive(Clone)]
struct Folder {
    disk: MemoryDisk,
    name: &'static str,
    /// Runs just before the directory is locked, to simulate a racing process.
    rival: Option<fn(&MemoryDisk)>,
}

/// A WAL directory whose `log` is a symlink to the data directory's `log`.
const LINK: &str = "link";

impl Folder {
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

impl FileSystem for Folder {
    fn open(&self, path: &str) -> io::Result<storage::File> {
        self.disk.open(&self.path(path))
    }

    fn create(&self, path: &str) -> io::Result<storage::File> {
        self.disk.create(&self.path(path))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        self.disk.list(&self.path(folder))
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

    fn sync_dir(&self, folder: &str) -> io::Result<()> {
        self.disk.sync_dir(&self.path(folder))
    }

    fn lock(&self, path: &str) -> io::Result<storage::Lock> {
        self.rival.inspect(|rival| rival(&self.disk));
        self.disk.lock(&self.path(path))
    }

    fn describe(&self, path: &str) -> String {
        self.path(path)
    }

    fn other(&self, folder: &str) -> Option<Disk> {
        let name = ["data", "other", "fast", "else", LINK].into_iter().find(|name| *name == folder)?;
        Some(Folder { disk: self.disk.clone(), name, rival: None }.disk())
    }
}

thread_local! {
    static DRAWN: Cell<u64> = const { Cell::new(0) };
}

/// Returns an id that is unique within the test.
fn draw() -> u64 {
    DRAWN.set(DRAWN.get() + 1);
    DRAWN.get()
}

fn open(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> Result<BlankOrKeyspaceFolder, OpenError> {
    open_beside(disk, data, log, None)
}

/// Like `open`, but runs `before_lock` just before the WAL directory is locked.
fn open_beside(
    disk: &MemoryDisk,
    data: &'static str,
    log: Option<&'static str>,
    rival: Option<fn(&MemoryDisk)>,
) -> Result<BlankOrKeyspaceFolder, OpenError> {
    let folder = |name, rival| Folder { disk: disk.clone(), name, rival };
    let log = log.map(|name| ConfiguredLogFolder { disk: folder(name, rival).disk(), draw });
    open_keyspace(Folders { data: folder(data, None).disk(), log }, SMALL, DATA)
}

fn member(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> OpenedMemberFolder {
    match open(disk, data, log) {
        Ok(BlankOrKeyspaceFolder::Member(store)) => *store,
        Ok(BlankOrKeyspaceFolder::Blank(_)) => panic!("expected an existing member"),
        Err(error) => panic!("{error}"),
    }
}

fn refusal(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> String {
    let before = files(disk);
    let error = open(disk, data, log).map(|_| ()).unwrap_err().to_string();
    assert_eq!(files(disk), before, "failed open modified files: {error}");
    error
}

/// Returns the path and contents of every file except lock files.
fn files(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let folders = ["data", "data/log", "data/data", "other", "other/log", "fast", "fast/log", "else", "else/log", LINK];
    let paths = folders.iter().flat_map(|folder| disk.files(folder)).filter(|path| !path.ends_with("/lock"));
    paths.map(|path| (path.clone(), disk.bytes(&path))).collect()
}

/// Copies a directory, like `cp -a`.
fn copy(from: &MemoryDisk, folder: &str, to: &MemoryDisk, name: &str) {
    for within in ["", "/log", "/data"] {
        for path in from.files(&format!("{folder}{within}")) {
            to.put(&path.replacen(folder, name, 1), &from.bytes(&path));
        }
    }
}

/// Combines the data directory of one disk image with the WAL directory of another.
fn together(data: &MemoryDisk, log: &MemoryDisk) -> MemoryDisk {
    let disk = MemoryDisk::new();
    copy(data, "data", &disk, "data");
    copy(log, "fast", &disk, "fast");
    disk
}

/// Creates a stopped member whose WAL has several segments.
fn old_member(log: Option<&'static str>) -> MemoryDisk {
    let disk = MemoryDisk::new();
    write(&mut found(&disk, "data", log).unwrap(), 150);
    disk.after_the_worst_power_failure()
}

fn entry(index: u64) -> Entry {
    let data = Bytes::from(format!("entry {index} {}", "x".repeat(100)));
    Entry { position: Position::new(1, index), kind: EntryKind::Command, data }
}

fn found(disk: &MemoryDisk, data: &'static str, log: Option<&'static str>) -> Result<OpenedMemberFolder, String> {
    match open(disk, data, log).map_err(|error| error.to_string())? {
        BlankOrKeyspaceFolder::Blank(blank) => {
            blank.create_keyspace(IDENTITY, PROMISE, vec![entry(1)], DATA).map_err(|error| error.to_string())
        }
        BlankOrKeyspaceFolder::Member(_) => panic!("expected a blank directory"),
    }
}

/// Appends and syncs entries up to index `upto`.
fn write(store: &mut OpenedMemberFolder, upto: u64) {
    for index in store.log.last().index + 1..=upto {
        let append = Append { after: store.log.last(), entries: vec![entry(index)] };
        store.log.write(&[Persist { ticket: Ticket(index), promise: None, append: Some(append) }]).unwrap();
    }
    store.log.sync().unwrap();
}

fn check(store: &OpenedMemberFolder, last: u64) {
    assert_eq!((store.identity, store.recovered.promise, store.recovered.last), (IDENTITY, PROMISE, last));
    let entries: Vec<Entry> = (1..=last).map(entry).collect();
    assert_eq!(store.log.reader().read(1, last, 1 << 20).unwrap(), entries);
}

#[test]
fn the_log_is_where_it_was_asked_for_and_nothing_of_it_beside_the_data() {
    let disk = MemoryDisk::new();
    let mut store = found(&disk, "data", Some("fast")).unwrap();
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
fn a_founding_that_was_interrupted_is_completed_by_the_next_start() {
    let mut chance = Chance::new(3);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        disk.die_after(operations);
        let made = found(&disk, "data", Some("fast")).is_ok();
        for _ in 0..6 {
            let after = disk.after_power_failure(&mut chance);
            match open(&after, "data", Some("fast")).unwrap() {
                BlankOrKeyspaceFolder::Member(store) => check(&store, 1),
                BlankOrKeyspaceFolder::Blank(blank) => {
                    assert!(!made, "created member was lost");
                    blank.create_keyspace(IDENTITY, PROMISE, vec![entry(1)], DATA).unwrap();
                }
            }
            assert!(after.files("data/log").is_empty());
            check(&member(&after.after_the_worst_power_failure(), "data", Some("fast")), 1);
        }
        if made {
            assert!(operations > 30);
            break;
        }
    }
}

#[test]
fn the_log_of_an_old_member_moves_and_is_whole_wherever_the_power_fails() {
    let mut chance = Chance::new(4);
    let old = old_member(None);
    assert!(old.files("data/log").len() > 2);
    for operations in 0.. {
        let disk = old.copy();
        disk.die_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        for _ in 0..5 {
            let after = disk.after_power_failure(&mut chance);
            // Neither abandoning nor resuming the move may lose data.
            if chance.one_in(1, 2) {
                match open(&after, "data", None) {
                    Ok(BlankOrKeyspaceFolder::Member(mut store)) => {
                        assert!(!moved);
                        check(&store, 150);
                        write(&mut store, 151);
                    }
                    Ok(BlankOrKeyspaceFolder::Blank(_)) => panic!("expected an existing member"),
                    Err(error) => assert!(matches!(error, OpenError::LogApart { .. }), "{error}"),
                }
            }
            // The next attempt may be interrupted, too.
            let again = after.after_death();
            again.die_after(chance.below(80));
            drop(open(&again, "data", Some("fast")));
            let after = again.after_power_failure(&mut chance);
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
fn a_start_with_the_log_apart_is_repeated_wherever_the_power_fails() {
    let mut chance = Chance::new(5);
    let old = old_member(Some("fast"));
    for operations in 0.. {
        let disk = old.copy();
        disk.die_after(operations);
        let started = open(&disk, "data", Some("fast")).is_ok();
        for _ in 0..10 {
            let again = if chance.one_in(1, 2) { disk.after_death() } else { disk.after_power_failure(&mut chance) };
            again.die_after(chance.below(20));
            drop(open(&again, "data", Some("fast")));
            check(&member(&again.after_power_failure(&mut chance), "data", Some("fast")), 150);
        }
        if started {
            assert!(operations > 12);
            break;
        }
    }
}

#[test]
fn without_its_log_a_member_is_refused_and_nothing_begins_anew() {
    let disk = MemoryDisk::new();
    drop(found(&disk, "data", Some("fast")).unwrap());
    let apart = refusal(&disk, "data", None);
    let expected =
        format!("{IDENTITY} (data directory data) has a separate WAL directory, fast: start it with --wal-dir=fast");
    // The message must also cover a --wal-dir that resolves to the data directory.
    assert!(apart.starts_with(&expected) && apart.ends_with("resolves to the data directory is ignored"), "{apart}");
    let elsewhere = refusal(&disk, "data", Some("else"));
    assert!(elsewhere.starts_with("else contains no WAL") && elsewhere.contains("was in fast at its last start"), "{elsewhere}");

    // The WAL disk is not mounted, or the wrong disk is.
    for path in disk.files("fast").iter().chain(&disk.files("fast/log")) {
        disk.remove(path).unwrap();
    }
    let gone = refusal(&disk, "data", Some("fast"));
    assert!(gone.starts_with("fast contains no WAL") && gone.contains("check that the correct disks are mounted"), "{gone}");
    drop(found(&disk, "other", Some("fast")).unwrap());
    let stranger = refusal(&disk, "data", Some("fast"));
    assert!(stranger.starts_with("fast contains the WAL of") && stranger.contains("(data directory other)"), "{stranger}");
}

#[test]
fn a_log_without_its_data_is_left_alone() {
    let disk = together(&MemoryDisk::new(), &old_member(Some("fast")));
    let gone = refusal(&disk, "data", Some("fast"));
    let expected = "(data directory data), but the data directory has no record of that WAL: check that the correct data disk is mounted";
    assert!(gone.contains(expected), "{gone}");
}

#[test]
fn two_members_never_share_a_log_folder() {
    let disk = MemoryDisk::new();
    let first = found(&disk, "data", Some("fast")).unwrap();
    let taken = refusal(&disk, "other", Some("fast"));
    assert!(taken.contains("fast contains the WAL of") && taken.contains("(data directory data); each member needs its own"), "{taken}");
    drop(first);
    assert_eq!(refusal(&disk, "other", Some("fast")), taken, "still rejected after the owner stops");
    check(&member(&disk, "data", Some("fast")), 1);

    // A member that is waiting to bootstrap already holds the lock.
    let disk = MemoryDisk::new();
    let waiting = open(&disk, "data", Some("fast")).unwrap();
    assert_eq!(refusal(&disk, "other", Some("fast")), "fast is in use by another process");
    drop(waiting);
    drop(found(&disk, "other", Some("fast")).unwrap());
}

#[test]
fn whoever_is_quicker_keeps_the_log_folder() {
    // Another member claims the directory between the check and the lock.
    let disk = old_member(None);
    let founds = |disk: &MemoryDisk| drop(found(disk, "other", Some("fast")).unwrap());
    let refused = open_beside(&disk, "data", Some("fast"), Some(founds)).map(|_| ()).unwrap_err();
    assert!(matches!(refused, OpenError::LogFolderTaken { .. }), "{refused}");
    check(&member(&disk, "other", Some("fast")), 1);
    check(&member(&disk, "data", None), 150);

    // A copy of the data directory uses the WAL between the check and the lock.
    let disk = old_member(Some("fast"));
    copy(&disk, "data", &disk, "other");
    let writes = |disk: &MemoryDisk| {
        // Temporarily hide the original.
        let marker = disk.bytes("data/quorate");
        disk.remove("data/quorate").unwrap();
        write(&mut member(disk, "other", Some("fast")), 151);
        disk.put("data/quorate", &marker);
    };
    let refused = open_beside(&disk, "data", Some("fast"), Some(writes)).map(|_| ()).unwrap_err();
    assert!(matches!(refused, OpenError::LogGone { .. }), "{refused}");
    check(&member(&disk, "other", Some("fast")), 151);
}

#[test]
fn a_copy_of_one_folder_from_before_a_start_does_not_go_with_the_other() {
    let mut chance = Chance::new(6);
    // Take copies at every step of a move, and of a later start.
    for log in [None, Some("fast")] {
        let old = old_member(log);
        for operations in 0.. {
            let disk = old.copy();
            disk.die_after(operations);
            let started = open(&disk, "data", Some("fast")).is_ok();
            let copies = disk.after_power_failure(&mut chance);
            let disk = copies.copy();
            write(&mut member(&disk, "data", Some("fast")), 155);

            // A stale data directory: restored from a backup, or started elsewhere as a copy.
            let old_data = refusal(&together(&copies, &disk), "data", Some("fast"));
            assert!(old_data.starts_with("fast contains the WAL of"), "{old_data}");
            // A stale WAL: restored from a backup, or exposed by a missing mount.
            let old_log = refusal(&together(&disk, &copies), "data", Some("fast"));
            assert!(old_log.contains("check that the correct disks are mounted"), "{old_log}");
            // Directories from the same point in time match.
            check(&member(&together(&copies, &copies), "data", Some("fast")), 150);
            check(&member(&together(&disk, &disk), "data", Some("fast")), 155);
            if started {
                break;
            }
        }
    }
}

/// Disks may also be copied while a member is running.
#[test]
fn a_copy_of_the_data_from_the_midst_of_a_start_never_begins_the_log_anew() {
    for log in [None, Some("fast")] {
        let old = old_member(log);
        let drawn = DRAWN.get();
        let disk = old.copy();
        write(&mut member(&disk, "data", Some("fast")), 155);
        for operations in 0.. {
            // Replay the same startup and stop it partway.
            DRAWN.set(drawn);
            let moment = old.copy();
            moment.die_after(operations);
            let started = open(&moment, "data", Some("fast")).is_ok();
            let both = together(&moment, &disk);
            match open(&both, "data", Some("fast")) {
                Ok(BlankOrKeyspaceFolder::Member(store)) => check(&store, 155),
                Ok(BlankOrKeyspaceFolder::Blank(_)) => panic!("expected an existing member"),
                Err(error) => assert!(matches!(error, OpenError::DataGone { .. } | OpenError::LogGone { .. }), "{error}"),
            }
            if started {
                break;
            }
        }
    }
}

#[test]
fn the_log_folder_is_locked_for_as_long_as_the_member_runs() {
    let disk = old_member(Some("fast"));
    let running = member(&disk, "data", Some("fast"));
    copy(&disk, "data", &disk, "other");
    // Hide the original, or copy detection would fail before the lock does.
    disk.remove("data/quorate").unwrap();
    assert_eq!(refusal(&disk, "other", Some("fast")), "fast is in use by another process");
    drop(running);
    check(&member(&disk, "other", Some("fast")), 150);
}

#[test]
fn a_log_goes_where_it_is_copied_to() {
    let disk = old_member(Some("fast"));
    copy(&disk, "fast", &disk, "else");
    write(&mut member(&disk, "data", Some("else")), 151);
    assert!(refusal(&disk, "data", Some("fast")).contains("was in else at its last start"));
    check(&member(&disk, "data", Some("else")), 151);
}

#[test]
fn a_copy_of_the_data_does_not_take_the_originals_log() {
    let disk = old_member(Some("fast"));
    copy(&disk, "data", &disk, "other");
    let shared = refusal(&disk, "other", Some("fast"));
    assert!(shared.starts_with("fast is the WAL directory of data, and other is a copy of that data directory"), "{shared}");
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
fn what_was_put_there_while_a_founder_waited_is_left_alone() {
    let whole = old_member(Some("fast"));
    let half = whole.copy();
    // Simulate an incomplete copy.
    half.remove("data/quorate").unwrap();
    for (there, mounted) in [(&whole, "data"), (&half, "data"), (&whole, "fast")] {
        let disk = MemoryDisk::new();
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = open(&disk, "data", Some("fast")) else { panic!("expected a blank directory") };
        copy(there, mounted, &disk, mounted);
        let of_it = |(path, _): &(String, Vec<u8>)| path.starts_with(mounted);
        let before: Vec<_> = files(&disk).into_iter().filter(of_it).collect();
        assert!(blank.create_keyspace(IDENTITY, PROMISE, vec![entry(1)], DATA).is_err());
        let after: Vec<_> = files(&disk).into_iter().filter(of_it).collect();
        assert!(before == after, "{mounted} was changed");
    }
}

#[test]
fn a_log_that_lies_beside_the_data_by_a_link_is_never_removed() {
    // An ordinary start.
    let disk = old_member(Some("fast"));
    disk.put("link/quorate-log", &disk.bytes("fast/quorate-log"));
    disk.create_dir("link/log").unwrap();
    for path in disk.files("fast/log") {
        disk.put(&path.replacen("fast", "data", 1), &disk.bytes(&path));
    }
    write(&mut member(&disk, "data", Some(LINK)), 151);
    check(&member(&disk, "data", Some(LINK)), 151);

    // Unrelated files in the old location are also preserved.
    let disk = old_member(Some("fast"));
    disk.put("data/log/0000000000000001.log", b"somebody's");
    drop(member(&disk, "data", Some("fast")));
    assert_eq!(disk.bytes("data/log/0000000000000001.log"), b"somebody's");

    // Crash at every step of a move.
    let old = old_member(None);
    for operations in 0.. {
        let disk = old.copy();
        disk.die_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        let disk = disk.after_death();
        let counts = open(&disk, "data", None).is_err();
        if counts {
            for path in disk.files("fast/log") {
                disk.put(&path.replacen("fast", "data", 1), &disk.bytes(&path));
            }
        }
        if disk.files("fast").contains(&"fast/quorate-log".to_owned()) {
            disk.put("link/quorate-log", &disk.bytes("fast/quorate-log"));
        }
        disk.create_dir("link/log").unwrap();
        if counts {
            check(&member(&disk, "data", Some(LINK)), 150);
            check(&member(&disk, "data", Some(LINK)), 150);
        } else {
            assert!(refusal(&disk, "data", Some(LINK)).contains("link contains `log`"));
            check(&member(&disk, "data", None), 150);
        }
        if moved {
            break;
        }
    }
}

#[test]
fn a_log_folder_is_no_data_folder_not_even_when_a_move_was_interrupted() {
    let old = old_member(None);
    let mut begun = 0;
    for operations in 0.. {
        let disk = old.copy();
        disk.die_after(operations);
        let moved = open(&disk, "data", Some("fast")).is_ok();
        let disk = disk.after_death();
        if disk.files("fast").contains(&"fast/quorate-log".to_owned()) {
            assert!(refusal(&disk, "fast", None).contains("fast contains `"), "WAL directory must be rejected as a data directory");
            // If a member exists there anyway, its WAL must not be overwritten.
            if open(&disk, "data", None).is_ok() {
                begun += 1;
                disk.put("fast/quorate", b"somebody's");
                assert!(refusal(&disk, "data", Some("fast")).contains("fast contains `quorate`"));
            }
        }
        if moved {
            break;
        }
    }
    assert!(begun > 5);
}

#[test]
fn a_folder_with_something_in_it_is_refused_and_left_alone() {
    for path in ["fast/0000000000000000-0000000000000000.wal", "fast/quorate", "fast/log/0000000000000001.log"] {
        let disk = MemoryDisk::new();
        disk.create_dir(path.rsplit_once('/').unwrap().0).unwrap();
        disk.put(path, b"somebody's");
        let error = refusal(&disk, "data", Some("fast"));
        assert!(error.contains("fast contains `") && error.contains("initially empty"), "{error}");
    }
    let disk = MemoryDisk::new();
    disk.create_dir("fast/lost+found").unwrap();
    disk.put("fast/.gitkeep", b"");
    drop(found(&disk, "data", Some("fast")).unwrap());
    assert!(disk.files("fast").contains(&"fast/.gitkeep".to_owned()));
}

#[test]
fn no_damage_to_either_marker_goes_unnoticed() {
    let disk = MemoryDisk::new();
    drop(found(&disk, "data", Some("fast")).unwrap());
    for path in ["data/quorate", "fast/quorate-log"] {
        let whole = disk.bytes(path);
        for at in 0..whole.len() {
            disk.damage(path, |bytes| bytes[at] ^= 1);
            let error = refusal(&disk, "data", Some("fast"));
            assert!(error.contains(path), "byte {at}: {error}");
            disk.damage(path, |bytes| bytes.clone_from(&whole));
        }
    }
    check(&member(&disk, "data", Some("fast")), 1);
}

#[test]
fn a_folder_without_a_log_folder_is_what_it_always_was() {
    let disk = MemoryDisk::new();
    drop(found(&disk, "data", None).unwrap());
    let marker = String::from_utf8(disk.bytes("data/quorate")).unwrap();
    let Identity(identity) = IDENTITY;
    let identity = u128::from_be_bytes(identity);
    let beginning = format!("quorate data folder, format 1\nidentity {identity:032x}\nstate member\nchecksum ");
    assert!(marker.starts_with(&beginning) && marker.lines().count() == 4, "{marker}");
}

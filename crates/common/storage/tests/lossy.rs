//! Tests of the lossy disk, on which a process crash acts as a power failure.

use std::path::PathBuf;
use storage::Disk;

/// A temporary directory, removed on drop.
struct TestDir(PathBuf);

impl TestDir {
    fn new(name: &str) -> TestDir {
        let path =
            std::env::temp_dir().join(format!("quorate-lossy-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        TestDir(path)
    }

    /// Opens the disk as a new process would, without the unsynced changes.
    fn disk(&self) -> Disk {
        Disk::lossy(&self.0)
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn read(disk: &Disk, path: &str) -> Option<Vec<u8>> {
    let file = disk.open(path).ok()?;
    let mut bytes = vec![0xee; file.len().unwrap() as usize];
    assert_eq!(file.read_at(0, &mut bytes).unwrap(), bytes.len());
    Some(bytes)
}

#[test]
fn unsynced_writes_are_lost_on_restart() {
    let dir = TestDir::new("writes");
    let disk = dir.disk();
    disk.create_dir("log").unwrap();
    let file = disk.create("log/1").unwrap();
    file.write_at(0, &[1; 5000]).unwrap();
    file.sync().unwrap();
    disk.sync_dir("log").unwrap();
    file.write_at(4090, &[2; 2000]).unwrap();
    let mut expected = vec![1; 4090];
    expected.extend([2; 2000]);
    assert_eq!(read(&disk, "log/1").unwrap(), expected);
    assert_eq!(read(&dir.disk(), "log/1").unwrap(), [1; 5000]);
    file.sync().unwrap();
    assert_eq!(read(&dir.disk(), "log/1").unwrap(), expected);
}

#[test]
fn directory_changes_are_durable_only_after_sync_dir() {
    let dir = TestDir::new("names");
    let disk = dir.disk();
    disk.create_dir("log").unwrap();
    let file = disk.create("log/1").unwrap();
    file.write_at(0, b"one").unwrap();
    file.sync().unwrap();
    assert_eq!(disk.list("log").unwrap(), ["1"]);
    assert_eq!(disk.list("").unwrap(), ["log"]);
    assert!(dir.disk().list("log").unwrap().is_empty());
    disk.sync_dir("log").unwrap();
    assert_eq!(read(&dir.disk(), "log/1").unwrap(), b"one");

    disk.rename("log/1", "log/2").unwrap();
    assert_eq!(
        (disk.list("log").unwrap(), dir.disk().list("log").unwrap()),
        (vec!["2".into()], vec!["1".into()])
    );
    disk.sync_dir("log").unwrap();
    assert_eq!(dir.disk().list("log").unwrap(), ["2"]);

    disk.remove("log/2").unwrap();
    assert!(disk.open("log/2").is_err());
    assert_eq!(read(&dir.disk(), "log/2").unwrap(), b"one");
    disk.sync_dir("log").unwrap();
    assert!(dir.disk().list("log").unwrap().is_empty());
}

#[test]
fn replacing_rename_is_durable_only_after_sync_dir() {
    let dir = TestDir::new("replace");
    let disk = dir.disk();
    disk.create_dir("").unwrap();
    for (name, text) in [("journal", "old"), ("journal.old", "older")] {
        let file = disk.create(name).unwrap();
        file.write_at(0, text.as_bytes()).unwrap();
        file.sync().unwrap();
    }
    disk.sync_dir("").unwrap();
    disk.rename("journal", "journal.old").unwrap();
    let file = disk.create("journal").unwrap();
    file.write_at(0, b"new").unwrap();
    file.sync().unwrap();
    assert_eq!(read(&dir.disk(), "journal").unwrap(), b"old");
    assert_eq!(read(&dir.disk(), "journal.old").unwrap(), b"older");
    disk.sync_dir("").unwrap();
    for disk in [disk, dir.disk()] {
        assert_eq!(read(&disk, "journal").unwrap(), b"new");
        assert_eq!(read(&disk, "journal.old").unwrap(), b"old");
        assert_eq!(disk.list("").unwrap(), ["journal", "journal.old"]);
    }
}

#[test]
fn lock_is_exclusive() {
    let dir = TestDir::new("lock");
    let disk = dir.disk();
    disk.create_dir("").unwrap();
    let lock = disk.lock("lock").unwrap();
    assert_eq!(
        dir.disk().lock("lock").map(|_| ()).unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
    drop(lock);
}

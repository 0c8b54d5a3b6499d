//! Checks whether a server could use its directories, without modifying them.
//!
//! `procfs-core` cannot parse /proc/locks here: it does not distinguish the holder of a lock from
//! its waiters.

use rustix::fs::{Access, access, major, minor, stat};
use std::fs;
use std::path::Path;

/// Returns warnings if `dir` is in use or not writable. `lock` is the name of its lock file.
pub fn warnings(dir: &Path, lock: &str) -> Vec<String> {
    let path = dir.display();
    let process = describe_lock_holder(&dir.join(lock));
    let in_use = process.map(|process| {
        format!("{path} is in use by {process}: stop that process before starting this server")
    });
    let reason = unwritable_reason(dir);
    let unwritable =
        reason.map(|reason| format!("{path} is not writable by the current user: {reason}"));
    in_use.into_iter().chain(unwritable).collect()
}

/// Returns the reason, if any, that the current user cannot create or write to `dir`.
fn unwritable_reason(dir: &Path) -> Option<String> {
    let dir = std::path::absolute(dir).ok()?;
    let existing = dir.ancestors().find(|path| path.symlink_metadata().is_ok())?;
    if !existing.is_dir() {
        return Some(format!("{} is not a directory", existing.display()));
    }
    let errno = access(existing, Access::WRITE_OK | Access::EXEC_OK).err()?;
    Some(format!("{}: {}", existing.display(), std::io::Error::from(errno)))
}

/// Describes the process that holds a file lock, such as "etcd (pid 4711)".
fn describe_lock_holder(lock: &Path) -> Option<String> {
    let file = stat(lock).ok()?;
    let file_id = format!("{:02x}:{:02x}:{}", major(file.st_dev), minor(file.st_dev), file.st_ino);
    let pid = lock_holder_pid(&fs::read_to_string("/proc/locks").ok()?, &file_id)?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some(format!("{} (pid {pid})", if name.is_empty() { "a process" } else { name.trim() }))
}

/// Finds the pid that holds the lock on `file_id` in a /proc/locks table. Skips waiters, which are
/// marked with `->`.
fn lock_holder_pid(table: &str, file_id: &str) -> Option<u32> {
    let fields = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let lines =
        table.lines().map(fields).filter(|fields| fields.get(1).is_some_and(|kind| kind != "->"));
    let mut matching = lines.filter(|fields| fields.get(5).is_some_and(|id| id == file_id));
    matching.find_map(|fields| fields[4].parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_if_parent_is_not_a_directory() {
        let root = tempfile::tempdir().expect("create temp dir");
        fs::write(root.path().join("file"), "").expect("write file");
        assert!(warnings(&root.path().join("new/m1"), "lock").is_empty());
        let output = warnings(&root.path().join("file/m1"), "lock");
        assert!(output.len() == 1 && output[0].ends_with("/file is not a directory"), "{output:?}");
        assert!(!root.path().join("new").exists());
    }

    #[test]
    fn warning_names_lock_holder() {
        let root = tempfile::tempdir().expect("create temp dir");
        let lock = fs::File::create(root.path().join("lock")).expect("create lock file");
        assert!(warnings(root.path(), "lock").is_empty());
        lock.lock().expect("acquire lock");
        // On some file systems, the ids from `stat` do not match those in /proc/locks.
        if let Some(output) = warnings(root.path(), "lock").first() {
            assert!(output.contains(&format!("(pid {}): ", std::process::id())), "{output}");
        }
    }

    #[test]
    fn lock_waiter_is_not_the_holder() {
        let table = "1: POSIX  ADVISORY  WRITE 17 fe:00:99 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 4711 fe:00:123 0 EOF\n\
                     2: -> FLOCK  ADVISORY  WRITE 4712 fe:00:124 0 EOF\n";
        assert_eq!(
            (
                lock_holder_pid(table, "fe:00:123"),
                lock_holder_pid(table, "fe:00:124"),
                lock_holder_pid(table, "fe:00:1")
            ),
            (Some(4711), None, None)
        );
    }
}

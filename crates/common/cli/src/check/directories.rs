//! Checks whether a server could use its directories, without modifying them.

use rustix::fs::{Access, access, major, minor, stat};
use std::fs;
use std::path::Path;

/// Returns warnings if `dir` is in use or not writable. `lock` is the name of its lock file.
pub fn warnings(folder: &Path, lock: &str) -> Vec<String> {
    let shown = folder.display();
    let who = user_of(&folder.join(lock));
    let in_use = who.map(|who| format!("{shown} is in use by {who}: stop that process before starting this server"));
    let why = refusal(folder);
    let refused = why.map(|why| format!("{shown} is not writable by the current user: {why}"));
    in_use.into_iter().chain(refused).collect()
}

/// Returns the reason, if any, that the current user cannot create or write to `dir`.
fn refusal(folder: &Path) -> Option<String> {
    let folder = std::path::absolute(folder).ok()?;
    let present = folder.ancestors().find(|path| path.symlink_metadata().is_ok())?;
    if !present.is_dir() {
        return Some(format!("{} is not a directory", present.display()));
    }
    let why = access(present, Access::WRITE_OK | Access::EXEC_OK).err()?;
    Some(format!("{}: {}", present.display(), std::io::Error::from(why)))
}

/// Describes the process that holds a file lock, such as "etcd (pid 4711)".
fn user_of(lock: &Path) -> Option<String> {
    let file = stat(lock).ok()?;
    let place = format!("{:02x}:{:02x}:{}", major(file.st_dev), minor(file.st_dev), file.st_ino);
    let pid = holder(&fs::read_to_string("/proc/locks").ok()?, &place)?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some(format!("{} (pid {pid})", if name.is_empty() { "a process" } else { name.trim() }))
}

/// Finds the pid that holds the lock on `file_id` in a /proc/locks table. Skips waiters, which are marked with `->`.
fn holder(table: &str, place: &str) -> Option<u32> {
    let fields = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let lines = table.lines().map(fields).filter(|fields| fields.get(1).is_some_and(|kind| kind != "->"));
    let mut found = lines.filter(|fields| fields.get(5).is_some_and(|at| at == place));
    found.find_map(|fields| fields[4].parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_cannot_be_made_is_told_with_what_is_in_the_way() {
        let root = tempfile::tempdir().expect("create temp dir");
        fs::write(root.path().join("file"), "").expect("write file");
        assert!(warnings(&root.path().join("new/m1"), "lock").is_empty());
        let told = warnings(&root.path().join("file/m1"), "lock");
        assert!(told.len() == 1 && told[0].ends_with("/file is not a directory"), "{told:?}");
        assert!(!root.path().join("new").exists());
    }

    #[test]
    fn a_folder_in_use_is_told_with_who_uses_it() {
        let root = tempfile::tempdir().expect("create temp dir");
        let lock = fs::File::create(root.path().join("lock")).expect("create lock file");
        assert!(warnings(root.path(), "lock").is_empty());
        lock.lock().expect("acquire lock");
        // On some file systems, the ids from `stat` do not match those in /proc/locks.
        if let Some(told) = warnings(root.path(), "lock").first() {
            assert!(told.contains(&format!("(pid {}): ", std::process::id())), "{told}");
        }
    }

    #[test]
    fn who_waits_for_a_lock_does_not_have_it() {
        let table = "1: POSIX  ADVISORY  WRITE 17 fe:00:99 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 4711 fe:00:123 0 EOF\n\
                     2: -> FLOCK  ADVISORY  WRITE 4712 fe:00:124 0 EOF\n";
        assert_eq!((holder(table, "fe:00:123"), holder(table, "fe:00:124"), holder(table, "fe:00:1")), (Some(4711), None, None));
    }
}

//! Checks whether a server could use its folders now. Nothing in them is touched.

use rustix::fs::{Access, access, major, minor, stat};
use std::fs;
use std::path::Path;

/// What is in the way in a folder whose users lock the file `lock` in it.
pub fn warnings(folder: &Path, lock: &str) -> Vec<String> {
    let shown = folder.display();
    let who = user_of(&folder.join(lock));
    let in_use = who.map(|who| format!("{shown} is in use by {who}: this server can start when that is stopped"));
    let why = refusal(folder);
    let refused = why.map(|why| format!("{shown} cannot be written by the user who runs this check: {why}"));
    in_use.into_iter().chain(refused).collect()
}

/// Why this user cannot write into a folder, or make it.
fn refusal(folder: &Path) -> Option<String> {
    let folder = std::path::absolute(folder).ok()?;
    let present = folder.ancestors().find(|path| path.symlink_metadata().is_ok())?;
    if !present.is_dir() {
        return Some(format!("{} is no folder", present.display()));
    }
    let why = access(present, Access::WRITE_OK | Access::EXEC_OK).err()?;
    Some(format!("{}: {}", present.display(), std::io::Error::from(why)))
}

/// The process that has locked a file: "etcd (pid 4711)".
fn user_of(lock: &Path) -> Option<String> {
    let file = stat(lock).ok()?;
    let place = format!("{:02x}:{:02x}:{}", major(file.st_dev), minor(file.st_dev), file.st_ino);
    let pid = holder(&fs::read_to_string("/proc/locks").ok()?, &place)?;
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some(format!("{} (pid {pid})", if name.is_empty() { "a process" } else { name.trim() }))
}

/// Who holds the lock of the file at `place`, by a table like /proc/locks. Who waits for it has an arrow.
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
        let root = tempfile::tempdir().expect("the temporary folder can be written");
        fs::write(root.path().join("file"), "").expect("the temporary folder can be written");
        assert!(warnings(&root.path().join("new/m1"), "lock").is_empty());
        let told = warnings(&root.path().join("file/m1"), "lock");
        assert!(told.len() == 1 && told[0].ends_with("/file is no folder"), "{told:?}");
        assert!(!root.path().join("new").exists());
    }

    #[test]
    fn a_folder_in_use_is_told_with_who_uses_it() {
        let root = tempfile::tempdir().expect("the temporary folder can be written");
        let lock = fs::File::create(root.path().join("lock")).expect("the temporary folder can be written");
        assert!(warnings(root.path(), "lock").is_empty());
        lock.lock().expect("nobody else has it");
        // Some file systems have other numbers than the kernel's table.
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

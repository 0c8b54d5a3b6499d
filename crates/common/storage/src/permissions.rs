//! The permissions of files and directories with users' data.
//!
//! Other users get no access. The group gets only what the enclosing directory shares with it:
//!
//! | Mode of the directory | Set by | New directory | New file |
//! |---|---|---|---|
//! | 700, 755, 777 | `mkdir`, or a volume's default | 700 | 600 |
//! | 750 | An operator, for a backup agent | 750 | 640 |
//! | 770, 775, or setgid as in 2777 | An operator, or Kubernetes' `fsGroup` | 770 | 660 |
//!
//! The mode applies from the creation on, and no `chmod` has to succeed: some volumes have fixed
//! modes, and refuse it.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const EXECUTE: u32 = 0o111;
const SETGID: u32 = 0o2000;
const MODE_BITS: u32 = 0o7777;

/// Existing data that stays accessible to all users.
#[derive(Debug, thiserror::Error)]
#[error("cannot remove other users' access to {}: {source}; as its owner, run: chmod o= {}", .path.display(), .path.display())]
pub struct LoosePermissions {
    path: PathBuf,
    r#source: io::Error,
}

/// Opens a file that `options` may create. An existing file keeps its mode.
pub fn open(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let mode = new_dir_mode(path) & !EXECUTE;
    let is_new = !path.exists();
    let file = options.mode(mode).open(path)?;

    if is_new && let Some(permissions) = undo_umask(&file.metadata()?, mode) {
        let _ = file.set_permissions(permissions);
    }
    Ok(file)
}

/// Like [`fs::create_dir`].
pub fn create_dir(path: &Path) -> io::Result<()> {
    let mode = new_dir_mode(path);
    DirBuilder::new().mode(mode).create(path)?;

    if let Some(permissions) = undo_umask(&fs::metadata(path)?, mode) {
        let _ = fs::set_permissions(path, permissions);
    }
    Ok(())
}

/// Like [`fs::create_dir_all`].
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    missing.into_iter().rev().try_for_each(|dir| match create_dir(dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    })
}

/// Removes other users' access to the server's entries in `dir`, which Java, an earlier release or
/// `cp` may have created. The directory itself is the operator's, and keeps its mode.
pub fn restrict_entries(dir: &Path, is_own: impl Fn(&str) -> bool) -> Vec<LoosePermissions> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let paths = entries
        .filter(|entry| is_own(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path());
    paths
        .filter_map(|path| restrict(&path).err().map(|source| LoosePermissions { path, source }))
        .collect()
}

fn restrict(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.mode() & MODE_BITS;
    if mode & OTHERS == 0 {
        return Ok(());
    }

    let keeps_group = is_shared(mode) || is_shared(fs::metadata(parent(path))?.mode());
    let removed = if keeps_group { OTHERS } else { GROUP | OTHERS };
    fs::set_permissions(path, Permissions::from_mode(mode & !removed))
}

fn new_dir_mode(path: &Path) -> u32 {
    let Ok(dir) = fs::metadata(parent(path)) else { return OWNER };
    // Otherwise the permissions would go to the process's group, which the operator has not chosen.
    let inherits_group =
        dir.mode() & SETGID != 0 || dir.gid() == rustix::process::getegid().as_raw();
    if inherits_group && is_shared(dir.mode()) { OWNER | (dir.mode() & GROUP) } else { OWNER }
}

/// Whether a mode singles out the group.
fn is_shared(mode: u32) -> bool {
    mode & SETGID != 0 || ((mode & GROUP) >> 3) & !(mode & OTHERS) != 0
}

/// Adds the bits of `mode` that the umask has cleared, if any. With umask 022, a pod that gets
/// another uid could not write its files. A umask that excludes the group altogether is deliberate,
/// and applies.
fn undo_umask(created: &Metadata, mode: u32) -> Option<Permissions> {
    let actual = created.mode() & MODE_BITS;
    let wanted = if actual & GROUP == 0 { mode & OWNER } else { mode };
    (wanted & !actual != 0).then(|| Permissions::from_mode(actual | wanted))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Disk;
    use crate::skip::skip;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & MODE_BITS
    }

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn group_gets_only_what_the_directory_shares() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("umask")).unwrap();
        if mode(&root.path().join("umask")) & 0o050 != 0o050 {
            return skip("the umask excludes the group");
        }

        for (volume_mode, dir_mode, file_mode) in [
            (0o700, 0o700, 0o600),
            (0o755, 0o700, 0o600),
            (0o1777, 0o700, 0o600),
            (0o750, 0o750, 0o640),
            (0o775, 0o770, 0o660),
            (0o2777, 0o2770, 0o660),
        ] {
            let volume = root.path().join(volume_mode.to_string());
            fs::create_dir(&volume).unwrap();
            chmod(&volume, volume_mode);

            let disk = Disk::real(&volume.join("data/member"));
            disk.create_dir("").unwrap();
            disk.create("log").unwrap();
            disk.lock("lock").unwrap();

            let modes = ["", "data", "data/member", "data/member/log", "data/member/lock"]
                .map(|path| mode(&volume.join(path)));
            assert_eq!(
                modes,
                [volume_mode, dir_mode, dir_mode, file_mode, file_mode],
                "{volume_mode:o}"
            );
        }
    }

    #[test]
    fn group_of_the_process_gets_nothing_that_is_meant_for_another() {
        let root = tempfile::tempdir().unwrap();
        if std::os::unix::fs::chown(
            root.path(),
            None,
            Some(rustix::process::getegid().as_raw() + 1),
        )
        .is_err()
        {
            return skip("only root can give a directory to another group");
        }
        chmod(root.path(), 0o770);

        create_dir(&root.path().join("data")).unwrap();
        assert_eq!(mode(&root.path().join("data")), 0o700);
    }

    #[test]
    fn existing_file_keeps_its_mode() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("log");
        fs::write(&path, "").unwrap();
        chmod(root.path(), 0o770);
        chmod(&path, 0o644);

        open(File::options().create(true).append(true), &path).unwrap();
        assert_eq!(mode(&path), 0o644);
    }

    #[test]
    fn existing_data_is_closed_to_others_but_not_to_a_chosen_group() {
        for (dir_mode, before, after) in [
            (0o755, 0o755, 0o700),
            (0o755, 0o750, 0o750),
            (0o750, 0o755, 0o750),
            (0o755, 0o2775, 0o2770),
        ] {
            let root = tempfile::tempdir().unwrap();
            let paths = ["", "member", "unrelated"].map(|name| root.path().join(name));
            for (path, mode) in paths.iter().zip([dir_mode, before, before]) {
                fs::create_dir_all(path).unwrap();
                chmod(path, mode);
            }

            assert!(restrict_entries(root.path(), |name| name == "member").is_empty());
            assert_eq!(
                paths.map(|path| mode(&path)),
                [dir_mode, after, before],
                "{before:o} in {dir_mode:o}"
            );
        }
    }
}

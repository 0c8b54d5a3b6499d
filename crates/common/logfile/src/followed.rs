//! A log file that is identified by its path, so that `logrotate` or a deletion loses no later
//! line.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Appends to the file that is at a path at the time of each write, and creates it if it is
/// missing.
pub struct FollowedFile {
    path: PathBuf,
    file: File,
    /// The permissions of a recreated file, and of its directory.
    modes: (u32, u32),
}

impl FollowedFile {
    /// Opens `path` for appending. A new file is private, because logs name keys and paths.
    pub fn open(path: &Path) -> io::Result<FollowedFile> {
        let path = std::path::absolute(path)?;
        let file = storage::permissions::open(File::options().create(true).append(true), &path)?;
        let modes = (file.metadata()?.mode(), fs::metadata(directory(&path))?.mode());
        Ok(FollowedFile { path, file, modes })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reopens the path if it leads to another file or to none. Returns the metadata of the file
    /// that takes the next write.
    pub(crate) fn follow(&mut self) -> io::Result<Metadata> {
        let open = self.file.metadata()?;
        if fs::metadata(&self.path)
            .is_ok_and(|current| (current.dev(), current.ino()) == (open.dev(), open.ino()))
        {
            return Ok(open);
        }
        let directory =
            DirBuilder::new().recursive(true).mode(self.modes.1).create(directory(&self.path));
        match directory.and_then(|()| {
            File::options().create(true).append(true).mode(self.modes.0).open(&self.path)
        }) {
            Ok(file) => self.file = file,
            // A renamed file still keeps its lines.
            Err(_) if open.nlink() > 0 => {}
            Err(error) => return Err(error),
        }
        self.file.metadata()
    }
}

impl Write for FollowedFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.follow()?;
        // A short write must not continue in another file.
        self.file.write_all(lines).map(|()| lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn directory(log: &Path) -> &Path {
    log.parent().unwrap_or(log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_reach_the_path_after_a_rename_or_a_deletion() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("logs");
        let log = root.path().join("logs/audit.log");
        DirBuilder::new().mode(0o700).create(&dir).unwrap();
        let mut file = FollowedFile::open(&log).unwrap();
        let faults: [&dyn Fn() -> io::Result<()>; 4] = [
            &|| fs::rename(&log, dir.join("1")).and_then(|()| fs::write(&log, "")),
            &|| fs::write(&log, ""),
            &|| fs::remove_file(&log),
            &|| fs::remove_dir_all(&dir),
        ];
        for (number, fault) in faults.iter().enumerate() {
            fault().unwrap();
            file.write_all(number.to_string().as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&log).unwrap(), number.to_string());
        }
        assert_eq!(
            [&log, &dir].map(|path| fs::metadata(path).unwrap().mode() & 0o777),
            [0o600, 0o700]
        );
    }

    #[test]
    fn write_to_a_deleted_file_fails_until_the_path_is_usable() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("audit.log");
        let mut file = FollowedFile::open(&log).unwrap();
        fs::remove_file(&log).and_then(|()| fs::create_dir(&log)).unwrap();
        assert!(file.write_all(b"lost").is_err());
        fs::remove_dir(&log).unwrap();
        file.write_all(b"kept").unwrap();
        assert_eq!(fs::read_to_string(&log).unwrap(), "kept");
    }
}

//! A file system that a test can fill.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;

/// A tmpfs mount in the test's own mount namespace.
pub struct SmallDisk(pub PathBuf);

impl SmallDisk {
    pub fn mount(path: PathBuf, mebibytes: u32) -> SmallDisk {
        fs::create_dir_all(&path).expect("create mount point");
        let status = Command::new("mount")
            .args(["--no-mtab", "-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "none"])
            .arg(&path)
            .status();
        assert!(status.expect("run mount").success());
        SmallDisk(path)
    }

    /// Takes all free space, as another program would.
    pub fn fill(&self) {
        let mut file = File::create(self.0.join("filler")).expect("create file");
        assert_eq!(io::copy(&mut io::repeat(1), &mut file).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    pub fn free(&self) {
        fs::remove_file(self.0.join("filler")).expect("remove file");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--no-mtab", "--lazy"]).arg(&self.0).status();
    }
}

//! A member's own file system, which can fill up and lose power.
//!
//! ```text
//!   ext4, XFS or btrfs ─▶ loop device ─▶ write_cache.py, over FUSE ─▶ image file
//! ```

use crate::harness::process::Process;
use crate::support::{network, wait};
use cli::processes::namespaces::execute;
use rustix::fs::{FallocateFlags, fallocate, syncfs};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileSystem {
    /// Loses nothing in a power cut.
    Tmpfs,
    Ext4,
    /// Never flushes the disk's cache, and so loses synced writes. For controls.
    Ext4WithoutBarriers,
    /// Needs at least 300 MiB.
    Xfs,
    Btrfs,
}

impl FileSystem {
    pub const REAL: &[FileSystem] = &[FileSystem::Ext4, FileSystem::Xfs, FileSystem::Btrfs];

    fn name(self) -> &'static str {
        match self {
            FileSystem::Tmpfs => "tmpfs",
            FileSystem::Ext4 | FileSystem::Ext4WithoutBarriers => "ext4",
            FileSystem::Xfs => "xfs",
            FileSystem::Btrfs => "btrfs",
        }
    }
}

/// A device or program that the file system needs and this machine lacks.
pub fn missing(file_system: FileSystem) -> Option<String> {
    let files = [
        "/dev/fuse".to_owned(),
        "/dev/loop-control".to_owned(),
        format!("/sbin/mkfs.{}", file_system.name()),
    ];
    files.into_iter().find(|file| file_system != FileSystem::Tmpfs && !Path::new(file).exists())
}

pub struct Volume {
    path: PathBuf,
    file_system: FileSystem,
    mebibytes: u32,
    /// Holds the image, and the file at which the cache presents it.
    dir: TempDir,
    cache: Option<Process>,
}

impl Volume {
    /// Mounts a new file system at `path`, and carries ZooKeeper's `myid` over.
    pub fn create(path: PathBuf, file_system: FileSystem, mebibytes: u32) -> Volume {
        assert!(network::is_isolated(), "a volume needs the mount namespace of Network::Hosts");
        let myid = fs::read(path.join("myid"));
        fs::create_dir_all(&path).expect("create the mount point");
        let mut volume = Volume {
            path,
            file_system,
            mebibytes,
            dir: TempDir::new().expect("create temp dir"),
            cache: None,
        };
        if file_system != FileSystem::Tmpfs {
            let options = if file_system.name() == "ext4" { "-b4096 -m0" } else { "" };
            volume.shell(&format!(
                "touch device; truncate -s {mebibytes}M image; mkfs.{} -q {options} image",
                file_system.name()
            ));
        }
        volume.mount();

        if let Ok(myid) = myid {
            fs::write(volume.path.join("myid"), myid).expect("write myid");
            volume.reboot();
        }
        volume
    }

    /// Takes all free space, as another program would.
    pub fn fill(&self) {
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(self.path.join("filler"))
            .expect("create the filler");
        for step in [16 << 20, 1 << 20, 4096] {
            while fallocate(
                &file,
                FallocateFlags::empty(),
                file.metadata().expect("read the size").len(),
                step,
            )
            .is_ok()
            {}
        }
        let error = std::iter::repeat_with(|| file.write_all(&[1; 4096])).find_map(Result::err);
        assert_eq!(error.map(|error| error.kind()), Some(std::io::ErrorKind::StorageFull));
    }

    pub fn free(&self) {
        // A power cut may have removed the file. btrfs reports the space only after a sync.
        let _ = fs::remove_file(self.path.join("filler"));
        syncfs(File::open(&self.path).expect("open the mount point"))
            .expect("sync the file system");
    }

    /// Nothing that is written from now on survives [`Volume::reboot`].
    pub fn cut_power(&mut self) {
        self.cache.iter_mut().for_each(Process::interrupt);
    }

    /// Mounts the disk again.
    pub fn reboot(&mut self) {
        let Some(mut cache) = self.cache.take() else { return };
        self.shell(r#"umount --no-mtab "$0"; umount --no-mtab --lazy device"#);
        wait("the write cache to exit", || cache.has_exited());
        assert_eq!(cache.stderr(), "", "the write cache failed");

        self.mount();
    }

    fn mount(&mut self) {
        let options = match self.file_system {
            FileSystem::Tmpfs => format!("size={}m", self.mebibytes),
            FileSystem::Ext4WithoutBarriers => "loop,nobarrier".to_owned(),
            _ => "loop".to_owned(),
        };
        if self.file_system != FileSystem::Tmpfs {
            let mut python = Command::new("python3");
            let mut cache = Process::spawn(
                python.args(["-c", include_str!("write_cache.py")]).current_dir(self.dir.path()),
            );
            wait("the write cache to start", || cache.stdout_bytes() > 0 || cache.has_exited());
            assert_eq!(cache.stderr(), "", "the write cache failed");
            self.cache = Some(cache);
        }
        self.shell(&format!(
            r#"mount --no-mtab -t {} -o {options} device "$0""#,
            self.file_system.name()
        ));
    }

    /// Runs a script in `dir`, with the mount point as `$0`.
    fn shell(&self, script: &str) {
        let result = execute(
            Command::new("sh").args(["-ec", script]).arg(&self.path).current_dir(self.dir.path()),
            "",
        );
        assert!(result.is_ok() || std::thread::panicking(), "{script}: {result:?}");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        self.shell(r#"umount --no-mtab --lazy "$0" device || true"#);
    }
}

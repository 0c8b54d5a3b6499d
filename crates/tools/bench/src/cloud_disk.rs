//! Gives a server the write limits of a small cloud volume, with a cgroup of its own.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const BYTES_PER_SECOND: u64 = 50_000_000;
const OPERATIONS_PER_SECOND: u64 = 3_000;

const CGROUP_V1_ROOT: &str = "/sys/fs/cgroup/blkio";
const CGROUP_V2_ROOT: &str = "/sys/fs/cgroup";

/// A failure to limit a server's disk.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot limit the disk: {path}: {cause}; --cloud-disk needs root, the blkio or io controller \
     of cgroups, and a --dir on a block device"
)]
pub(crate) struct CloudDiskError {
    path: PathBuf,
    cause: io::Error,
}

/// A server's cgroup. Drop it after the server has exited, because only an empty cgroup can be
/// removed.
pub(crate) struct CloudDisk(PathBuf);

impl CloudDisk {
    /// Limits the writes of a process to the device of `dir`.
    pub(crate) fn attach(pid: u32, dir: &Path) -> Result<CloudDisk, CloudDiskError> {
        let (root, settings) = limits(Path::new(CGROUP_V1_ROOT).is_dir(), &device(dir)?);
        let group = CloudDisk(Path::new(root).join(format!("quorate-bench-{pid}")));
        fs::create_dir_all(&group.0).map_err(error_at(&group.0))?;

        for (name, value) in settings.into_iter().chain([("cgroup.procs", pid.to_string())]) {
            let path = group.0.join(name);
            fs::write(&path, value).map_err(error_at(&path))?;
        }
        Ok(group)
    }
}

impl Drop for CloudDisk {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// The root of the cgroup hierarchy, and the files to write in a group.
fn limits(is_v1: bool, device: &str) -> (&'static str, Vec<(&'static str, String)>) {
    if is_v1 {
        let bytes = ("blkio.throttle.write_bps_device", format!("{device} {BYTES_PER_SECOND}"));
        let operations =
            ("blkio.throttle.write_iops_device", format!("{device} {OPERATIONS_PER_SECOND}"));
        (CGROUP_V1_ROOT, vec![bytes, operations])
    } else {
        (
            CGROUP_V2_ROOT,
            vec![(
                "io.max",
                format!("{device} wbps={BYTES_PER_SECOND} wiops={OPERATIONS_PER_SECOND}"),
            )],
        )
    }
}

/// `MAJOR:MINOR` of the disk that holds `dir`. The kernel limits whole disks, not partitions.
fn device(dir: &Path) -> Result<String, CloudDiskError> {
    let number = fs::metadata(dir).map_err(error_at(dir))?.dev() as rustix::fs::Dev;
    let sysfs = PathBuf::from(format!(
        "/sys/dev/block/{}:{}",
        rustix::fs::major(number),
        rustix::fs::minor(number)
    ));
    let path = sysfs.join(if sysfs.join("partition").exists() { "../dev" } else { "dev" });
    Ok(fs::read_to_string(&path).map_err(error_at(&path))?.trim().to_owned())
}

fn error_at(path: &Path) -> impl FnOnce(io::Error) -> CloudDiskError {
    move |cause| CloudDiskError { path: path.to_owned(), cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_without_a_block_device_is_an_error() {
        let error =
            CloudDisk::attach(std::process::id(), Path::new("/proc")).err().unwrap().to_string();
        assert!(
            error.contains("/sys/dev/block/") && error.contains("a --dir on a block device"),
            "{error}"
        );
    }
}

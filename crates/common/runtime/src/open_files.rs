//! The number of this process's open files, and their limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::read_dir;

/// The number of open file descriptors.
pub fn open_files() -> Option<u64> {
    let directory = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    Some(read_dir(directory).ok()?.count() as u64)
}

/// The soft limit on open files. `None` means unlimited.
pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the soft limit on open files as far as possible, and returns the resulting limit. `None`
/// means unlimited.
pub fn raise_open_files_max() -> Option<u64> {
    /// `OPEN_MAX` of macOS, which reports an unlimited hard limit but does not honor an unlimited
    /// soft limit.
    const MACOS_OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let target = if cfg!(target_os = "macos") {
        maximum.or(current.map(|limit| limit.max(MACOS_OPEN_MAX)))
    } else {
        maximum
    };
    if current != target
        && setrlimit(Resource::Nofile, Rlimit { current: target, maximum }).is_err()
    {
        tracing::debug!(?current, ?maximum, "cannot raise the limit on open files");
    }
    open_files_max()
}

//! Chooses where the library remembers the authenticators that it has accepted, so that it rejects
//! a replay.
//!
//! Its default is a file, which outlasts a restart. If that cannot be written, the cache is in
//! memory, as Java's always is.

use crate::MemoryFile;
use rustix::fs::{Access, access, statvfs};
use std::env;
use std::path::PathBuf;
use std::sync::OnceLock;

/// Free space that the default cache needs.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// Returns the name of the cache to use instead of the library's default. It is the same for all
/// logins of a process.
pub(crate) fn substitute() -> Option<String> {
    static CACHE: OnceLock<Option<MemoryFile>> = OnceLock::new();
    let is_chosen =
        ["KRB5RCACHENAME", "KRB5RCACHETYPE"].into_iter().any(|name| env::var_os(name).is_some());
    let cache = CACHE.get_or_init(|| {
        (!is_chosen && !is_default_writable()).then(|| MemoryFile::new(&[]).ok()).flatten()
    });
    cache.as_ref().map(|file| format!("file2:{}", file.path()))
}

fn is_default_writable() -> bool {
    let directory = PathBuf::from(
        ["KRB5RCACHEDIR", "TMPDIR"].into_iter().find_map(env::var_os).unwrap_or("/var/tmp".into()),
    );
    let file = directory.join(format!("krb5_{}.rcache2", rustix::process::geteuid().as_raw()));
    access(if file.exists() { &file } else { &directory }, Access::WRITE_OK).is_ok()
        && statvfs(&directory)
            .is_ok_and(|space| space.f_bavail.saturating_mul(space.f_frsize) >= FREE_BYTES_MIN)
}

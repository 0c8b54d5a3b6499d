//! A memory limit that the kernel enforces, as in a container.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// Removed when dropped.
pub struct Cgroup(pub PathBuf);

impl Cgroup {
    pub fn create(mebibytes: u32) -> Option<Cgroup> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let (parent, limit_file) = parent()?;
        let cgroup = Cgroup(parent.join(format!(
            "quorate-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        )));
        fs::create_dir(&cgroup.0).ok()?;
        fs::write(cgroup.0.join(limit_file), format!("{mebibytes}M")).ok()?;
        Some(cgroup)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// The nearest cgroup whose children can have a limit, and the name of the limit's file.
fn parent() -> Option<(PathBuf, &'static str)> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    if let Some((_, path)) = own.lines().find_map(|line| line.split_once(":memory:")) {
        return Some((format!("/sys/fs/cgroup/memory{path}").into(), "memory.limit_in_bytes"));
    }

    let own =
        Path::new("/sys/fs/cgroup").join(own.lines().find_map(|line| line.strip_prefix("0::/"))?);
    let limits_children = |dir: &&Path| {
        fs::read_to_string(dir.join("cgroup.subtree_control")).is_ok_and(|it| it.contains("memory"))
    };
    Some((own.ancestors().find(limits_children)?.to_owned(), "memory.max"))
}

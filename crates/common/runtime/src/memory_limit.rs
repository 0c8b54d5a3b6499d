//! The memory limit of the process's cgroup, from which the overload budgets derive.
//!
//! `/proc/self/cgroup` has the group's path in each hierarchy, and `/proc/self/mountinfo` tells
//! which part of a hierarchy is mounted where (cgroups(7)). The lowest limit of the group and its
//! ancestors applies.
//!
//! The files are parsed here, because `procfs-core` leaves the escapes in mount paths, and does not
//! read cgroup limits.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// Minimum value that means "no limit". Version 1 reports `i64::MAX`, rounded down to a page.
const UNLIMITED_BYTES_MIN: u64 = 1 << 62;

/// The memory that the process may use. The default is unlimited.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    pub bytes: Option<usize>,
}

impl MemoryLimit {
    /// Reads the current limit. Missing and unreadable files impose none.
    pub fn detect() -> MemoryLimit {
        MemoryLimit::from_files(&|path| {
            String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
        })
    }

    /// A budget of `1 / divisor` of the limit, and at most `bytes_max`.
    pub fn share(self, divisor: usize, bytes_max: usize) -> usize {
        self.bytes.map_or(bytes_max, |bytes| bytes_max.min(bytes / divisor))
    }

    /// Logs the limit, if there is one.
    pub fn log(self) {
        if let Some(bytes) = self.bytes {
            tracing::info!(
                "sizing the overload budgets for the cgroup's memory limit of {} MiB",
                bytes >> 20
            );
        }
    }

    fn from_files(read: &dyn Fn(&Path) -> String) -> MemoryLimit {
        let groups = read(Path::new("/proc/self/cgroup"));
        let mounts = read(Path::new("/proc/self/mountinfo"));
        let directories =
            mounts.lines().filter_map(|mount| group_directories(mount, &groups)).flatten();
        let lowest = directories.filter_map(|directory| group_limit(&directory, read)).min();
        MemoryLimit { bytes: lowest.and_then(|bytes| bytes.try_into().ok()) }
    }
}

/// The directories of the process's group and its ancestors, if this line of `mountinfo` shows
/// them.
fn group_directories(mount: &str, groups: &str) -> Option<Vec<PathBuf>> {
    let (location, file_system) = mount.split_once(" - ")?;
    let lists = |list: &str, name: &str| list.split(',').any(|item| item == name);
    let controller = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if lists(options, "memory") => "memory",
        _ => return None,
    };
    let mut hierarchies = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, group) = hierarchies.find(|(controllers, _)| lists(controllers, controller))?;

    // The names of systemd's units may contain backslashes.
    let mut paths = location
        .split(' ')
        .skip(3)
        .map(|path| PathBuf::from(path.replace(r"\040", " ").replace(r"\134", r"\")));
    let relative = Path::new(group).strip_prefix(paths.next()?).ok()?;
    let mount_point = paths.next()?;
    let is_in_namespace = relative.components().all(|component| component != Component::ParentDir);
    is_in_namespace
        .then(|| relative.ancestors().map(|ancestor| mount_point.join(ancestor)).collect())
}

fn group_limit(directory: &Path, read: &dyn Fn(&Path) -> String) -> Option<u64> {
    // Above `memory.high`, the kernel stalls the process.
    let own = ["memory.max", "memory.high", "memory.limit_in_bytes"]
        .map(|name| read(&directory.join(name)));
    // In version 1, this also covers the ancestors that a container cannot see.
    let statistics = read(&directory.join("memory.stat"));
    let inherited =
        statistics.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));

    let limits = own
        .iter()
        .map(String::as_str)
        .chain(inherited)
        .filter_map(|text| text.trim().parse::<u64>().ok());
    limits.filter(|bytes| (1..UNLIMITED_BYTES_MIN).contains(bytes)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<usize> {
        let files =
            [files, &[("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)]].concat();
        MemoryLimit::from_files(&|path| {
            files.iter().find(|file| Path::new(file.0) == path).map_or("", |file| file.1).to_owned()
        })
        .bytes
    }

    #[test]
    fn version_2_takes_the_lowest_limit_of_all_ancestors() {
        let mount = "30 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";
        let files = [
            ("/cg/a/b/memory.max", "max\n"),
            ("/cg/a/memory.max", "200\n"),
            ("/cg/memory.max", "300\n"),
            ("/cg/c/memory.high", "100\n"),
        ];
        let limits =
            ["0::/a/b", "0::/", "0::/c", "0::/../d", ""].map(|group| limit(group, mount, &files));
        assert_eq!(limits, [Some(200), Some(300), Some(100), None, None]);
    }

    #[test]
    fn version_1_includes_ancestors_outside_the_container() {
        let mounts = "1 0 0:1 / /unified rw - cgroup2 cgroup2 rw\n2 0 0:2 /pod/a\\134x2db /cg ro - cgroup \
             cgroup rw,memory";
        let limit = |file| limit("5:cpu:/\n4:memory:/pod/a\\x2db\n0::/", mounts, &[file]);
        assert_eq!(limit(("/cg/memory.limit_in_bytes", "9223372036854771712\n")), None);
        assert_eq!(limit(("/cg/memory.limit_in_bytes", "300\n")), Some(300));
        assert_eq!(limit(("/cg/memory.stat", "rss 1\nhierarchical_memory_limit 200\n")), Some(200));
    }
}

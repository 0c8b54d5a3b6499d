//! This process's resource usage, from the operating system. It is read on demand; a value that cannot be read is absent.

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::{read_dir, read_to_string};

/// The number of open file descriptors.
pub fn open_files() -> Option<u64> {
    let directory = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    Some(read_dir(directory).ok()?.count() as u64)
}

/// The soft limit on open files. `None` means unlimited.
pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the soft limit on open files as far as possible, and returns the resulting limit. `None` means unlimited.
pub fn raise_open_files_max() -> Option<u64> {
    /// `OPEN_MAX` of macOS, which reports an unlimited hard limit but does not honor an unlimited soft limit.
    const MACOS_OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let target = if cfg!(target_os = "macos") { maximum.or(current.map(|limit| limit.max(MACOS_OPEN_MAX))) } else { maximum };
    if current != target && setrlimit(Resource::Nofile, Rlimit { current: target, maximum }).is_err() {
        tracing::debug!(?current, ?maximum, "cannot raise the limit on open files");
    }
    open_files_max()
}

/// CPU time and memory usage, from `/proc/self/stat`.
#[derive(Debug)]
pub struct ProcessUsage {
    /// User plus system CPU time.
    pub cpu_seconds: f64,
    /// Virtual memory size.
    pub virtual_bytes: f64,
    /// Resident set size.
    pub resident_bytes: f64,
    /// Process start time, in Unix seconds.
    pub started: Option<f64>,
}

impl ProcessUsage {
    /// Reads the current usage.
    pub fn read() -> Option<ProcessUsage> {
        let stat = read_to_string("/proc/self/stat").ok()?;
        let boot = read_to_string("/proc/stat").ok().and_then(|stat| boot_time(&stat));
        ProcessUsage::parse(&stat, boot)
    }

    /// See proc(5). The second field is the command name in parentheses and may contain any character, so fields are counted from
    /// its end.
    fn parse(stat: &str, boot: Option<f64>) -> Option<ProcessUsage> {
        let (_, rest) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        let ticks_per_second = clock_ticks_per_second() as f64;
        Some(ProcessUsage {
            cpu_seconds: (field(14)? + field(15)?) / ticks_per_second,
            started: boot.zip(field(22)).map(|(boot, ticks)| boot + ticks / ticks_per_second),
            virtual_bytes: field(23)?,
            resident_bytes: field(24)? * page_size() as f64,
        })
    }
}

/// System boot time, in Unix seconds.
fn boot_time(stat: &str) -> Option<f64> {
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_command_name_with_parentheses() {
        let stat = "4711 (a) b (c) S 1 4711 4711 0 -1 4194304 2000 0 0 0 250 50 0 0 20 0 3 0 12345 104857600 2560 184467";
        let stat = ProcessUsage::parse(stat, boot_time("cpu 1 2 3\nbtime 1000000\n")).expect("valid stat line");
        let ticks_per_second = clock_ticks_per_second() as f64;
        assert_eq!(stat.cpu_seconds, 300.0 / ticks_per_second);
        assert_eq!(stat.started, Some(1_000_000.0 + 12345.0 / ticks_per_second));
        assert_eq!((stat.virtual_bytes, stat.resident_bytes), (104_857_600.0, 2560.0 * page_size() as f64));
        assert!(ProcessUsage::parse("4711 (short) S 1", None).is_none());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn reads_usage_of_current_process() {
        let stat = ProcessUsage::read().expect("read /proc/self/stat");
        assert!(stat.resident_bytes > 0.0 && stat.virtual_bytes > stat.resident_bytes);
        assert!(stat.started.is_some_and(|at| at > 1.6e9), "{stat:?}");
    }
}

//! This process's resource usage, from the operating system. It is read on demand; a value that
//! cannot be read is absent.

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::param::{clock_ticks_per_second, page_size};
use std::fs::read_to_string;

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

    fn parse(stat: &str, boot: Option<f64>) -> Option<ProcessUsage> {
        let stat = Stat::from_read(stat.as_bytes()).ok()?;
        let ticks_per_second = clock_ticks_per_second() as f64;
        Some(ProcessUsage {
            cpu_seconds: (stat.utime + stat.stime) as f64 / ticks_per_second,
            started: boot.map(|boot| boot + stat.starttime as f64 / ticks_per_second),
            virtual_bytes: stat.vsize as f64,
            resident_bytes: stat.rss as f64 * page_size() as f64,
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
        let stat = "4711 (a) b (c) S 1 4711 4711 0 -1 4194304 2000 0 0 0 250 50 0 0 20 0 3 0 12345 \
             104857600 2560 184467 0 0 0 0 0 0 0 0 0 0 0 0";
        let stat = ProcessUsage::parse(stat, boot_time("cpu 1 2 3\nbtime 1000000\n"))
            .expect("valid stat line");
        let ticks_per_second = clock_ticks_per_second() as f64;
        assert_eq!(stat.cpu_seconds, 300.0 / ticks_per_second);
        assert_eq!(stat.started, Some(1_000_000.0 + 12345.0 / ticks_per_second));
        assert_eq!(
            (stat.virtual_bytes, stat.resident_bytes),
            (104_857_600.0, 2560.0 * page_size() as f64)
        );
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

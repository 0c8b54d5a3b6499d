//! The resource usage of a process so far, read from `/proc` or, on macOS, from `ps`.

use cli::processes::listener;
use procfs_core::FromRead;
use procfs_core::process::Stat;
use std::fs;
use std::process::Command;
use std::time::Duration;

/// The CPU time and memory that a process has used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    /// User and system CPU time of all threads.
    pub(super) cpu: Duration,
    /// Resident memory in bytes.
    pub(super) memory: u64,
    /// Peak resident memory in bytes.
    pub(super) peak: u64,
}

impl Usage {
    /// Reads the usage of a local process. Returns `None` if it does not exist.
    pub(super) fn of(pid: u32) -> Option<Usage> {
        if cfg!(target_os = "macos") {
            let output = Command::new("ps")
                .args(["-o", "time=", "-o", "rss=", "-p", &pid.to_string()])
                .output()
                .ok()?;
            return parse_ps(&String::from_utf8_lossy(&output.stdout));
        }
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let ticks = rustix::param::clock_ticks_per_second();
        Some(Usage {
            cpu: cpu(&stat, ticks)?,
            memory: memory(&status, "VmRSS:")?,
            peak: memory(&status, "VmHWM:")?,
        })
    }
}

/// Finds the processes listening on addresses such as "127.0.0.1:2379" or "http://localhost:2379".
/// Skips remote addresses.
pub(super) fn processes(addresses: &[String]) -> Vec<(String, u32)> {
    addresses.iter().filter_map(|address| Some((address.clone(), process(address)?))).collect()
}

fn process(address: &str) -> Option<u32> {
    let (host, port) =
        address.trim_start_matches("http://").trim_start_matches("https://").rsplit_once(':')?;
    let local = matches!(host, "127.0.0.1" | "localhost" | "[::1]");
    local.then(|| listener(port.parse().ok()?)).flatten()
}

/// Sums utime and stime from `/proc/PID/stat` (proc_pid_stat(5)).
fn cpu(stat: &str, ticks_per_second: u64) -> Option<Duration> {
    let stat = Stat::from_read(stat.as_bytes()).ok()?;
    Some(Duration::from_millis((stat.utime + stat.stime) * 1000 / ticks_per_second.max(1)))
}

/// Parses a field of `/proc/PID/status`, such as VmRSS, into bytes.
fn memory(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

/// Parses `MINUTES:SECONDS KIBIBYTES`. `ps` does not report peak memory, so the current value is
/// used.
fn parse_ps(line: &str) -> Option<Usage> {
    let (time, kibibytes) = line.trim().split_once(' ')?;
    let seconds =
        time.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))?;
    let memory = kibibytes.trim().parse::<u64>().ok()? << 10;
    Some(Usage { cpu: Duration::try_from_secs_f64(seconds).ok()?, memory, peak: memory })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_output_of_ps() {
        assert_eq!(
            parse_ps("  1:02.50   2048\n"),
            Some(Usage { cpu: Duration::from_millis(62_500), memory: 2 << 20, peak: 2 << 20 })
        );
        assert_eq!(parse_ps(""), None);
    }

    #[test]
    fn parses_stat_with_parentheses_in_name() {
        let line = "42 (a) b (c) S 1 1 1 0 -1 4194560 1 2 3 4 150 50 7 8 20 0 1 0 1 1 1 0 0 0 0 0 0 0 0 0 \
             0 0 0 0";
        assert_eq!(cpu(line, 100), Some(Duration::from_secs(2)));
        assert_eq!(memory("Name:\tx\nVmRSS:\t    1024 kB\n", "VmRSS:"), Some(1 << 20));
        assert!(Usage::of(std::process::id()).is_some_and(|usage| usage.memory > 0));
        assert_eq!(Usage::of(u32::MAX), None);
    }

    #[test]
    fn finds_process_by_listen_address() {
        let bound = std::net::TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, _listener) = bound.expect("bind a free port");
        let addresses = [format!("http://{address}"), "192.0.2.1:2379".to_owned()];
        assert_eq!(processes(&addresses), [(format!("http://{address}"), std::process::id())]);
    }
}

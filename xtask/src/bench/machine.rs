//! Describes the machine that a benchmark runs on.

use crate::shell::read;
use std::process::Command;

/// The cores, the memory, and the disk that holds the servers' data.
pub(super) fn describe() -> String {
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let processor = proc_field("/proc/cpuinfo", "model name")
        .unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let memory = memory_gib()
        .map_or_else(|| "unknown memory".to_owned(), |gib| format!("{gib:.0} GiB of memory"));
    let disk = disk().unwrap_or_else(|| "an unknown disk".to_owned());
    format!("{cores} cores ({processor}), with {memory} and {disk}")
}

fn memory_gib() -> Option<f64> {
    let kib: f64 = proc_field("/proc/meminfo", "MemTotal")?.strip_suffix(" kB")?.parse().ok()?;
    Some(kib / f64::from(1 << 20))
}

/// The file system of the temporary directory, and the model of its disk. A virtual disk has only a
/// bus.
fn disk() -> Option<String> {
    let mut findmnt = Command::new("findmnt");
    findmnt
        .args(["--noheadings", "--nofsroot", "--output=FSTYPE,SOURCE", "--target"])
        .arg(std::env::temp_dir());
    let mount = read(&mut findmnt).ok()?;
    let (file_system, device) = mount.lines().last()?.split_once(' ')?;

    // A partition or a logical volume is listed before the disk under it.
    let column = |name: &str| {
        let values = read(Command::new("lsblk").args([
            "--noheadings",
            "--inverse",
            "--output",
            name,
            device.trim(),
        ]))
        .ok()?;
        values.lines().map(str::trim).rfind(|value| !value.is_empty()).map(str::to_owned)
    };
    let bus = || Some(format!("a {} disk", column("SUBSYSTEMS")?.split(':').nth(1)?));
    Some(
        column("MODEL")
            .or_else(bus)
            .map_or_else(|| file_system.to_owned(), |disk| format!("{file_system} on {disk}")),
    )
}

fn proc_field(path: &str, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(path).ok()?;
    let (_, value) = text.lines().find(|line| line.starts_with(name))?.split_once(':')?;
    Some(value.trim().to_owned())
}

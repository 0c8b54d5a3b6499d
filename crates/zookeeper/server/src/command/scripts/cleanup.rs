//! `zkCleanup.sh` (Java: `PurgeTxnLog`).

use super::environment::{DataDirs, Environment};
use crate::config::BACKUP_STATE_FILE;
use crate::disk::log::backup_need;
use anyhow::{Context, anyhow, bail};
use replica::{SpaceLevel, SpaceLimits};
use std::path::Path;
use std::process::ExitCode;
use storage::Disk;
use zookeeper_config::zk_env::is_same_dir;

const USAGE: &str = "Usage:
zkCleanup.sh [--config <conf-dir>] [dataLogDir [snapDir]] -n count
\tdataLogDir -- path to the txn log directory
\tsnapDir -- path to the snapshot directory
\tcount -- the number of old snaps/logs you want to keep, value should be greater than or equal to 3
Without a directory, or with one of those in zoo.cfg, both dataDir and dataLogDir are purged. Two directories must belong to the same server.
The newest snapshot with a valid checksum is always kept. So are the logs that await a backup, unless the disk is full.
The server may be running, and frees the disk space within 5 s.";

pub(super) fn run(environment: Environment, arguments: &[String]) -> anyhow::Result<ExitCode> {
    if matches!(arguments, [flag] if flag == "-h" || flag == "--help") {
        println!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    let (dirs, count) = parse(&environment, arguments).inspect_err(|_| println!("{USAGE}"))?;
    if let Some(dir) = [&dirs.data, &dirs.log]
        .into_iter()
        .find(|dir| matches!(dir.join("version-2").try_exists(), Ok(false)))
    {
        eprintln!("quorate: nothing to remove: {} has no version-2 subdirectory", dir.display());
        return Ok(ExitCode::SUCCESS);
    }

    let archived = archive::needed_from_file(&dirs.data.join(BACKUP_STATE_FILE));
    let backup = backup_need(archived, space_level(&dirs.log));
    zookeeper_storage::purge_unlocked(
        &Disk::real(&dirs.data),
        &Disk::real(&dirs.log),
        count,
        backup,
        print_removal,
    )
    .map_err(anyhow::Error::msg)?;
    Ok(ExitCode::SUCCESS)
}

fn parse(environment: &Environment, arguments: &[String]) -> anyhow::Result<(DataDirs, usize)> {
    let (paths, count) = match arguments {
        [paths @ .., flag, count] if flag == "-n" => (paths, count),
        // Early 3.4 releases did not require `-n`.
        [paths @ .., count] if count.parse::<usize>().is_ok() => (paths, count),
        _ => bail!("the arguments must end with -n and the number of snapshots to keep"),
    };
    let count: i64 =
        count.parse().map_err(|_| anyhow!("'{count}' can not be parsed to integer."))?;
    let count = usize::try_from(count)
        .ok()
        .filter(|&count| count >= 3)
        .context("count should be greater than or equal to 3")?;

    let dirs = match paths {
        [] => environment.data_dirs()?,
        // Java pairs any directory with the configured log, and can then remove logs that the
        // server needs.
        [dir] => {
            let names_dir = |dirs: &DataDirs| {
                dirs.named().iter().any(|(_, configured)| is_same_dir(configured, Path::new(dir)))
            };
            environment
                .data_dirs()
                .ok()
                .filter(names_dir)
                .unwrap_or_else(|| DataDirs { data: dir.into(), log: dir.into() })
        }
        [log, data] => DataDirs { data: data.into(), log: log.into() },
        _ => bail!("expected at most two directories, got {}", paths.join(" ")),
    };

    if let Some(dir) =
        [&dirs.log, &dirs.data].into_iter().find(|dir| matches!(dir.try_exists(), Ok(false)))
    {
        bail!("Path '{}' does not exist.", dir.display());
    }
    Ok((dirs, count))
}

fn space_level(dir: &Path) -> SpaceLevel {
    let Some(disk) = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0) else {
        return SpaceLevel::Enough;
    };
    let limits = SpaceLimits::new(disk.f_blocks.saturating_mul(disk.f_frsize));
    limits.level(disk.f_bavail.saturating_mul(disk.f_frsize), SpaceLevel::Enough)
}

fn print_removal(path: &str) {
    let modified = std::fs::metadata(path)
        .and_then(|file| file.modified())
        .ok()
        .and_then(|time| jiff::Zoned::try_from(time).ok());
    let modified = modified.map(|time| time.strftime("%b %-d, %Y, %-I:%M:%S %p").to_string());
    println!("Removing file: {}\t{path}", modified.unwrap_or_default());
}

//! Measures the cost of the continuous backup, and prints the table of `xtask/results/backup.md`.
//!
//! The archive is a directory on the members' disk. Half of each value is random, because constant
//! values would compress to nothing.

mod cluster;

use super::server::Product;
use super::{ROUNDS, median};
use crate::shell::read;
use anyhow::{Context, Result, anyhow, bail};
use cluster::{Cluster, Site};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

const USAGE: &str =
    "[--binary FILE] [--quick] [--pairs N] [--seconds N] [--megabytes N] [--writes N]";
/// The value size in the base snapshot, and in all other writes.
const LARGE_VALUE_BYTES: u64 = 20_000;
const SMALL_VALUE_BYTES: u64 = 256;
/// The number of writes that estimate how many fill a run.
const CALIBRATION_WRITES: u64 = 100_000;
const WARM_UP_WRITES: u64 = 10_000;
const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

struct Options {
    binary: Option<PathBuf>,
    /// The number of runs with and without a backup, and the approximate duration of each.
    pairs: u64,
    seconds: u64,
    /// The number of archives to fill and restore.
    restores: usize,
    /// The size of the values in the base snapshot, and the number of writes after it.
    megabytes: u64,
    writes: u64,
}

pub(super) fn measure(arguments: &[String]) -> Result<()> {
    let options = parse(arguments)?;
    let program = options.binary.clone().map_or_else(crate::dist::binary, Ok)?;
    let column = |product: Product| {
        let dir = std::env::temp_dir().join(format!(
            "quorate-backup-{}-{}",
            product.name(),
            std::process::id()
        ));
        let site = Site { program: &program, product, dir };
        measure_product(&site, &options)
            .map_err(|error| anyhow!("{error:#}; the data and logs are in {}", site.dir.display()))
    };
    let etcd = column(Product::Etcd)?;
    let zookeeper = column(Product::ZooKeeper)?;

    let labels = [
        format!(
            "Write throughput, relative to no backup: median and range of {} pairs",
            options.pairs
        ),
        format!(
            "Time to restore {} MB and {} later writes: median of {}",
            options.megabytes, options.writes, options.restores
        ),
        "Peak memory of that restore".to_owned(),
        "Size of that archive, relative to the values written".to_owned(),
    ];
    println!("| | etcd | ZooKeeper |\n|---|---:|---:|");
    for ((label, etcd), zookeeper) in labels.iter().zip(etcd).zip(zookeeper) {
        println!("| {label} | {etcd} | {zookeeper} |");
    }
    Ok(())
}

fn parse(arguments: &[String]) -> Result<Options> {
    let mut options = if arguments.iter().any(|argument| argument == "--quick") {
        Options { binary: None, pairs: 1, seconds: 2, restores: 1, megabytes: 20, writes: 10_000 }
    } else {
        Options {
            binary: None,
            pairs: 3,
            seconds: 10,
            restores: ROUNDS,
            megabytes: 1_000,
            writes: 500_000,
        }
    };

    let mut arguments =
        arguments.iter().map(String::as_str).filter(|argument| *argument != "--quick");
    while let Some(flag) = arguments.next() {
        let value = arguments.next().unwrap_or_default();
        let number = value.parse::<u64>().ok().filter(|number| *number > 0);
        let number = number
            .with_context(|| format!("invalid {flag} {value:?}: expected a positive integer"));
        match flag {
            "--binary" => {
                options.binary = Some(
                    fs::canonicalize(value)
                        .with_context(|| format!("cannot use --binary {value}"))?,
                );
            }
            "--pairs" => options.pairs = number?,
            "--seconds" => options.seconds = number?,
            "--megabytes" => options.megabytes = number?,
            "--writes" => options.writes = number?,
            _ => bail!("unknown option {flag:?}; expected {USAGE}"),
        }
    }
    Ok(options)
}

/// Returns the cells of a product's column.
fn measure_product(site: &Site<'_>, options: &Options) -> Result<[String; 4]> {
    let mut ratios = throughput_ratios(site, options)?;
    ratios.sort_by(f64::total_cmp);

    let restores = (0..options.restores)
        .map(|_| measure_restore(site, options))
        .collect::<Result<Vec<_>>>()?;

    Ok([
        format!(
            "{:.2} ({:.2} to {:.2})",
            median(&ratios, |ratio| *ratio),
            ratios[0],
            ratios[ratios.len() - 1]
        ),
        format!("{:.1} s", median(&restores, |cost| cost.duration.as_secs_f64())),
        format!("{:.2} GB", median(&restores, |cost| cost.memory_bytes as f64 / 1e9)),
        format!("{:.2}", median(&restores, |cost| cost.archive_ratio)),
    ])
}

struct RestoreCost {
    duration: Duration,
    memory_bytes: u64,
    /// The size of the archive, relative to the values written.
    archive_ratio: f64,
}

fn measure_restore(site: &Site<'_>, options: &Options) -> Result<RestoreCost> {
    let written_bytes = fill_archive(site, options)?;
    let usage = read(Command::new("du").args(["--summarize", "--bytes"]).arg(site.archive()))?;
    let archive_bytes = first_number(&usage).context("du printed no size")?;

    let (duration, memory_bytes) = restore(site)?;
    fs::remove_dir_all(&site.dir)?;
    Ok(RestoreCost {
        duration,
        memory_bytes,
        archive_ratio: archive_bytes as f64 / written_bytes as f64,
    })
}

fn throughput_ratios(site: &Site<'_>, options: &Options) -> Result<Vec<f64>> {
    let writes = throughput(site, false, CALIBRATION_WRITES)? as u64 * options.seconds;

    let mut ratios = Vec::new();
    for pair in 1..=options.pairs {
        // The order alternates, because machine speed drifts.
        let is_backup_first = pair.is_multiple_of(2);
        let first = throughput(site, is_backup_first, writes)?;
        let second = throughput(site, !is_backup_first, writes)?;
        ratios.push(if is_backup_first { first / second } else { second / first });
    }
    Ok(ratios)
}

/// Returns the writes per second of a new cluster.
fn throughput(site: &Site<'_>, has_backup: bool, writes: u64) -> Result<f64> {
    let mut cluster = Cluster::create(site, 3)?;
    cluster.restart(has_backup)?;
    cluster.overwrite(WARM_UP_WRITES, SMALL_VALUE_BYTES)?;
    if has_backup {
        cluster.wait_for_archive(0)?;
    }

    let rate = cluster.overwrite(writes, SMALL_VALUE_BYTES)?;
    eprintln!(
        "xtask: {} {} a backup: {rate:.0} writes/s",
        site.product.name(),
        if has_backup { "with" } else { "without" }
    );
    if has_backup {
        // A backup that has failed costs nothing.
        cluster.wait_for_archive(cluster.version()?)?;
    }

    drop(cluster);
    fs::remove_dir_all(&site.dir)?;
    Ok(rate)
}

/// Leaves an archive with a base snapshot and the log after it. Returns the size of the values.
fn fill_archive(site: &Site<'_>, options: &Options) -> Result<u64> {
    eprintln!("xtask: {}: filling the archive", site.product.name());
    let keys = options.megabytes * 1_000_000 / LARGE_VALUE_BYTES;
    let mut cluster = Cluster::create(site, 1)?;
    cluster.restart(false)?;
    cluster.insert(keys, LARGE_VALUE_BYTES)?;

    cluster.restart(true)?;
    cluster.overwrite(1, SMALL_VALUE_BYTES)?;
    cluster.wait_for_archive(0)?;
    cluster.overwrite(options.writes, SMALL_VALUE_BYTES)?;
    cluster.wait_for_archive(cluster.version()?)?;

    drop(cluster);
    fs::remove_dir_all(site.member_dir(0))?;
    Ok(keys * LARGE_VALUE_BYTES + options.writes * SMALL_VALUE_BYTES)
}

/// Returns the duration of `restore --latest`, and its peak resident memory in bytes.
fn restore(site: &Site<'_>) -> Result<(Duration, u64)> {
    let mut command = Command::new(site.program);
    command
        .args(["backup", "restore", "--latest", "--output"])
        .arg(site.dir.join("restored"))
        .arg(site.archive());
    let start = Instant::now();
    let mut child = command.stdout(Stdio::null()).spawn()?;

    let mut peak_kibibytes = 0;
    while child.try_wait()?.is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        peak_kibibytes =
            status.split("VmHWM:").nth(1).and_then(first_number).unwrap_or(peak_kibibytes);
        thread::sleep(MEMORY_SAMPLE_INTERVAL);
    }

    if child.wait()?.success() {
        Ok((start.elapsed(), peak_kibibytes * 1024))
    } else {
        Err(anyhow!("the restore failed"))
    }
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

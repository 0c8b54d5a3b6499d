//! Prints the size of etcd's data file, as a multiple of its values' size, for Quorate and Go etcd.

use super::{Baseline, Better, Metric, QUORATE_ARGS, ROUNDS, etcd, median};
use anyhow::Result;
use std::path::Path;

/// Value sizes in bytes, on both sides of the page size.
const VALUE_SIZES: [u64; 5] = [1_000, 2_100, 4_000, 6_000, 17_000];
/// Total size of the values of a run.
const TOTAL_BYTES: u64 = 60_000_000;
const METRICS: [Metric; 1] =
    [Metric { label: "data file, bytes", pointer: "/data_file_bytes", better: Better::Lower }];

pub(super) fn measure(baseline: &Baseline, program: &Path) -> Result<()> {
    println!("| Value size, bytes | {} | Quorate |\n|---:|---:|---:|", baseline.name);
    for value_size in VALUE_SIZES {
        let theirs = median_multiple(program, value_size, &baseline.args())?;
        let ours = median_multiple(program, value_size, &QUORATE_ARGS)?;
        println!("| {value_size} | {theirs:.2} | {ours:.2} |");
    }
    Ok(())
}

fn median_multiple(program: &Path, value_size: u64, server_args: &[&str]) -> Result<f64> {
    let keys = TOTAL_BYTES / value_size;
    let arguments = format!("space --value-size {value_size} --keys {keys} --batch 50");
    let rounds = (0..ROUNDS)
        .map(|_| super::measure(program, &etcd::PAGE, &arguments, &METRICS, server_args));
    let rounds = rounds.collect::<Result<Vec<_>, _>>()?;
    Ok(median(&rounds, |round| round[0]) / (keys * value_size) as f64)
}

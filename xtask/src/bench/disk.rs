//! Compares both products with the originals on a limited disk, and renders `xtask/results/disk.md`.

use super::page::{Page, round};
use super::{Better, Metric, QUORATE_ARGS, ROUNDS, Round, etcd, median, zookeeper};
use anyhow::Result;
use std::path::Path;

const METRICS: [Metric; 2] = [
    Metric {
        label: "requests per second",
        pointer: "/requests_per_second",
        better: Better::Higher,
    },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
];

const WORKLOADS: [(&Page, &str); 5] = [
    (&etcd::PAGE, "put --clients 4 --total 8000"),
    (&etcd::PAGE, "put --clients 100 --value-size 8000 --total 20000"),
    (&etcd::PAGE, "put --clients 10 --value-size 200000 --total 800"),
    (
        &zookeeper::PAGE,
        "set --connections 100 --window 1 --value-size 8000 --warm-up 20000 --total 20000",
    ),
    (&zookeeper::PAGE, "set --connections 10 --window 1 --value-size 200000 --total 1500"),
];

const INTRO: &str = "# Benchmarks on a cloud disk\n\nEach of three servers may write 50 MB/s in 3,000 operations \
     per second, as on a small cloud volume. A cgroup sets these limits.\nIt adds no latency, and \
     version 1 of cgroups does not limit the kernel's own writeback of unsynced data.\n\n`cargo \
     xtask bench disk` regenerates this page, and needs root. To run one row, pass it to `quorate \
     bench` with `--cloud-disk`,\nand with `--threads 4`, `--peer go` or `--peer java`.\n\n| Workload | Original | Requests \
     per second | Quorate | Ratio | p99, ms | Quorate | Ratio |\n\
     |---|---|---:|---:|---:|---:|---:|---:|\n";

/// Returns the text of the page.
pub(super) fn measure(program: &Path) -> Result<String> {
    let mut text = INTRO.to_owned();
    for (page, arguments) in WORKLOADS {
        let baseline = (page.baseline)()?;
        let limited = format!("{arguments} --cloud-disk");
        let run =
            |server_args: &[&str]| super::measure(program, page, &limited, &METRICS, server_args);

        eprintln!("xtask: {} {arguments}", page.name);
        let rounds = (0..ROUNDS)
            .map(|_| Ok(Round { theirs: run(&baseline.args())?, ours: run(&QUORATE_ARGS)? }));
        let rounds = rounds.collect::<Result<Vec<_>>>()?;
        text +=
            &format!("| `{} {arguments}` | {} | {} |\n", page.name, baseline.name, cells(&rounds));
    }

    Ok(format!(
        "{text}\nThe original and Quorate run alternately, for {ROUNDS} rounds on {}.\nEach figure \
         is a median. A ratio is the median of the rounds' ratios, and favors Quorate if it is \
         above 1.\n\n",
        super::machine::describe()
    ))
}

/// For each metric, the figures of the original and of Quorate, and their ratio.
fn cells(rounds: &[Round]) -> String {
    let cells = METRICS.iter().enumerate().map(|(index, metric)| {
        let theirs = median(rounds, |round| round.theirs[index]);
        let ours = median(rounds, |round| round.ours[index]);
        let ratio = median(rounds, |round| round.ratio(index, metric.better));
        format!("{} | {} | {ratio:.2}", round(theirs), round(ours))
    });
    cells.collect::<Vec<_>>().join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_paired_and_favor_quorate_above_one() {
        let round = |theirs, ours| Round { theirs: vec![theirs, 20.0], ours: vec![ours, 10.0] };
        let rounds = [round(100.0, 300.0), round(200.0, 100.0), round(300.0, 900.0)];
        assert_eq!(cells(&rounds), "200 | 300 | 3.00 | 20.00 | 10.00 | 2.00");
    }
}

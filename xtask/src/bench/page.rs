//! Renders a benchmark page for `docs/`, with one table per workload.

use super::{Comparison, Workload, chart};
use std::fmt::Write as _;

/// A benchmark page and its workloads.
pub(super) struct Page {
    /// The `quorate bench` subcommand, also used in file names.
    pub(super) name: &'static str,
    /// The `--peer` value that selects the original.
    pub(super) peer: &'static str,
    /// Display name of the original.
    pub(super) original: &'static str,
    /// Arguments passed to every workload.
    pub(super) extra_args: &'static [&'static str],
    pub(super) workloads: &'static [Workload],
    pub(super) intro: &'static str,
    /// Chart entries: workload index, metric index and unit label.
    pub(super) bars: &'static [(usize, usize, &'static str)],
}

impl Page {
    pub(super) fn text(&self, compared: &[Comparison]) -> String {
        let mut text = self.intro.to_owned();
        for compared in compared {
            let workload = compared.workload;
            write!(text, "\n## {}\n\n| | {} | Quorate | ratio | per round |\n", workload.title, self.original)
                .expect("writing to a String cannot fail");
            text.push_str("|---|---:|---:|---:|---|\n");
            for (index, metric) in workload.metrics.iter().enumerate() {
                let (theirs, ours) = (round(compared.theirs(index)), round(compared.ours(index)));
                let ratio = ratio(compared.median(|round| round.ratio(index, metric.better)));
                let per_round = compared.rounds.iter().map(|round| self::ratio(round.ratio(index, metric.better)));
                let per_round = per_round.collect::<Vec<_>>().join(", ");
                writeln!(text, "| {} | {theirs} | {ours} | {ratio} x | {per_round} |", metric.label)
                    .expect("writing to a String cannot fail");
            }
        }
        let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
        write!(text, "\nA ratio above 1 favors Quorate. Results are medians of the rounds, measured on {cores} cores.\n")
            .expect("writing to a String cannot fail");
        text
    }

    pub(super) fn chart(&self, compared: &[Comparison]) -> String {
        let pair = |(workload, metric, unit): &(usize, usize, &str)| {
            let compared = &compared[*workload];
            let (theirs, ours) = (compared.theirs(*metric), compared.ours(*metric));
            chart::Pair { title: format!("{}: {unit}", compared.workload.title), theirs, ours }
        };
        chart::draw(self.original, &self.bars.iter().map(pair).collect::<Vec<_>>())
    }
}

pub(super) fn round(value: f64) -> String {
    if value >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

fn ratio(ratio: f64) -> String {
    if ratio.is_finite() { format!("{ratio:.1}") } else { "–".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::super::{Round, etcd, zookeeper};
    use super::*;

    #[test]
    fn page_has_a_table_per_workload_and_a_chart() {
        for page in [&etcd::PAGE, &zookeeper::PAGE] {
            let metrics = |workload: &Workload, value: f64| vec![value; workload.metrics.len()];
            let round = |workload, theirs| Round { theirs: metrics(workload, theirs), ours: metrics(workload, 10.0) };
            let rounds = |workload| vec![round(workload, 20.0), round(workload, 90.0), round(workload, 30.0)];
            let compared: Vec<Comparison> =
                page.workloads.iter().map(|workload| Comparison { workload, rounds: rounds(workload) }).collect();
            let text = page.text(&compared);
            assert_eq!(text.matches("\n## ").count(), page.workloads.len());
            assert!(text.contains("| 30.00 | 10.00 | 3.0 x | 2.0, 9.0, 3.0 |"), "{text}");
            assert!(text.contains("| 30.00 | 10.00 | 0.3 x | 0.5, 0.1, 0.3 |"), "{text}");
            assert_eq!(page.chart(&compared).matches(page.original).count(), page.bars.len());
        }
    }
}

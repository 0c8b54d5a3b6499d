//! Renders a benchmark page, with one table per workload.

use super::floor::Floor;
use super::{Baseline, Better, Comparison, ROUNDS, Round, Workload, chart, machine, median};
use anyhow::Result;

/// A benchmark page and its workloads.
pub(super) struct Page {
    /// The `quorate bench` subcommand, also used in file names.
    pub(super) name: &'static str,
    pub(super) baseline: fn() -> Result<Baseline>,
    /// Arguments passed to every workload.
    pub(super) extra_args: &'static [&'static str],
    pub(super) workloads: &'static [Workload],
    pub(super) intro: &'static str,
    /// Chart entries: workload index and metric index.
    pub(super) bars: &'static [(usize, usize)],
}

impl Page {
    pub(super) fn text(&self, original: &str, compared: &[Comparison], floor: &Floor) -> String {
        let mut text = self.intro.to_owned();
        for compared in compared {
            let workload = compared.workload;
            if !compared.is_complete() {
                text += &format!("\n## {}\n\nNot measured: a round failed.\n", workload.title);
                continue;
            }

            text += &format!("\n## {}\n\n`{}`\n\n", workload.title, workload.arguments);
            text += &format!(
                "| | {original} | Quorate, four threads | ratio | per round | default threads | \
                 ratio | per round |\n"
            );
            text += "|---|---:|---:|---:|---|---:|---:|---|\n";
            for (index, metric) in workload.metrics.iter().enumerate() {
                let [four, default] = [&compared.rounds, &compared.default_threads]
                    .map(|rounds| cells(rounds, index, metric.better));
                text += &format!(
                    "| {} | {} | {four} | {default} |\n",
                    metric.label,
                    round(compared.theirs(index))
                );
            }
        }
        text + &method(floor)
    }

    pub(super) fn chart(&self, original: &str, compared: &[Comparison]) -> String {
        let pair = |&(workload, metric): &(usize, usize)| {
            let compared = &compared[workload];
            let title =
                format!("{}: {}", compared.workload.title, compared.workload.metrics[metric].label);
            chart::Pair { title, theirs: compared.theirs(metric), ours: compared.ours(metric) }
        };
        let measured = self.bars.iter().filter(|(workload, _)| compared[*workload].is_complete());
        chart::draw(original, &measured.map(pair).collect::<Vec<_>>())
    }
}

/// Quorate's figure for one metric, the median of its ratios, and the ratio of each round.
fn cells(rounds: &[Round], index: usize, better: Better) -> String {
    let ours = round(median(rounds, |round| round.ours[index]));
    let paired = ratio(median(rounds, |round| round.ratio(index, better)));
    let per_round: Vec<String> =
        rounds.iter().map(|round| ratio(round.ratio(index, better))).collect();
    format!("{ours} | {paired} x | {}", per_round.join(", "))
}

fn method(&Floor { fsync, round_trip }: &Floor) -> String {
    let machine = machine::describe();
    format!(
        "\n## Method\n\nEach round runs both implementations, and \"per round\" has its ratio. \
         \"Ratio\" is the median of those, so it can differ from\nthe ratio of the two medians \
         beside it. A ratio above 1 favors Quorate. CPU time is the sum over all servers.\nResults \
         are medians of {ROUNDS} rounds on {machine}.\nThe [default thread \
         count](../../docs/etcd/setup.md#threads) follows the number of cores.\n\nThe latency floor of a \
         write on this machine is **{:.2} ms**: one fsync ({fsync:.3} ms) and two loopback round \
         trips\n({round_trip:.3} ms each), measured before each round with no server running. In \
         the workloads, three servers sync to\nthat one disk.\n\n",
        fsync + 2.0 * round_trip
    )
}

pub(super) fn round(value: f64) -> String {
    if value >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

fn ratio(ratio: f64) -> String {
    if ratio.is_finite() { format!("{ratio:.1}") } else { "–".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::super::{etcd, zookeeper};
    use super::*;

    #[test]
    fn page_and_chart_show_only_workloads_with_all_rounds() {
        for page in [&etcd::PAGE, &zookeeper::PAGE] {
            let metrics = |workload: &Workload, value: f64| vec![value; workload.metrics.len()];
            let round = |workload, theirs, ours| Round {
                theirs: metrics(workload, theirs),
                ours: metrics(workload, ours),
            };
            let rounds = |workload, ours| {
                [20.0, 90.0, 30.0].map(|theirs| round(workload, theirs, ours)).into()
            };
            let compare = |workload| Comparison {
                workload,
                rounds: rounds(workload, 10.0),
                default_threads: rounds(workload, 5.0),
            };
            let mut compared: Vec<Comparison> = page.workloads.iter().map(compare).collect();
            let floor = Floor { fsync: 0.2, round_trip: 0.05 };
            let text = page.text("Go 1.2", &compared, &floor);
            assert!(
                text.contains("| | Go 1.2 | Quorate, four threads |")
                    && text.contains("**0.30 ms**"),
                "{text}"
            );
            assert_eq!(text.matches("\n## ").count(), page.workloads.len() + 1);
            assert!(
                text.contains(
                    "| 30.00 | 10.00 | 3.0 x | 2.0, 9.0, 3.0 | 5.00 | 6.0 x | 4.0, 18.0, 6.0 |"
                ),
                "{text}"
            );
            assert!(text.contains("| 30.00 | 10.00 | 0.3 x | 0.5, 0.1, 0.3 |"), "{text}");
            assert_eq!(page.chart("Go 1.2", &compared).matches("Go 1.2").count(), page.bars.len());

            compared[0].rounds.pop();
            assert_eq!(page.text("Go 1.2", &compared, &floor).matches("Not measured").count(), 1);
            assert!(page.chart("Go 1.2", &compared).matches("Go 1.2").count() < page.bars.len());
        }
    }
}

//! Renders a benchmark page for `docs/`, with a summary and one table per workload.

use super::floor::Floor;
use super::{Comparison, ROUNDS, Workload, chart};
use std::fmt::Write as _;

/// Indexes of the median latency and the CPU time in the metrics of every headline workload.
const P50: usize = 1;
pub(super) const CPU: usize = 3;

/// A benchmark page and its workloads.
pub(super) struct Page {
    /// The `quorate bench` subcommand, also used in file names.
    pub(super) name: &'static str,
    /// Returns the arguments that select the original.
    pub(super) original_args: fn() -> Result<Vec<String>, String>,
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
    pub(super) fn text(&self, compared: &[Comparison], floor: &Floor) -> String {
        let mut text = self.intro.to_owned() + &self.summary(compared, floor);
        for compared in compared {
            let workload = compared.workload;
            if compared.rounds.is_empty() {
                text += &format!("\n## {}\n\nNot measured: the run failed.\n", workload.title);
                continue;
            }
            write!(
                text,
                "\n## {}\n\n`{}`\n\n| | {} | Quorate | ratio | per round |\n",
                workload.title, workload.arguments, self.original
            )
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
        let measured = self.bars.iter().filter(|(workload, ..)| !compared[*workload].rounds.is_empty());
        chart::draw(self.original, &measured.map(pair).collect::<Vec<_>>())
    }

    /// The headline workloads, and the latency floor.
    fn summary(&self, compared: &[Comparison], &Floor { fsync, round_trip }: &Floor) -> String {
        let original = self.original;
        let mut text = format!(
            "\n## Summary\n\nEach fraction is Quorate's result divided by that of {original} in the same round, so lower is better.\n\
             CPU time is the sum over all servers.\n\n\
             | workload | CPU time, fraction | median latency, fraction | {original}, ms | Quorate, ms |\n|---|---:|---:|---:|---:|\n"
        );
        for compared in compared.iter().filter(|compared| compared.workload.rounds == ROUNDS && !compared.rounds.is_empty()) {
            let [cpu, latency] = [CPU, P50].map(|index| compared.median(|round| round.ours[index] / round.theirs[index]));
            let (theirs, ours) = (round(compared.theirs(P50)), round(compared.ours(P50)));
            text += &format!("| {} | {cpu:.2} | {latency:.2} | {theirs} | {ours} |\n", compared.workload.title);
        }
        text + &format!(
            "\nThe latency floor of a write on this machine is **{:.2} ms**: one fsync ({fsync:.3} ms) and two loopback round trips\n\
             ({round_trip:.3} ms each), measured before each round with no server running. In the workloads, three servers sync to\n\
             that one disk.\n",
            fsync + 2.0 * round_trip
        )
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
            let mut compared: Vec<Comparison> =
                page.workloads.iter().map(|workload| Comparison { workload, rounds: rounds(workload) }).collect();
            let floor = Floor { fsync: 0.2, round_trip: 0.05 };
            let text = page.text(&compared, &floor);
            assert!(text.contains("| 0.33 | 0.33 | 30.00 | 10.00 |") && text.contains("**0.30 ms**"), "{text}");
            assert_eq!(text.matches("\n## ").count(), page.workloads.len() + 1);
            assert!(text.contains("| 30.00 | 10.00 | 3.0 x | 2.0, 9.0, 3.0 |"), "{text}");
            assert!(text.contains("| 30.00 | 10.00 | 0.3 x | 0.5, 0.1, 0.3 |"), "{text}");
            assert_eq!(page.chart(&compared).matches(page.original).count(), page.bars.len());
            compared[0].rounds.clear();
            assert_eq!(page.text(&compared, &floor).matches("Not measured").count(), 1);
            assert!(page.chart(&compared).matches(page.original).count() < page.bars.len());
        }
    }

    #[test]
    fn headline_workloads_have_the_metrics_of_the_summary() {
        for workload in etcd::PAGE.workloads.iter().chain(zookeeper::PAGE.workloads).filter(|it| it.rounds == ROUNDS) {
            assert!(workload.metrics[P50].pointer.ends_with("/p50"), "{}", workload.title);
            assert!(workload.metrics[CPU].pointer.ends_with("/server_cpu_us_per_request"), "{}", workload.title);
        }
    }
}

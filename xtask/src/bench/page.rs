//! Renders a benchmark page for `docs/`, with one table per workload.

use super::{Compared, Load, picture};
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
    pub(super) more: &'static [&'static str],
    pub(super) loads: &'static [Load],
    pub(super) head: &'static str,
    /// Chart entries: workload index, metric index and unit label.
    pub(super) bars: &'static [(usize, usize, &'static str)],
}

impl Page {
    pub(super) fn text(&self, compared: &[Compared]) -> String {
        let mut text = self.head.to_owned();
        for compared in compared {
            let load = compared.load;
            write!(text, "\n## {}\n\n| | {} | Quorate | ratio | per round |\n", load.title, self.original)
                .expect("writing to a String cannot fail");
            text.push_str("|---|---:|---:|---:|---|\n");
            for (index, figure) in load.figures.iter().enumerate() {
                let (theirs, ours) = (round(compared.theirs(index)), round(compared.ours(index)));
                let ratio = ratio(compared.median(|round| round.ratio(index, figure.better)));
                let each = compared.rounds.iter().map(|round| self::ratio(round.ratio(index, figure.better)));
                let each = each.collect::<Vec<_>>().join(", ");
                writeln!(text, "| {} | {theirs} | {ours} | {ratio} x | {each} |", figure.what)
                    .expect("writing to a String cannot fail");
            }
        }
        let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
        write!(text, "\nA ratio above 1 favors Quorate. Results are medians of the rounds, measured on {cores} cores.\n")
            .expect("writing to a String cannot fail");
        text
    }

    pub(super) fn picture(&self, compared: &[Compared]) -> String {
        let pair = |(load, figure, unit): &(usize, usize, &str)| {
            let compared = &compared[*load];
            let (theirs, ours) = (compared.theirs(*figure), compared.ours(*figure));
            picture::Pair { title: format!("{}: {unit}", compared.load.title), theirs, ours }
        };
        picture::draw(self.original, &self.bars.iter().map(pair).collect::<Vec<_>>())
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
    fn a_page_has_a_table_for_each_load_and_a_picture_of_what_costs_money() {
        for page in [&etcd::PAGE, &zookeeper::PAGE] {
            let figures = |load: &Load, value: f64| vec![value; load.figures.len()];
            let round = |load, theirs| Round { theirs: figures(load, theirs), ours: figures(load, 10.0) };
            let rounds = |load| vec![round(load, 20.0), round(load, 90.0), round(load, 30.0)];
            let compared: Vec<Compared> = page.loads.iter().map(|load| Compared { load, rounds: rounds(load) }).collect();
            let text = page.text(&compared);
            assert_eq!(text.matches("\n## ").count(), page.loads.len());
            assert!(text.contains("| 30.00 | 10.00 | 3.0 x | 2.0, 9.0, 3.0 |"), "{text}");
            assert!(text.contains("| 30.00 | 10.00 | 0.3 x | 0.5, 0.1, 0.3 |"), "{text}");
            assert_eq!(page.picture(&compared).matches(page.original).count(), page.bars.len());
        }
    }
}

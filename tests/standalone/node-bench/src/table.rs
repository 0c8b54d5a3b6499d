//! The results, as a Markdown table.

use crate::member::Variant;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    Throughput { clients: usize },
    Latency { percentile: u8 },
    Failover { fault: &'static str },
}

#[derive(Default)]
pub struct Table(BTreeMap<Metric, BTreeMap<Variant, Samples>>);

/// Sorted, and not empty.
#[derive(Default)]
struct Samples(Vec<f64>);

impl Table {
    pub fn record(&mut self, variant: Variant, metric: Metric, value: f64) {
        eprintln!("  {metric}: {value:.0}");
        let Samples(samples) = self.0.entry(metric).or_default().entry(variant).or_default();
        samples.push(value);
        samples.sort_by(f64::total_cmp);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| | raft-node | openraft 0.10.2 | Ratio (above 1: raft-node leads) | Best tunings |"
        )?;
        write!(f, "|---|--:|--:|--:|---|")?;
        for (metric, results) in &self.0 {
            let score = |samples: &Samples| match metric {
                Metric::Throughput { .. } => samples.median(),
                _ => samples.median().recip(),
            };
            let best = |is_own: bool| {
                let tunings = results
                    .iter()
                    .filter(|(variant, _)| matches!(variant, Variant::RaftNode { .. }) == is_own);
                tunings
                    .max_by(|a, b| score(a.1).total_cmp(&score(b.1)))
                    .expect("both libraries were measured")
            };

            let (own_variant, own) = best(true);
            let (other_variant, other) = best(false);
            write!(
                f,
                "\n| {metric} | {own} | {other} | {:.2} | {own_variant}; {other_variant} |",
                score(own) / score(other)
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Metric::Throughput { clients } => write!(f, "Writes per second, {clients} clients"),
            Metric::Latency { percentile } => write!(f, "Latency p{percentile}, 1 client, µs"),
            Metric::Failover { fault } => write!(f, "Failover after `{fault}`, ms"),
        }
    }
}

impl Samples {
    fn median(&self) -> f64 {
        self.0[(self.0.len() - 1) / 2].midpoint(self.0[self.0.len() / 2])
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} ({:.0}–{:.0})", self.median(), self.0[0], self.0[self.0.len() - 1])
    }
}

//! Latency and throughput of measured writes.

use crate::harness::Writes;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

#[derive(Default)]
pub struct Sample {
    /// In ascending order.
    latencies: Vec<Duration>,
    pub terms: BTreeSet<u64>,
    failed: usize,
    duration: Duration,
    /// The longest time between two acknowledgements.
    longest_pause: Duration,
}

impl Sample {
    pub fn of(writes: &Writes) -> Sample {
        let mut sample = Sample::default();
        sample.add(writes);
        sample
    }

    pub fn add(&mut self, Writes { acknowledged, failed }: &Writes) {
        self.latencies.extend(acknowledged.iter().map(|write| write.end - write.start));
        self.latencies.sort_unstable();
        self.terms.extend(acknowledged.iter().map(|write| write.ack.term));
        self.failed += failed;
        self.duration += acknowledged[acknowledged.len() - 1].end - acknowledged[0].start;
        self.longest_pause = acknowledged
            .windows(2)
            .map(|pair| pair[1].end - pair[0].end)
            .fold(self.longest_pause, Duration::max);
    }

    pub fn percentile(&self, percent: usize) -> Duration {
        self.latencies[self.latencies.len() * percent / 100]
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.latencies.len() as f64 / self.duration.as_secs_f64();
        write!(
            f,
            "median {:.1?}, p99 {:.1?}, {rate:.0} per second, ",
            self.percentile(50),
            self.percentile(99)
        )?;
        write!(f, "{} failed, longest pause {:.2?}", self.failed, self.longest_pause)
    }
}

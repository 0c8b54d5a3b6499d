//! Round trips, packet loss and reconnects on the link to one peer.

use super::tcp::{self, TcpStatistics};
use super::{WINDOW, lock, micros, push_bounded};
use crate::LinkFacts;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Number of round trips whose minimum is reported. A single slow one may only mean that a process
/// was busy.
const ROUND_TRIPS_MAX: usize = 3;
const SOCKETS_MAX: usize = 16;
const RECONNECTS_MAX: usize = 64;
/// Interval between reads of the kernel's counters while no facts are requested.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum interval between these reads.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_millis(200);

/// Records the quality of one link. Clones share the measurements.
#[derive(Clone, Debug, Default)]
pub struct LinkRecorder(Arc<Mutex<Link>>);

#[derive(Debug, Default)]
struct Link {
    /// Local address, remote address, and the counters at the last sample.
    sockets: VecDeque<(SocketAddr, SocketAddr, TcpStatistics)>,
    samples: VecDeque<Sample>,
    round_trips: VecDeque<(Instant, Duration)>,
    reconnects: VecDeque<Instant>,
}

#[derive(Debug)]
struct Sample {
    at: Instant,
    sent: u64,
    /// Negative if earlier retransmissions turned out to be unnecessary.
    lost: i64,
    round_trip_us: Option<u64>,
}

impl LinkRecorder {
    /// Includes a TCP connection in the loss counters until it closes.
    pub fn add_socket(&self, local: SocketAddr, remote: SocketAddr) {
        let sockets = &mut lock(&self.0).sockets;
        sockets.retain(|socket| (socket.0, socket.1) != (local, remote));
        if let Some(statistics) = tcp::statistics(local, remote) {
            push_bounded(sockets, SOCKETS_MAX, (local, remote, statistics));
        }
    }

    /// Records a measured round trip. Without any, the kernel's estimate is reported, which
    /// includes delayed acknowledgements.
    pub fn record_round_trip(&self, duration: Duration) {
        push_bounded(&mut lock(&self.0).round_trips, ROUND_TRIPS_MAX, (Instant::now(), duration));
    }

    /// Records that a broken link works again. Omit restarts and elections, if they can be told
    /// apart.
    pub fn record_reconnect(&self) {
        push_bounded(&mut lock(&self.0).reconnects, RECONNECTS_MAX, Instant::now());
    }

    /// Returns all facts except `acknowledged`.
    pub fn facts(&self, peer: String, is_up: bool) -> LinkFacts {
        let mut link = lock(&self.0);
        let now = Instant::now();
        link.sample(now, SAMPLE_INTERVAL_MIN, tcp::statistics);
        LinkFacts { peer, is_up, ..link.facts(now) }
    }

    pub(super) fn tick(&self, now: Instant) {
        lock(&self.0).sample(now, SAMPLE_INTERVAL, tcp::statistics);
    }
}

impl Link {
    fn sample(
        &mut self,
        now: Instant,
        interval: Duration,
        read: impl Fn(SocketAddr, SocketAddr) -> Option<TcpStatistics>,
    ) {
        if self.samples.back().is_some_and(|last| now - last.at < interval) {
            return;
        }
        let mut sample = Sample { at: now, sent: 0, lost: 0, round_trip_us: None };
        self.sockets.retain_mut(|(local, remote, previous)| {
            let Some(current) = read(*local, *remote) else { return false };
            sample.sent += u64::from(current.sent.wrapping_sub(previous.sent));
            sample.lost += i64::from(current.lost.wrapping_sub(previous.lost).cast_signed());
            if current.sent != previous.sent {
                sample.round_trip_us =
                    sample.round_trip_us.into_iter().chain([current.round_trip_us.into()]).min();
            }
            *previous = current;
            true
        });
        self.samples.retain(|sample| now - sample.at < WINDOW);
        self.samples.push_back(sample);
    }

    fn facts(&self, now: Instant) -> LinkFacts {
        let measured = self
            .round_trips
            .iter()
            .filter(|(at, _)| now - *at < WINDOW)
            .map(|(_, duration)| micros(*duration));
        let estimated = self
            .samples
            .iter()
            .rev()
            .filter_map(|sample| sample.round_trip_us)
            .take(ROUND_TRIPS_MAX);
        LinkFacts {
            round_trip_us: measured.min().or(estimated.min()),
            sent_packets: self.samples.iter().map(|sample| sample.sent).sum(),
            lost_packets: self
                .samples
                .iter()
                .map(|sample| sample.lost)
                .sum::<i64>()
                .try_into()
                .unwrap_or(0),
            reconnects: self.reconnects.iter().filter(|at| now - **at < WINDOW).count() as u64,
            ..LinkFacts::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_is_corrected_by_later_samples_and_expires() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let start = Instant::now();
        let mut link = Link {
            sockets: [(address, address, TcpStatistics::default())].into(),
            ..Link::default()
        };
        for (second, sent, lost, expected) in
            [(0, 100, 9, (100, 9)), (5, 150, 7, (150, 7)), (16, 200, 7, (100, 0))]
        {
            let now = start + Duration::from_secs(second);
            link.sample(now, SAMPLE_INTERVAL, |_, _| {
                Some(TcpStatistics { sent, lost, round_trip_us: 1 })
            });
            assert_eq!((link.facts(now).sent_packets, link.facts(now).lost_packets), expected);
        }
        link.sample(start + 2 * WINDOW, SAMPLE_INTERVAL, |_, _| None);
        assert!(link.sockets.is_empty());
    }
}

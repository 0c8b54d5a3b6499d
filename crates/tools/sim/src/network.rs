//! The simulated network, which decides whether and when messages arrive. Each protocol tracks its
//! own link state.

use crate::hosts::HostPlan;
use consensus::{Instant, LinkLoss, Rng};
use std::time::Duration;

/// All paths between members.
#[derive(Debug)]
pub(crate) struct Network {
    members: usize,
    paths: Vec<Path>,
    hosts: HostPlan,
    rng: Rng,
}

/// A unidirectional path between two members.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    /// Number of faults that currently block the path.
    block_count: u32,
    /// Number of faults that currently block the connections that the sender opens to the
    /// receiver's peer port.
    pub(crate) dial_block_count: u32,
    /// ZooKeeper: until when, and how, connections to the receiver's quorum port fail.
    pub(crate) quorum_port_block: Option<(Instant, LinkLoss)>,
    pub(crate) conditions: PathConditions,
}

/// The delays and losses on a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PathConditions {
    /// Minimum and maximum normal delay.
    pub(crate) delay: (Duration, Duration),
    /// Loss rate in parts per million (ppm).
    pub(crate) drop: u64,
    /// Rate of lost packets in ppm. TCP turns them into delays.
    pub(crate) packet_loss: u64,
    /// Duplication rate in ppm.
    pub(crate) duplicate: u64,
    /// Reordering rate in ppm.
    pub(crate) reorder: u64,
    /// Rate of unusually long delays in ppm.
    pub(crate) long_delay: u64,
}

impl PathConditions {
    /// No losses and no long delays.
    pub(crate) fn healthy(low: Duration, high: Duration) -> PathConditions {
        PathConditions {
            delay: (low, high),
            drop: 0,
            packet_loss: 0,
            duplicate: 0,
            reorder: 0,
            long_delay: 0,
        }
    }
}

/// The outcome of sending a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// The path is blocked, and the message is not retransmitted.
    Blocked,
    Lost,
    Arrives {
        at: Instant,
        /// Arrival time of the duplicate, if any.
        duplicate_at: Option<Instant>,
        /// Later messages may overtake it.
        reordered: bool,
        /// The message has an unusually long delay.
        delayed: bool,
    },
}

const MILLION: u64 = 1_000_000;

impl Network {
    pub(crate) fn new(
        members: usize,
        conditions: PathConditions,
        hosts: HostPlan,
        rng: Rng,
    ) -> Network {
        let path =
            Path { block_count: 0, dial_block_count: 0, quorum_port_block: None, conditions };
        Network { members, paths: vec![path; members * members], hosts, rng }
    }

    pub(crate) fn path(&self, from: usize, to: usize) -> &Path {
        &self.paths[from * self.members + to]
    }

    pub(crate) fn path_mut(&mut self, from: usize, to: usize) -> &mut Path {
        &mut self.paths[from * self.members + to]
    }

    pub(crate) fn can_send(&self, from: usize, to: usize) -> bool {
        self.path(from, to).block_count == 0
    }

    /// Whether messages pass in both directions.
    pub(crate) fn is_connected(&self, one: usize, other: usize) -> bool {
        self.can_send(one, other) && self.can_send(other, one)
    }

    /// Whether an open connection delivers data. TCP stops sending when its acknowledgements are
    /// blocked.
    pub(crate) fn carries_data(&self, from: usize, to: usize) -> bool {
        self.can_send(from, to) && (!self.hosts.stalls_connections || self.can_send(to, from))
    }

    /// Whether firewalls let `from` connect to the peer port of `to`.
    pub(crate) fn may_dial(&self, from: usize, to: usize) -> bool {
        self.path(from, to).dial_block_count == 0
    }

    /// Samples whether a SYN and its answer both arrive.
    pub(crate) fn completes_handshake(&mut self, from: usize, to: usize) -> bool {
        self.may_dial(from, to)
            && self.is_connected(from, to)
            && !self.loses_packet(from, to)
            && !self.loses_packet(to, from)
    }

    /// Samples the time that a message loses to retransmissions.
    pub(crate) fn retransmission_delay(&mut self, from: usize, to: usize) -> Duration {
        let mut delay = Duration::ZERO;
        while self.loses_packet(from, to) {
            delay += self.retransmission_timeout(from, to, delay);
        }
        delay
    }

    /// Time until the next retransmission of a message that is late by `elapsed`.
    pub(crate) fn retransmission_timeout(
        &self,
        from: usize,
        to: usize,
        elapsed: Duration,
    ) -> Duration {
        let (low, high) = self.path(from, to).conditions.delay;
        self.hosts.rto.timeout(low + high, elapsed)
    }

    fn loses_packet(&mut self, from: usize, to: usize) -> bool {
        let rate = self.path(from, to).conditions.packet_loss;
        rate > 0 && self.rng.one_in(rate, MILLION)
    }

    /// Blocks the path. Calls nest.
    pub(crate) fn block(&mut self, from: usize, to: usize) {
        self.path_mut(from, to).block_count += 1;
    }

    /// Undoes one `block`.
    pub(crate) fn unblock(&mut self, from: usize, to: usize) {
        let path = self.path_mut(from, to);
        path.block_count = path.block_count.saturating_sub(1);
    }

    /// Removes all faults from the path.
    pub(crate) fn heal(&mut self, from: usize, to: usize, conditions: PathConditions) {
        let path = self.path_mut(from, to);
        path.block_count = 0;
        path.dial_block_count = 0;
        path.quorum_port_block = None;
        path.conditions = conditions;
    }

    /// Samples a normal delay for the path.
    pub(crate) fn delay(&mut self, from: usize, to: usize) -> Duration {
        let (low, high) = self.path(from, to).conditions.delay;
        self.rng.between(low, high)
    }

    /// Samples an additional long delay, which is usually zero.
    pub(crate) fn extra_delay(&mut self, from: usize, to: usize) -> Duration {
        let long_delay = self.path(from, to).conditions.long_delay;
        if long_delay > 0 && self.rng.one_in(long_delay, MILLION) {
            heavy_tailed_delay(&mut self.rng)
        } else {
            Duration::ZERO
        }
    }

    /// Decides the outcome of a message sent at `now`. `last` is the arrival time of the stream's
    /// previous message, which must not be overtaken.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        from: usize,
        to: usize,
        last: &mut Instant,
    ) -> Delivery {
        let retransmission_delay = self.retransmission_delay(from, to);
        let rng = &mut self.rng;
        let path = &self.paths[from * self.members + to];
        if path.block_count > 0 && !self.hosts.stalls_connections {
            return Delivery::Blocked;
        }
        let PathConditions { delay: (low, high), drop, duplicate, reorder, long_delay, .. } =
            path.conditions;
        if drop > 0 && rng.one_in(drop, MILLION) {
            return Delivery::Lost;
        }
        let delayed = long_delay > 0 && rng.one_in(long_delay, MILLION);
        let delay = retransmission_delay
            + if delayed { heavy_tailed_delay(rng) } else { rng.between(low, high) };
        let reordered = reorder > 0 && rng.one_in(reorder, MILLION);
        let at = if reordered {
            // Usually overtaken by a few messages, sometimes by a full second's worth.
            let hold_millis = [5, 50, 1_000][rng.below(3) as usize];
            now + delay + rng.between(Duration::ZERO, Duration::from_millis(hold_millis))
        } else if delayed && rng.one_in(1, 2) {
            // Only this message is late: later ones do not wait for it.
            now + delay
        } else {
            *last = (*last).max(now + delay);
            *last
        };
        let duplicate_at = (duplicate > 0 && rng.one_in(duplicate, MILLION))
            .then(|| at + rng.between(Duration::ZERO, Duration::from_millis(500)));
        Delivery::Arrives { at, duplicate_at, reordered, delayed }
    }
}

/// A random delay with a heavy tail: mostly some milliseconds, sometimes seconds (Pareto, shape
/// about 1).
fn heavy_tailed_delay(rng: &mut Rng) -> Duration {
    let divisor = 1 + rng.below(5_000);
    Duration::from_micros((5_000 * 5_000 / divisor).min(5_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retransmission_delays_messages_but_preserves_order() {
        let conditions =
            PathConditions::healthy(Duration::from_micros(10), Duration::from_millis(9));
        let mut hosts = HostPlan::new(&crate::SimOptions::new(1), &mut Rng::new(1));
        hosts.stalls_connections = false;
        let mut network = Network::new(
            2,
            PathConditions { packet_loss: 100_000, ..conditions },
            hosts,
            Rng::new(5),
        );
        let mut last = Instant::ZERO;
        let mut before = Instant::ZERO;
        for step in 0..1_000 {
            let Delivery::Arrives { at, duplicate_at: None, .. } =
                network.send(Instant::from_nanos(step), 0, 1, &mut last)
            else {
                panic!()
            };
            assert!(at >= before);
            before = at;
        }
        assert!(before > Instant::ZERO + hosts.rto.min);
        network.block(0, 1);
        network.block(0, 1);
        network.unblock(0, 1);
        assert_eq!(network.send(Instant::ZERO, 0, 1, &mut last), Delivery::Blocked);
        assert!(network.can_send(1, 0) && !network.is_connected(0, 1));
    }
}

//! A follower's failure detector: tells a dead or unreachable leader from a slow one, long before
//! the election timeout.
//!
//! Silence alone proves little: the leader's process may be paused, or TCP may be waiting to
//! retransmit one lost packet. After a missed heartbeat, the detector therefore *probes* the
//! leader's host by opening new TCP connections. A kernel accepts them even for a paused process,
//! and each one is an independent trial on a lossy link.
//!
//! ```text
//!   last contact      heartbeat missed   probes                    all have failed
//!        ├───────────────────┼───────────┬──┬──┬──┬──┬──┬──────────────┤ suspect the leader
//!        0                 100 ms       120                           205
//! ```
//!
//! Any message from the leader, or any accepted probe, restarts this timeline. It stretches with
//! the heartbeat interval and with the measured round-trip time and jitter. Lost probes and false
//! alarms add probes for a few minutes.
//!
//! A proxy accepts connections for a process that has exited. But a paused process does not close
//! its connections, so a leader whose link has closed and cannot be reopened is suspected too.
//!
//! Two rules protect against local faults. The detector suspects no leader until one probe of it
//! has succeeded. And only the driver declares a probe unanswered, so a follower that is itself
//! paused or overloaded draws no conclusion from its clock.
//!
//! The detector may be wrong (Chandra and Toueg, "Unreliable Failure Detectors for Reliable
//! Distributed Systems", 1996). It only chooses when to ask the other voters for an election, which
//! is safe at any time: see [`Consensus::suspect_leader`].
//!
//! [`Consensus::suspect_leader`]: crate::Consensus::suspect_leader

mod round_trips;
#[cfg(test)]
mod tests;

use crate::{Instant, NodeId};
use core::fmt;
use core::time::Duration;
use round_trips::RoundTrips;

/// Lower bound of the time scale. Below it, the protocol's own timeouts are fast enough.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Number of failed probes that raise a suspicion. At 10% packet loss, one series in 20,000 fails
/// by chance.
const PROBES_MIN: u32 = 6;
const PROBES_MAX: u32 = 4 * PROBES_MIN;
/// Heartbeat intervals between two round-trip measurements.
const MEASUREMENT_INTERVALS: u32 = 50;
/// Heartbeat intervals of silence after which the measurements are discarded.
const STALE_INTERVALS: u32 = 10;
/// A suspicion was a false alarm if the same leader is back within this many heartbeat intervals.
const FALSE_ALARM_INTERVALS: u32 = 10;
/// Heartbeat intervals after which the number of additional probes halves.
const BACKOFF_HALF_LIFE_INTERVALS: u32 = 600;

/// The leader that a protocol wants monitored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MonitoredLeader {
    /// The leader's id.
    pub id: NodeId,
    /// When the last message from the leader arrived.
    pub last_contact: Instant,
    /// The detector's time scale. A healthy leader sends a message at least this often.
    pub interval: Duration,
}

/// A request to open a TCP connection to a peer, and to close it without sending data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HostProbe {
    /// The peer. Use the address of its last connection, because a name lookup may be slow.
    pub peer: NodeId,
    /// Time after which to report [`ProbeOutcome::Unanswered`].
    pub timeout: Duration,
    /// `None` if the probe only measures the round-trip time.
    series: Option<u64>,
}

/// The outcome of a [`HostProbe`]. A driver reports none if it cannot probe, for example for lack
/// of file descriptors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ProbeOutcome {
    /// The host accepted the connection after this time. Report it even after `Unanswered`, so that
    /// the timeout adapts.
    Accepted(Duration),
    /// The host or a firewall refused the connection.
    Refused,
    /// The timeout expired, or there is no route to the host.
    Unanswered,
}

/// An action that the detector requests from its driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DetectorAction {
    /// Probe a host, then call [`FailureDetector::on_probe`].
    Probe(HostProbe),
    /// Call [`Consensus::suspect_leader`](crate::Consensus::suspect_leader).
    Suspect(Suspicion),
}

/// The evidence against a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Suspicion {
    /// The leader's id.
    pub leader: NodeId,
    /// Time since the leader's last message.
    pub silence: Duration,
    /// Number of unanswered probes since the last sign of life.
    pub unanswered: u32,
    /// Number of refused probes since the last sign of life.
    pub refused: u32,
    /// Whether the link to the leader has closed.
    pub disconnected: bool,
}

impl fmt::Display for Suspicion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "suspects leader {}: no message for {} ms",
            self.leader,
            self.silence.as_millis()
        )?;
        if self.disconnected {
            f.write_str(", connection closed")?;
        }
        let failures = [(self.unanswered, "unanswered"), (self.refused, "refused")];
        failures
            .iter()
            .filter(|(count, _)| *count > 0)
            .try_for_each(|(count, cause)| write!(f, ", {count} probes {cause}"))
    }
}

/// Decides when a follower suspects its leader. Call [`poll`](Self::poll) after every protocol step
/// and probe outcome, and at the [`deadline`](Self::deadline).
#[derive(Clone, Debug, Default)]
pub struct FailureDetector {
    /// The current or most recent leader.
    monitor: Option<Monitor>,
    deadline: Option<Instant>,
}

/// The observations of one leader.
#[derive(Clone, Debug)]
struct Monitor {
    leader: MonitoredLeader,
    round_trips: RoundTrips,
    measure_at: Instant,
    series: Series,
    /// Number of failed probes that raise a suspicion, and when it last changed.
    probes_required: (u32, Instant),
    suspected_at: Option<Instant>,
    disconnected_at: Option<Instant>,
}

/// The probes since the last sign of life.
#[derive(Clone, Copy, Debug, Default)]
struct Series {
    id: u64,
    next_probe_at: Instant,
    sent: u32,
    unanswered: u32,
    refused: u32,
}

impl FailureDetector {
    /// Returns the action that is due, if any. `leader` is the result of
    /// [`Consensus::monitored_leader`](crate::Consensus::monitored_leader), and `is_connected` the
    /// state of the link to it.
    pub fn poll(
        &mut self,
        now: Instant,
        leader: Option<MonitoredLeader>,
        is_connected: bool,
    ) -> Option<DetectorAction> {
        self.deadline = None;
        let leader = leader.map(|leader| MonitoredLeader {
            interval: leader.interval.max(INTERVAL_MIN),
            ..leader
        })?;
        let monitor = match &mut self.monitor {
            Some(monitor) if monitor.leader.id == leader.id => monitor,
            other => other.insert(Monitor::new(
                now,
                leader,
                other.as_ref().map_or(0, |previous| previous.series.id),
            )),
        };
        if leader.last_contact > monitor.leader.last_contact {
            monitor.on_contact(leader);
        }
        monitor.disconnected_at = (!is_connected).then(|| monitor.disconnected_at.unwrap_or(now));
        if monitor.suspected_at.is_some() {
            return None;
        }
        let action = monitor.next_action(now);
        self.deadline = monitor.suspected_at.is_none().then(|| monitor.deadline());
        action
    }

    /// Records the outcome of a probe.
    pub fn on_probe(&mut self, now: Instant, probe: HostProbe, outcome: ProbeOutcome) {
        let Some(monitor) = self.monitor.as_mut().filter(|monitor| monitor.leader.id == probe.peer)
        else {
            return;
        };
        if let ProbeOutcome::Accepted(round_trip) = outcome {
            monitor.round_trips.record(round_trip);
        }
        if probe.series == Some(monitor.series.id) && monitor.suspected_at.is_none() {
            match outcome {
                ProbeOutcome::Accepted(_) => monitor.on_sign_of_life(now),
                ProbeOutcome::Refused => monitor.series.refused += 1,
                ProbeOutcome::Unanswered => monitor.series.unanswered += 1,
            }
        }
    }

    /// The time of the next [`poll`](Self::poll), unless something else happens first.
    pub fn deadline(&self) -> Instant {
        self.deadline.unwrap_or(Instant::NEVER)
    }
}

impl Monitor {
    fn new(now: Instant, leader: MonitoredLeader, previous_series: u64) -> Monitor {
        let mut monitor = Monitor {
            leader,
            round_trips: RoundTrips::default(),
            measure_at: now,
            series: Series { id: previous_series, ..Series::default() },
            probes_required: (PROBES_MIN, now),
            suspected_at: None,
            disconnected_at: None,
        };
        monitor.on_sign_of_life(leader.last_contact);
        monitor
    }

    fn on_contact(&mut self, leader: MonitoredLeader) {
        // The path may have changed. In particular, a member that receives but cannot send must not
        // accumulate false alarms.
        if leader.last_contact.since(self.leader.last_contact) > leader.interval * STALE_INTERVALS {
            self.round_trips = RoundTrips::default();
            self.measure_at = leader.last_contact;
        }
        self.leader = leader;
        if let Some(suspected_at) = self.suspected_at.take() {
            if leader.last_contact.since(suspected_at) <= leader.interval * FALSE_ALARM_INTERVALS {
                self.require_probes(leader.last_contact, 2 * self.probes_required.0);
            }
            // These probes say nothing about random loss.
            self.series.unanswered = 0;
        }
        self.on_sign_of_life(leader.last_contact);
    }

    fn on_sign_of_life(&mut self, at: Instant) {
        let interval = self.leader.interval;
        let (required, since) = self.probes_required;
        if at.since(since) >= interval * BACKOFF_HALF_LIFE_INTERVALS {
            self.probes_required = (PROBES_MIN.midpoint(required), at);
        }
        // Keep the full margin above the longest run of probes that a live leader failed to answer.
        self.require_probes(at, PROBES_MIN + self.series.unanswered);
        let next_probe_at = at + interval + interval / 5 + self.round_trips.jitter();
        self.series = Series { id: self.series.id + 1, next_probe_at, ..Series::default() };
    }

    fn require_probes(&mut self, now: Instant, count: u32) {
        if count >= self.probes_required.0 {
            self.probes_required = (count.min(PROBES_MAX), now);
        }
    }

    fn next_action(&mut self, now: Instant) -> Option<DetectorAction> {
        let MonitoredLeader { id: leader, last_contact, interval } = self.leader;
        let Series { unanswered, refused, .. } = self.series;
        let required = self.probes_required.0;
        if unanswered + refused >= required || self.reconnect_deadline() <= now {
            self.suspected_at = Some(now);
            let silence = now.since(last_contact);
            let disconnected = self.disconnected_at.is_some();
            return Some(DetectorAction::Suspect(Suspicion {
                leader,
                silence,
                unanswered,
                refused,
                disconnected,
            }));
        }
        let series = if self.next_probe_at() <= now {
            self.series.sent += 1;
            // Losses come in bursts, so additional probes are also spaced further apart.
            self.series.next_probe_at = now + interval * required / 50;
            Some(self.series.id)
        } else if self.measure_at <= now {
            None
        } else {
            return None;
        };
        self.measure_at =
            now + interval * self.round_trips.intervals_until_next(MEASUREMENT_INTERVALS);
        Some(DetectorAction::Probe(HostProbe {
            peer: leader,
            timeout: self.probe_timeout(),
            series,
        }))
    }

    fn deadline(&self) -> Instant {
        self.next_probe_at().min(self.measure_at).min(self.reconnect_deadline())
    }

    fn next_probe_at(&self) -> Instant {
        let is_due = self.round_trips.is_measured() && self.series.sent < self.probes_required.0;
        if is_due { self.series.next_probe_at } else { Instant::NEVER }
    }

    fn probe_timeout(&self) -> Duration {
        (self.round_trips.typical() * 3 / 2 + self.round_trips.jitter() * 2)
            .max(self.leader.interval / 4)
    }

    /// Allows for a redial delay and for the TCP, TLS and protocol handshakes.
    fn reconnect_deadline(&self) -> Instant {
        if !self.round_trips.is_measured() {
            return Instant::NEVER;
        }
        let Some(since) = self.disconnected_at else { return Instant::NEVER };
        let allowance = self.leader.interval * 2 + self.probe_timeout() * 3;
        since.max(self.leader.last_contact) + allowance * self.probes_required.0 / PROBES_MIN
    }
}

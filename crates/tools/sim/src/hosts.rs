//! The members' hosts: their kernels and proxies, how they answer the failure detector's probes, and how they fail.

use crate::fault::Fault;
use crate::options::{SimOptions, SwitchableMechanism};
use crate::system_under_test::SystemUnderTest;
use crate::tcp::RtoLimits;
use crate::topology;
use crate::world::{SimEvent, World, member_index};
use consensus::{HostProbe, Input, ProbeOutcome, Rng};
use std::time::Duration;

/// The faults that are selected together with the [`HostPlan`].
pub(crate) const HOST_FAULTS: [Fault; 4] = [Fault::PacketLoss, Fault::SilentHost, Fault::FalseProbe, Fault::FalseSuspicion];

/// The hosts of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostPlan {
    /// Bitmap of the members that run the failure detector.
    detectors: u64,
    /// Whether a proxy accepts connections for each member, even if the process has exited.
    pub(crate) has_proxies: bool,
    /// Whether a partition stalls connections as in TCP: in both directions, and without losing data. Otherwise a one-way
    /// partition lets messages pass in the other direction, and Raft loses the blocked ones.
    pub(crate) stalls_connections: bool,
    pub(crate) rto: RtoLimits,
}

impl HostPlan {
    pub(crate) fn new(options: &SimOptions, rng: &mut Rng) -> HostPlan {
        let detectors = match rng.below(6) {
            0 => 0,
            1 => rng.draw(),
            _ => u64::MAX,
        };
        HostPlan {
            detectors: if options.is_enabled(SwitchableMechanism::FailureDetector) { detectors } else { 0 },
            has_proxies: rng.one_in(1, 5),
            stalls_connections: rng.one_in(1, 2) || options.measures_recovery(),
            rto: if rng.one_in(1, 2) { RtoLimits::TUNED } else { RtoLimits::UNTUNED },
        }
    }

    pub(crate) fn has_detector(&self, member: usize) -> bool {
        self.detectors.rotate_right(member as u32) & 1 == 1
    }

    pub(crate) fn remove_detector(&mut self, member: usize) {
        self.detectors &= !1u64.rotate_left(member as u32);
    }

    pub(crate) fn describe(&self, members: usize) -> String {
        let detectors: Vec<usize> = (1..=members).filter(|number| self.has_detector(number - 1)).collect();
        let HostPlan { has_proxies, stalls_connections, rto, .. } = self;
        format!(
            "failure detector on {detectors:?}, proxies {has_proxies}, stalling connections {stalls_connections}, minimum RTO {:?}",
            rto.min
        )
    }
}

impl<P: SystemUnderTest> World<P> {
    /// Executes a probe as the servers do: an accepted connection is reported even after the timeout.
    pub(crate) fn probe_host(&mut self, member: usize, probe: HostProbe) {
        let lies = self.faults.is_active() && self.plan.is_enabled(Fault::FalseProbe) && self.rng.one_in(9, 10);
        let answer = if lies { self.false_answer(probe) } else { self.answer(member, member_index(probe.peer)) };
        #[cfg(feature = "mutants")]
        if answer.is_none() && self.plan.mutant == Some(crate::options::Mutant::ProbesNeverTimeOut) {
            return;
        }
        let incarnation = self.members[member].incarnation;
        let event = |outcome| SimEvent::HostProbed { member, incarnation, probe, outcome };
        let times_out = answer.is_none_or(|(delay, _)| delay > probe.timeout);
        if times_out {
            self.schedule_after(probe.timeout, event(ProbeOutcome::Unanswered));
        }
        if let Some((delay, outcome)) = answer.filter(|&(_, outcome)| !times_out || outcome != ProbeOutcome::Refused) {
            self.schedule_after(delay, event(outcome));
        }
    }

    /// The answer to a SYN, and its delay. The kernel answers, so a paused process accepts.
    fn answer(&mut self, member: usize, peer: usize) -> Option<(Duration, ProbeOutcome)> {
        self.network.completes_handshake(member, peer).then(|| {
            let round_trip = self.network.delay(member, peer) + self.network.delay(peer, member);
            let round_trip = round_trip + self.network.extra_delay(member, peer);
            (round_trip, if self.refuses_connections(peer) { ProbeOutcome::Refused } else { ProbeOutcome::Accepted(round_trip) })
        })
    }

    /// An answer that is unrelated to the host's state. Most are failures, so that a whole series can fail.
    fn false_answer(&mut self, probe: HostProbe) -> Option<(Duration, ProbeOutcome)> {
        self.trace.faults.count(Fault::FalseProbe);
        let delay = self.rng.between(Duration::ZERO, probe.timeout / 2);
        match self.rng.below(8) {
            0 => Some((delay, ProbeOutcome::Accepted(delay))),
            1..=4 => Some((delay, ProbeOutcome::Refused)),
            _ => None,
        }
    }

    pub(crate) fn refuses_connections(&self, member: usize) -> bool {
        self.members[member].process.is_none() && !self.plan.hosts.has_proxies
    }

    pub(crate) fn on_host_probed(&mut self, member: usize, incarnation: u64, probe: HostProbe, outcome: ProbeOutcome) {
        if self.is_running(member, incarnation) {
            self.trace.record(self.time.now(), (member as u64) << 8 | 40, || {
                format!("m{} probed m{}: {outcome:?}", member + 1, probe.peer)
            });
            self.run_protocol(member, |protocol, now, effects| protocol.on_host_probed(now, probe, outcome, effects));
            self.exchange(member, false);
        }
    }

    /// Cuts a host's power. It closes no connection and answers no packet until it has rebooted.
    pub(crate) fn silence_host(&mut self, member: usize) {
        self.fault(Fault::SilentHost, || format!("m{}", member + 1));
        let paths = topology::matching(self.members.len(), |from, to| from == member || to == member);
        let downtime_max = Duration::from_secs([1, 10][self.rng.below(2) as usize]);
        self.block_for(paths, Duration::from_millis(50), downtime_max);
        self.crash(member, true);
    }

    /// Makes a member suspect its leader without any evidence.
    pub(crate) fn suspect_falsely(&mut self, member: usize) {
        if self.plan.hosts.has_detector(member) && self.members[member].process.is_some() && !self.members[member].paused {
            self.fault(Fault::FalseSuspicion, || format!("m{}", member + 1));
            self.process(member).protocol.consensus_mut().suspect_after_next_step();
            self.step(member, Input::Timeout);
        }
    }
}

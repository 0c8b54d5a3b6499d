//! The members' hosts: their kernels and proxies, how they answer the failure detector's probes,
//! and how they fail.

use crate::fault::Fault;
use crate::members::Members;
use crate::network::Network;
use crate::options::{SimOptions, SwitchableMechanism};
use crate::plan::Plan;
use crate::protocol_io::{PeerEvent, run_protocol};
use crate::system_under_test::SystemUnderTest;
use crate::tcp::RtoLimits;
use crate::trace::Trace;
use crate::world::{SimEvent, World, member_index};
use crate::{compound_faults, topology};
use consensus::{HostProbe, Input, ProbeOutcome, Rng};
use std::time::Duration;

/// The faults that are selected together with the [`HostPlan`].
pub(crate) const HOST_FAULTS: [Fault; 4] =
    [Fault::PacketLoss, Fault::SilentHost, Fault::FalseProbe, Fault::FalseSuspicion];

/// The hosts of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostPlan {
    /// Bitmap of the members that run the failure detector.
    detectors: u64,
    /// Whether a proxy accepts connections for each member, even if the process has exited.
    pub(crate) has_proxies: bool,
    /// Whether a partition stalls connections as in TCP: in both directions, and without losing
    /// data. Otherwise a one-way partition lets messages pass in the other direction, and Raft
    /// loses the blocked ones.
    pub(crate) stalls_connections: bool,
    pub(crate) rto: RtoLimits,
}

impl HostPlan {
    pub(crate) fn new(options: &SimOptions, rng: &mut Rng) -> HostPlan {
        let detectors = match rng.below(6) {
            0 => 0,
            1 => rng.next_u64(),
            _ => u64::MAX,
        };
        HostPlan {
            detectors: if options.is_enabled(SwitchableMechanism::FailureDetector) {
                detectors
            } else {
                0
            },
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
        let detectors: Vec<usize> =
            (1..=members).filter(|number| self.has_detector(number - 1)).collect();
        let HostPlan { has_proxies, stalls_connections, rto, .. } = self;
        format!(
            "failure detector on {detectors:?}, proxies {has_proxies}, stalling connections \
             {stalls_connections}, minimum RTO {:?}",
            rto.min
        )
    }
}

/// Executes a probe as the servers do: an accepted connection is reported even after the timeout.
pub(crate) fn probe_host<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    probe: HostProbe,
) {
    let lies = world.faults.is_active()
        && world.plan.is_enabled(Fault::FalseProbe)
        && world.rng.one_in(9, 10);
    let answer = if lies {
        false_answer(&mut world.trace, &mut world.rng, probe)
    } else {
        world.network.answer(&world.members, &world.plan, member, member_index(probe.peer))
    };
    let incarnation = world.members[member].incarnation;
    let event = |outcome| SimEvent::HostProbed { member, incarnation, probe, outcome };
    let times_out = answer.is_none_or(|(delay, _)| delay > probe.timeout);
    if times_out {
        world.schedule_after(probe.timeout, event(ProbeOutcome::Unanswered));
    }
    if let Some((delay, outcome)) =
        answer.filter(|&(_, outcome)| !times_out || outcome != ProbeOutcome::Refused)
    {
        world.schedule_after(delay, event(outcome));
    }
}

/// An answer that is unrelated to the host's state. Most are failures, so that a whole series can
/// fail.
fn false_answer(
    trace: &mut Trace,
    rng: &mut Rng,
    probe: HostProbe,
) -> Option<(Duration, ProbeOutcome)> {
    trace.faults.count(Fault::FalseProbe);
    let delay = rng.between(Duration::ZERO, probe.timeout / 2);
    match rng.below(8) {
        0 => Some((delay, ProbeOutcome::Accepted(delay))),
        1..=4 => Some((delay, ProbeOutcome::Refused)),
        _ => None,
    }
}

pub(crate) fn on_host_probed<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    incarnation: u64,
    probe: HostProbe,
    outcome: ProbeOutcome,
) {
    if world.is_running(member, incarnation) {
        world.trace.record(world.time.now(), (member as u64) << 8 | 40, || {
            format!("m{} probed m{}: {outcome:?}", member + 1, probe.peer)
        });
        run_protocol(world, member, |batch| {
            batch.peers.push(PeerEvent::HostProbed(probe, outcome))
        });
        world.exchange(member, false);
    }
}

/// Cuts a host's power. It closes no connection and answers no packet until it has rebooted.
pub(crate) fn silence_host<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    world.fault(Fault::SilentHost, || format!("m{}", member + 1));
    let paths = topology::matching(world.members.len(), |from, to| from == member || to == member);
    let downtime_max = Duration::from_secs([1, 10][world.rng.below(2) as usize]);
    compound_faults::block_for(world, paths, Duration::from_millis(50), downtime_max);
    world.crash(member, true);
}

/// Makes a member suspect its leader without any evidence.
pub(crate) fn suspect_falsely<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    if world.plan.hosts.has_detector(member)
        && world.members[member].process.is_some()
        && !world.members[member].paused
    {
        world.fault(Fault::FalseSuspicion, || format!("m{}", member + 1));
        world.process(member).protocol.consensus_mut().suspect_after_next_step();
        world.step(member, Input::Timeout);
    }
}

impl Network {
    /// The answer to a SYN, and its delay. The kernel answers, so a paused process accepts.
    fn answer<P: SystemUnderTest>(
        &mut self,
        members: &Members<P>,
        plan: &Plan<P>,
        member: usize,
        peer: usize,
    ) -> Option<(Duration, ProbeOutcome)> {
        self.completes_handshake(member, peer).then(|| {
            let round_trip = self.delay(member, peer) + self.delay(peer, member);
            let round_trip = round_trip + self.extra_delay(member, peer);
            (
                round_trip,
                if members.refuses_connections(plan, peer) {
                    ProbeOutcome::Refused
                } else {
                    ProbeOutcome::Accepted(round_trip)
                },
            )
        })
    }
}

impl<P: SystemUnderTest> Members<P> {
    pub(crate) fn refuses_connections(&self, plan: &Plan<P>, member: usize) -> bool {
        self[member].process.is_none() && !plan.hosts.has_proxies
    }
}

//! Drives each member's [`FailureDetector`] in a cluster with `detector=probes`.
//!
//! A reachable host answers a probe at once: it accepts for a running or paused process, and
//! refuses for a killed one. After `crash`, or on a cut link, the probe times out.

use crate::protocol::{CommandResult, Protocol};
use crate::transcript::MessageOutcome;
use crate::world::World;
use consensus::{
    Consensus, DetectorAction, FailureDetector, HostProbe, Instant, NodeId, ProbeOutcome,
};
use core::time::Duration;
use journal::Event;
use std::collections::VecDeque;
use std::error::Error;

/// The name under which a probe appears among the messages.
const PROBE: &str = "Probe";

/// A member's failure detector and its pending probes.
#[derive(Clone, Default)]
pub(crate) struct Prober {
    detector: FailureDetector,
    /// Lost probes with the times at which they expire, oldest first.
    unanswered: VecDeque<(Instant, HostProbe)>,
    /// Set by a protocol step or a probe outcome.
    pub(crate) needs_poll: bool,
}

impl Prober {
    fn deadline(&self, now: Instant) -> Instant {
        let expiry = self.unanswered.front().map_or(Instant::NEVER, |(expiry, _)| *expiry);
        if self.needs_poll { now } else { self.detector.deadline().min(expiry) }
    }
}

impl<P: Protocol> World<P> {
    /// The time of the next [`poll_detector`](Self::poll_detector) for member `id`.
    pub(crate) fn detector_deadline(&self, id: NodeId) -> Instant {
        let member = &self.members[&id];
        if self.sends_probes && member.has_detector && member.host().is_none() {
            member.prober.deadline(self.now)
        } else {
            Instant::NEVER
        }
    }

    /// Executes the detector's next action, in a frame of its own.
    pub(crate) fn poll_detector(&mut self, id: NodeId) -> CommandResult {
        let now = self.now;
        let member = self.member_mut(id)?;
        let leader = member.core().monitored_leader();
        let prober = &mut member.prober;
        let expired = prober.unanswered.iter().take_while(|(expiry, _)| *expiry <= now).count();
        for (_, probe) in prober.unanswered.drain(..expired) {
            prober.detector.on_probe(now, probe, ProbeOutcome::Unanswered);
        }
        prober.needs_poll = false;
        // Scripts have no proxies, so a closed link adds nothing to the probes.
        match prober.detector.poll(now, leader, true) {
            Some(DetectorAction::Probe(probe)) => {
                let is_routine =
                    leader.is_some_and(|leader| now.since(leader.last_contact) <= leader.interval);
                self.probe(id, probe, is_routine)
            }
            Some(DetectorAction::Suspect(suspicion)) => {
                self.begin_frame()?;
                let event = Event::leader_suspected(suspicion.leader.to_string(), suspicion);
                self.transcript.decision(now, id, event, suspicion.to_string());
                self.suspect_leader(id)?;
                self.end_frame(None, false);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// The outcome of a probe that member `id` sends to the host of `peer` now.
    pub(crate) fn probe_outcome(
        &self,
        id: NodeId,
        peer: NodeId,
    ) -> Result<ProbeOutcome, Box<dyn Error>> {
        let host = self.member(peer)?;
        Ok(
            if host.is_powered_off
                || !self.network.can_reach(id, peer)
                || !self.network.can_reach(peer, id)
            {
                ProbeOutcome::Unanswered
            } else if host.process.is_some() {
                ProbeOutcome::Accepted(Duration::ZERO)
            } else {
                ProbeOutcome::Refused
            },
        )
    }

    /// A routine probe only measures the round-trip time, and is counted instead of printed.
    fn probe(&mut self, id: NodeId, probe: HostProbe, is_routine: bool) -> CommandResult {
        let now = self.now;
        let peer = probe.peer;
        let outcome = self.probe_outcome(id, peer)?;
        if outcome == ProbeOutcome::Unanswered {
            self.member_mut(id)?.prober.unanswered.push_back((now + probe.timeout, probe));
            self.begin_frame()?;
            self.emit_lost(id, peer, PROBE);
            self.end_frame(None, false);
            return Ok(());
        }
        let verb = if outcome == ProbeOutcome::Refused { "refused" } else { "accepted" };
        let prober = &mut self.member_mut(id)?.prober;
        prober.detector.on_probe(now, probe, outcome);
        prober.needs_poll = true;
        if is_routine {
            self.transcript.count(id, peer, PROBE, MessageOutcome::Arrived);
        } else {
            let description = format!("{PROBE} {verb} by the kernel");
            self.begin_frame()?;
            self.emit(format!("{id} → {peer} {description}"));
            self.end_frame(Some((id, peer, PROBE, description)), false);
        }
        Ok(())
    }
}

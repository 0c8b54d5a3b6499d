//! The simulated environment of a script: members, network and a single clock.

use crate::client::PendingRequests;
use crate::invariant::{self, InvariantChecker};
use crate::link::Links;
use crate::member::Member;
use crate::network::{InFlight, Network};
use crate::protocol::{CommandResult, Protocol};
use crate::recorder::Recorder;
use crate::reports::Reports;
use crate::transcript::{MessageOutcome, Transcript};
use consensus::{Configuration, Instant, NodeId, SmallMap};
use core::fmt;
use core::time::Duration;
use std::error::Error;

/// Maximum number of steps of one command at the same time.
const SPIN_COUNT_MAX: u32 = 20_000;

/// The whole state of a running script. Use [`World::fork`] for a copy.
#[derive(Clone)]
pub struct World<P: Protocol> {
    pub(crate) settings: P::Settings,
    /// Whether new members enable the failure detector.
    pub(crate) has_detector: bool,
    /// Whether failure detectors run. Otherwise only the `suspect` command raises a suspicion.
    pub(crate) sends_probes: bool,
    /// Selects random election timers.
    pub(crate) seed: Option<u64>,
    pub(crate) names: P::Names,
    pub(crate) configuration: Configuration,
    pub(crate) members: SmallMap<NodeId, Member<P>>,
    pub(crate) network: Network<P>,
    pub(crate) links: Links,
    pub(crate) clients: PendingRequests,
    pub(crate) now: Instant,
    /// Checks a cluster without replicas.
    pub(crate) checker: InvariantChecker,
    /// Checks a cluster with replicas.
    pub(crate) reports: Reports<P::Rules>,
    /// Whether [`World::drain_queues`] is running.
    pub(crate) is_draining: bool,
    pub(crate) transcript: Transcript,
    /// Whether messages are delivered immediately, in which case sends are not printed.
    pub(crate) auto_deliver: bool,
    /// Whether routine messages are only counted, not printed.
    pub(crate) summarize_routine: bool,
    /// Number of non-routine messages sent.
    pub(crate) non_routine_sent: u64,
    /// Number of steps of this command since the clock last advanced.
    pub(crate) spin_count: u32,
    /// Records the steps of the run, if recording is on.
    pub(crate) recorder: Option<Recorder>,
    /// Whether each member keeps its outputs, for a test to inspect.
    pub(crate) keeps_outputs: bool,
}

/// A command refers to a member that does not exist or is not running.
#[derive(Debug)]
pub(crate) enum UnavailableMember {
    Unknown(NodeId),
    NotRunning(NodeId),
    NoReplica(NodeId),
}

impl fmt::Display for UnavailableMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnavailableMember::Unknown(id) => write!(f, "unknown member {id}"),
            UnavailableMember::NotRunning(id) => write!(f, "member {id} is not running"),
            UnavailableMember::NoReplica(id) => {
                write!(f, "member {id} has no replica: create the cluster with replica=on")
            }
        }
    }
}

impl Error for UnavailableMember {}

/// The members keep taking steps, but the clock does not advance.
#[derive(Debug)]
pub struct BusyLoop(pub(crate) NodeId);

impl fmt::Display for BusyLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} is in a busy loop: the clock does not advance", self.0)
    }
}

impl Error for BusyLoop {}

impl<P: Protocol> World<P> {
    /// Creates an empty world, to be populated by the `cluster` command.
    pub(crate) fn new() -> World<P> {
        World {
            settings: P::Settings::default(),
            has_detector: false,
            sends_probes: false,
            seed: None,
            names: P::Names::default(),
            configuration: Configuration::default(),
            members: SmallMap::new(),
            network: Network::new(),
            links: Links::default(),
            clients: PendingRequests::default(),
            now: Instant::ZERO,
            checker: InvariantChecker::default(),
            reports: Reports::new(None),
            is_draining: false,
            transcript: Transcript::default(),
            auto_deliver: false,
            summarize_routine: false,
            non_routine_sent: 0,
            spin_count: 0,
            recorder: None,
            keeps_outputs: false,
        }
    }

    /// Adds a line to the command's output.
    pub(crate) fn emit(&mut self, line: String) {
        self.transcript.emit(self.now, line);
    }

    /// Like [`emit`](Self::emit), but formats the line only if it is needed.
    pub(crate) fn emit_with(&mut self, line: impl FnOnce() -> String) {
        if !self.transcript.is_muted {
            self.emit(line());
        }
    }

    /// Returns an independent copy.
    pub(crate) fn fork(&self) -> World<P> {
        let mut fork = self.clone();
        let Some(checker) = fork.reports.checker() else { return fork };
        for host in fork.members.values_mut().filter_map(Member::host_mut) {
            host.runner.consensus_mut().attach(checker.clone());
        }
        fork
    }

    /// Whether the members run replicas.
    pub(crate) fn is_replicated(&self) -> bool {
        self.reports.checker().is_some()
    }

    pub(crate) fn member(&self, id: NodeId) -> Result<&Member<P>, Box<dyn Error>> {
        self.members.get(&id).ok_or_else(|| UnavailableMember::Unknown(id).into())
    }

    pub(crate) fn member_mut(&mut self, id: NodeId) -> Result<&mut Member<P>, Box<dyn Error>> {
        self.members.get_mut(&id).ok_or_else(|| UnavailableMember::Unknown(id).into())
    }

    /// Returns member `id`, or an error if it is down or paused.
    pub(crate) fn running(&self, id: NodeId) -> Result<&Member<P>, Box<dyn Error>> {
        let member = self.member(id)?;
        if member.is_running() { Ok(member) } else { Err(UnavailableMember::NotRunning(id).into()) }
    }

    /// All member ids, in ascending order.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Delivers one message and prints it with its effects.
    pub(crate) fn deliver(&mut self, envelope: InFlight<P>) -> CommandResult {
        let from = envelope.from;
        let to = envelope.to;
        self.count_step(to)?;
        if self.transcript.is_muted && self.member(to)?.is_running() {
            return self.receive(envelope);
        }
        let name = P::name(&envelope.message);
        let description = P::describe(&mut self.names, &envelope.message);
        let routine = self.auto_deliver && P::is_routine(&self.settings, &envelope.message);
        if !self.member(to)?.is_running() {
            return self.drop_message(envelope);
        }
        self.begin_frame()?;
        let before = self.transcript.len();
        let non_routine_sent = self.non_routine_sent;
        self.receive(envelope)?;
        let quiet =
            routine && self.transcript.len() == before && self.non_routine_sent == non_routine_sent;
        if quiet {
            self.transcript.count(from, to, name, MessageOutcome::Arrived);
        } else {
            // Print the message above its effects.
            let now = self.now;
            if self.transcript.len() == before {
                self.transcript.emit(now, format!("{from} → {to} {description}"));
            } else {
                self.transcript.insert_cause(before, format!("{from} → {to} {description}"));
            }
        }
        self.end_frame(Some((from, to, name, description)), quiet);
        Ok(())
    }

    /// Prints a dropped message. For a snapshot, also reports the failure to the sender.
    pub(crate) fn drop_message(&mut self, envelope: InFlight<P>) -> CommandResult {
        let from = envelope.from;
        let to = envelope.to;
        let quiet = (self.auto_deliver || self.summarize_routine)
            && P::is_routine(&self.settings, &envelope.message);
        self.record_drop(&envelope, quiet);
        if quiet || self.transcript.is_muted {
            self.transcript.count(from, to, P::name(&envelope.message), MessageOutcome::Lost);
        } else {
            let description = P::describe(&mut self.names, &envelope.message);
            self.emit(format!("{from} ✗ {to} {description}"));
        }
        if envelope.snapshot.is_some() { self.snapshot_sent(from, to, false) } else { Ok(()) }
    }

    /// Delivers messages until none are in flight.
    pub(crate) fn stabilize(&mut self) -> CommandResult {
        let previous = core::mem::replace(&mut self.auto_deliver, true);
        let mut outcome = Ok(());
        while let Some(envelope) = self.take_deliverable() {
            outcome = self.deliver(envelope);
            if outcome.is_err() {
                break;
            }
        }
        self.auto_deliver = previous;
        outcome
    }

    /// Removes the oldest message, except that those to a paused member stay queued.
    fn take_deliverable(&mut self) -> Option<InFlight<P>> {
        let members = &self.members;
        self.network.take(|envelope| members.get(&envelope.to).is_none_or(|member| !member.paused))
    }

    /// Delivers the oldest message, or else fires the next timer. If none is due by `until`,
    /// advances the clock to that time and returns false.
    pub(crate) fn next_step(&mut self, until: Instant) -> Result<bool, Box<dyn Error>> {
        if let Some(envelope) = self.take_deliverable() {
            self.deliver(envelope)?;
        } else if let Some(id) = self.wake(until)? {
            self.timeout(id, false)?;
        } else {
            self.now = self.now.max(until);
            return Ok(false);
        }
        Ok(true)
    }

    /// Advances the clock by `duration`, firing timers in order. With `auto_deliver`, messages are
    /// delivered immediately.
    pub(crate) fn advance(&mut self, duration: Duration, auto_deliver: bool) -> CommandResult {
        let until = self.now + duration;
        if auto_deliver {
            self.stabilize()?;
        }
        while let Some(id) = self.wake(until)? {
            self.timeout(id, auto_deliver)?;
        }
        self.now = until;
        Ok(())
    }

    /// Steps member `id`, or its failure detector, after its deadline has expired.
    pub(crate) fn timeout(&mut self, id: NodeId, auto_deliver: bool) -> CommandResult {
        let is_detector_due = self.detector_deadline(id) < self.member(id)?.deadline();
        let previous = core::mem::replace(&mut self.auto_deliver, auto_deliver);
        let outcome = if is_detector_due { self.poll_detector(id) } else { self.fire_timer(id) };
        self.auto_deliver = previous;
        outcome?;
        if auto_deliver { self.stabilize() } else { Ok(()) }
    }

    fn fire_timer(&mut self, id: NodeId) -> CommandResult {
        self.begin_frame()?;
        let before = self.transcript.len();
        self.step(id, consensus::Input::Timeout)?;
        self.end_frame(None, self.transcript.len() == before);
        Ok(())
    }

    /// Advances the clock to the earliest deadline, unless it is after `until`, and returns the
    /// member that is due.
    pub(crate) fn wake(&mut self, until: Instant) -> Result<Option<NodeId>, Box<dyn Error>> {
        let running = self.members.values().filter(|member| member.is_running());
        let deadlines = running
            .map(|member| (member.deadline().min(self.detector_deadline(member.id)), member.id));
        let Some((deadline, id)) = deadlines.min() else { return Ok(None) };
        if deadline > until {
            return Ok(None);
        }
        if deadline > self.now {
            self.now = deadline;
            self.spin_count = 0;
        }
        self.count_step(id)?;
        Ok(Some(id))
    }

    /// Counts a step of member `id` at the current time.
    pub(crate) fn count_step(&mut self, id: NodeId) -> Result<(), BusyLoop> {
        self.spin_count += 1;
        if self.spin_count > SPIN_COUNT_MAX { Err(BusyLoop(id)) } else { Ok(()) }
    }

    /// Fails if the simulator's checker has found a violation.
    pub(crate) fn check_reported(&self) -> CommandResult {
        Ok(self.reports.check()?)
    }

    /// Prepares for a command.
    pub(crate) fn begin_command(&mut self) {
        self.spin_count = 0;
        self.members.values().filter_map(Member::host).for_each(|host| host.calls.restore_flags());
    }

    /// Completes a command, and checks the cross-member invariants.
    pub(crate) fn end_command(&mut self) -> CommandResult {
        if self.is_replicated() {
            return self.reconnect();
        }
        if self.checker.allows_fork {
            return Ok(());
        }
        let logs: SmallMap<_, _> =
            self.members.iter().map(|(&id, member)| (id, &member.disk.written)).collect();
        Ok(invariant::logs_match(&logs)?)
    }
}

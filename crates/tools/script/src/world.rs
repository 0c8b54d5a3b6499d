//! The simulated environment of a script: members, network and a single clock.

use crate::client::UnansweredRequests;
use crate::invariant::{self, InvariantChecker};
use crate::link::Links;
use crate::member::Member;
use crate::network::{InFlight, Network};
use crate::protocol::{CommandResult, Protocol};
use crate::recorder::Recorder;
use crate::transcript::{MessageOutcome, Transcript};
use consensus::{Configuration, Consensus, Instant, NodeId, SmallMap};
use core::fmt;
use core::time::Duration;
use std::error::Error;

/// The whole state of a running script.
pub struct World<P: Protocol> {
    pub(crate) settings: P::Settings,
    pub(crate) names: P::Names,
    pub(crate) configuration: Configuration,
    pub(crate) members: SmallMap<NodeId, Member<P>>,
    pub(crate) network: Network<P>,
    pub(crate) links: Links,
    pub(crate) clients: UnansweredRequests,
    pub(crate) now: Instant,
    pub(crate) ghost: InvariantChecker,
    pub(crate) transcript: Transcript,
    /// Whether messages are delivered immediately, in which case sends are not printed.
    pub(crate) flowing: bool,
    /// Whether routine messages are only counted, not printed.
    pub(crate) humming: bool,
    /// Number of non-routine messages sent.
    pub(crate) notable: u64,
    /// Number of consecutive wakeups that did not advance the clock.
    pub(crate) idle: u32,
    /// Records the steps of the run, if recording is on.
    pub(crate) recorder: Option<Recorder>,
}

/// A command refers to a member that does not exist or is not running.
#[derive(Debug)]
pub(crate) enum UnavailableMember {
    Member(NodeId),
    Running(NodeId),
}

impl fmt::Display for UnavailableMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnavailableMember::Member(id) => write!(f, "unknown member {id}"),
            UnavailableMember::Running(id) => write!(f, "member {id} is not running"),
        }
    }
}

impl Error for UnavailableMember {}

/// A protocol core keeps returning a deadline that has already passed.
#[derive(Debug)]
pub(crate) struct BusyLoop(pub(crate) NodeId);

impl fmt::Display for BusyLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} is in a busy loop: its deadline does not advance", self.0)
    }
}

impl Error for BusyLoop {}

impl<P: Protocol> World<P> {
    /// Creates an empty world, to be populated by the `cluster` command.
    pub(crate) fn new() -> World<P> {
        World {
            settings: P::Settings::default(),
            names: P::Names::default(),
            configuration: Configuration::default(),
            members: SmallMap::new(),
            network: Network::new(),
            links: Links::default(),
            clients: UnansweredRequests::default(),
            now: Instant::ZERO,
            ghost: InvariantChecker::default(),
            transcript: Transcript::default(),
            flowing: false,
            humming: false,
            notable: 0,
            idle: 0,
            recorder: None,
        }
    }

    /// Adds a line to the command's output.
    pub(crate) fn say(&mut self, line: String) {
        self.transcript.say(self.now, line);
    }

    pub(crate) fn member(&self, id: NodeId) -> Result<&Member<P>, Box<dyn Error>> {
        self.members.get(&id).ok_or_else(|| UnavailableMember::Member(id).into())
    }

    pub(crate) fn member_mut(&mut self, id: NodeId) -> Result<&mut Member<P>, Box<dyn Error>> {
        self.members.get_mut(&id).ok_or_else(|| UnavailableMember::Member(id).into())
    }

    /// Returns member `id`, or an error if it is down or paused.
    pub(crate) fn running(&self, id: NodeId) -> Result<&Member<P>, Box<dyn Error>> {
        let member = self.member(id)?;
        if member.runs() { Ok(member) } else { Err(UnavailableMember::Running(id).into()) }
    }

    /// All member ids, in ascending order.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Delivers one message and prints it with its effects.
    pub(crate) fn deliver(&mut self, flight: InFlight<P>) -> CommandResult {
        let (from, to) = (flight.from, flight.to);
        let (name, told) = (P::name(&flight.message), P::tell(&mut self.names, &flight.message));
        let routine = self.flowing && P::is_routine(&self.settings, &flight.message);
        if !self.member(to)?.runs() {
            return self.lose(flight);
        }
        self.scene_begins()?;
        let (before, notable) = (self.transcript.len(), self.notable);
        self.receive(flight)?;
        let quiet = routine && self.transcript.len() == before && self.notable == notable;
        if quiet {
            self.transcript.count(from, to, name, MessageOutcome::Arrived);
        } else {
            // Print the message above its effects.
            let now = self.now;
            if self.transcript.len() == before {
                self.transcript.say(now, format!("{from} → {to} {told}"));
            } else {
                self.transcript.say_before(before, format!("{from} → {to} {told}"));
            }
        }
        self.scene_ends(Some((from, to, name, told)), quiet);
        Ok(())
    }

    /// Prints a dropped message. For a snapshot, also reports the failure to the sender.
    pub(crate) fn lose(&mut self, flight: InFlight<P>) -> CommandResult {
        let (from, to) = (flight.from, flight.to);
        let quiet = (self.flowing || self.humming) && P::is_routine(&self.settings, &flight.message);
        self.scene_loses(&flight, quiet);
        if quiet {
            self.transcript.count(from, to, P::name(&flight.message), MessageOutcome::Lost);
        } else {
            let told = P::tell(&mut self.names, &flight.message);
            self.say(format!("{from} ✗ {to} {told}"));
        }
        if flight.snapshot.is_some() { self.snapshot_sent(from, to, false) } else { Ok(()) }
    }

    /// Delivers messages until none are in flight.
    pub(crate) fn settle(&mut self) -> CommandResult {
        let was = core::mem::replace(&mut self.flowing, true);
        let mut outcome = Ok(());
        loop {
            // Messages to a paused member stay queued.
            let members = &self.members;
            let awake = |id: &NodeId| members.get(id).is_none_or(|member| !member.paused);
            let Some(flight) = self.network.take(|flight| awake(&flight.to)) else { break };
            outcome = self.deliver(flight);
            if outcome.is_err() {
                break;
            }
        }
        self.flowing = was;
        outcome
    }

    /// Advances the clock by `duration`, firing timers in order. With `auto_deliver`, messages are delivered immediately.
    pub(crate) fn pass(&mut self, span: Duration, flow: bool) -> CommandResult {
        let until = self.now + span;
        if flow {
            self.settle()?;
        }
        while let Some(id) = self.wake(until)? {
            self.timeout(id, flow)?;
        }
        self.now = until;
        Ok(())
    }

    /// Steps member `id` after its deadline has expired.
    pub(crate) fn timeout(&mut self, id: NodeId, flow: bool) -> CommandResult {
        self.scene_begins()?;
        let before = self.transcript.len();
        let was = core::mem::replace(&mut self.flowing, flow);
        let outcome = self.step(id, consensus::Input::Timeout);
        self.flowing = was;
        outcome?;
        self.scene_ends(None, self.transcript.len() == before);
        if flow { self.settle() } else { Ok(()) }
    }

    /// Advances the clock to the earliest deadline, unless it is after `until`, and returns the member that is due.
    pub(crate) fn wake(&mut self, until: Instant) -> Result<Option<NodeId>, Box<dyn Error>> {
        let running = self.members.values().filter(|member| member.runs());
        let Some((deadline, id)) = running.map(|member| (member.core().deadline(), member.id)).min() else { return Ok(None) };
        if deadline > until {
            return Ok(None);
        }
        if deadline > self.now {
            self.now = deadline;
            self.idle = 0;
        } else {
            // An overdue deadline is expected once after a pause, but not repeatedly.
            self.idle += 1;
            if self.idle > 1_000 {
                return Err(BusyLoop(id).into());
            }
        }
        Ok(Some(id))
    }

    /// Checks the cross-member invariants after a command.
    pub(crate) fn check(&self) -> CommandResult {
        let logs: SmallMap<_, _> = self.members.iter().map(|(&id, member)| (id, &member.disk.written)).collect();
        Ok(invariant::logs_match(&logs)?)
    }
}

//! The order of one iteration of the replica's loop, and of a shutdown. The server and the
//! simulator both run it.
//!
//! All ready inputs are handled before any effect is executed, so concurrent requests are proposed
//! as one batch. [`iteration`] describes what the connections do at each step.
//!
//! [`iteration`]: crate::iteration

use crate::Connections;
use crate::iteration::needs_session_touches;
use consensus::{Instant, Role, StateMachine};
use core::time::Duration;
use replica::{Event, ProtocolReport, ShutdownPlan};

/// An event for the replica of `Io`.
pub type ReplicaEvent<Io> = Event<
    <Io as ReplicaIo>::Machine,
    <<Io as ReplicaIo>::Machine as StateMachine>::Request,
    <<Io as ReplicaIo>::Machine as StateMachine>::Query,
>;

/// A source of the replica's inputs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputSource {
    Clients,
    Protocol,
    Timer,
}

/// The replica with its queues and its clients.
pub trait ReplicaIo {
    type Machine: StateMachine;
    /// Ends the iteration and the process.
    type Error;

    fn role(&self) -> Role;
    fn update_connections<T>(&mut self, update: impl FnOnce(&mut Connections) -> T) -> T;
    /// Passes the reads that other threads have served to [`Connections::count_relayed`].
    fn count_relayed(&mut self);
    /// Calls [`handle`] for each ready input of `source`.
    fn handle_inputs(&mut self, source: InputSource) -> Result<(), Self::Error>;
    /// Passes an event to the replica.
    fn step(&mut self, event: ReplicaEvent<Self>);
    /// Sends the replica's commands to the protocol, and its results to the connections, which
    /// buffer them.
    fn execute_effects(&mut self) -> Result<(), Self::Error>;
    /// Calls [`Connections::finish_iteration`], and sends the output.
    fn respond(&mut self);
    /// Tells the protocol that a leadership transfer may proceed.
    fn report_drained(&mut self);
    /// Calls [`zab::Zab::pace_writes`].
    fn pace_writes(&mut self);
}

/// The first half of an iteration: applies the inputs. No client input may be handled before
/// [`finish`].
pub fn apply<Io: ReplicaIo>(io: &mut Io) -> Result<(), Io::Error> {
    // Client requests were accepted while the server was serving. They must not reach a later
    // leader if it has stopped since.
    [InputSource::Clients, InputSource::Protocol, InputSource::Timer]
        .into_iter()
        .try_for_each(|source| io.handle_inputs(source))?;
    io.execute_effects()
}

/// The second half: sends the results to the clients.
pub fn finish<Io: ReplicaIo>(io: &mut Io) {
    io.respond();
    if io.update_connections(Connections::take_transfer_drained) {
        io.report_drained();
    }
    if io.update_connections(Connections::take_write_pause) {
        io.pace_writes();
    }
}

/// Passes an event to the replica, after any session activity that the leader must see first.
pub fn handle<Io: ReplicaIo>(io: &mut Io, now: Instant, mut event: ReplicaEvent<Io>) {
    if let Event::Report(ProtocolReport::Apply(entries)) = &mut event {
        io.update_connections(|connections| connections.defer_entries(entries));
        if entries.is_empty() {
            return;
        }
    }

    let role = io.role();
    if needs_session_touches(&event, role) {
        io.count_relayed();
    }
    if let Some(activity) =
        io.update_connections(|connections| connections.before_event(&event, role, now))
    {
        io.step(Event::SendSessionMessage(activity));
    }
    io.step(event);
}

/// Postpones the timer once before a session expires. Heartbeats that clients and followers sent in
/// time may still be in the sockets, especially after a pause of the process.
#[derive(Debug, Default)]
pub struct ExpiryGuard {
    are_sockets_read: bool,
}

impl ExpiryGuard {
    /// Call this when the timer fires. Returns whether to read the sockets instead of handling the
    /// timeout.
    pub fn reads_sockets_first(&mut self, now: Instant, next_expiry: Instant) -> bool {
        self.are_sockets_read = !self.are_sockets_read && next_expiry <= now;
        self.are_sockets_read
    }
}

pub fn shutdown_plan(is_standalone: bool, tick: Duration) -> ShutdownPlan {
    let transfer_timeout = tick.max(Duration::from_secs(2));
    ShutdownPlan {
        transfer_timeout: (!is_standalone).then_some(transfer_timeout),
        // The election that follows needs this server's vote.
        successor_timeout: transfer_timeout,
        drain_timeout: Duration::from_secs(1),
        pending_timeout: Duration::ZERO,
        flush_timeout: None,
    }
}

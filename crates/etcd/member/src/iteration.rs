//! The order of one iteration of the replica's loop, and of a shutdown. The server and the
//! simulator both run it.
//!
//! All ready inputs are handled before any effect is executed, so requests that arrive together are
//! proposed as one batch. A client on another thread proceeds as soon as it has a response, so
//! everything that the response implies is published before it.

use crate::Publisher;
use consensus::Instant;
use core::time::Duration;
use replica::ShutdownPlan;

/// A source of the replica's inputs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputSource {
    Protocol,
    Clients,
    Timer,
}

/// State that other threads read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SharedState {
    /// Users, tokens and alarms.
    Authentication,
    /// The read view of the keyspace.
    View,
    /// The role, the revision and the size.
    Status,
    /// The startup state, and whether the data file lags.
    Readiness,
}

/// The replica with its queues and its clients.
pub trait ReplicaIo {
    /// Ends the iteration and the process.
    type Error;

    fn publisher(&mut self) -> &mut Publisher;
    /// Whether another thread has requested a view since the last call.
    fn take_view_request(&mut self) -> bool;
    fn withdraw_view(&mut self);
    /// Passes the ready inputs of `source` to the replica, and buffers the effects.
    fn handle_inputs(&mut self, source: InputSource) -> Result<(), Self::Error>;
    /// Fails if a read of the data file has failed.
    fn check_readable(&mut self) -> Result<(), Self::Error>;
    fn publish(&mut self, state: SharedState);
    /// Executes the buffered effects, except that responses wait for [`ReplicaIo::respond`].
    fn execute_effects(&mut self) -> Result<(), Self::Error>;
    fn respond(&mut self);
    /// Calls [`Housekeeping::run_iteration`](crate::Housekeeping::run_iteration).
    fn run_housekeeping(&mut self) -> Result<(), Self::Error>;
}

/// The first half of an iteration: applies the inputs and responds.
pub fn serve<Io: ReplicaIo>(io: &mut Io, now: Instant) -> Result<(), Io::Error> {
    let was_requested = io.take_view_request();
    if io.publisher().should_withdraw(now, was_requested) {
        io.withdraw_view();
    }

    // The protocol's reports can change where client requests are routed.
    [InputSource::Protocol, InputSource::Clients, InputSource::Timer]
        .into_iter()
        .try_for_each(|source| io.handle_inputs(source))?;

    // A response that was built from a failed read must never be sent.
    io.check_readable()?;
    io.publish(SharedState::Authentication);
    if io.publisher().should_publish_before_responses() {
        io.publish(SharedState::View);
    }

    io.execute_effects()?;
    io.publish(SharedState::Status);
    io.respond();
    Ok(())
}

/// The second half, which no response waits for: notifies watchers, sweeps and flushes.
pub fn finish<Io: ReplicaIo>(io: &mut Io) -> Result<(), Io::Error> {
    io.run_housekeeping()?;
    io.publish(SharedState::View);
    io.publish(SharedState::Readiness);
    io.respond();
    Ok(())
}

/// The transfer and the writes in flight each get up to `write_timeout`, as in etcd: a client
/// cannot repeat a write whose outcome is unknown. The WAL has everything, so the flush only speeds
/// up the next start.
pub fn shutdown_plan(write_timeout: Duration, flushes: bool) -> ShutdownPlan {
    ShutdownPlan {
        transfer_timeout: Some(write_timeout.max(Duration::from_secs(2))),
        successor_timeout: (write_timeout / 20).max(Duration::from_millis(300)),
        drain_timeout: Duration::from_secs(1),
        pending_timeout: write_timeout,
        flush_timeout: flushes.then_some(Duration::from_secs(5)),
    }
}

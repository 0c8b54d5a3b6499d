//! The state machine interface: it applies commands and returns responses.

use crate::{Configuration, Instant, NodeId, Position, SessionMessage};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;
use core::time::Duration;

/// A replicated state machine.
///
/// Seven methods are required:
///
/// - Writes: [`prepare`](Self::prepare) turns a request into a command, and [`apply`](Self::apply)
///   executes it once committed.
/// - Log position: [`skip`](Self::skip) advances past an entry without a command, and
///   [`applied`](Self::applied) reports the last entry.
/// - Reads: [`read`](Self::read) serves a query.
/// - Snapshots: [`begin_snapshot`](Self::begin_snapshot) and
///   [`snapshot_chunk`](Self::snapshot_chunk) encode the state, and [`Restore`] decodes it.
///
/// `apply` must be deterministic: it may depend only on the state, the position and the command.
/// Member-specific inputs, such as wall time and outstanding requests, are resolved into the
/// command by `prepare`, which runs only on the leader.
///
/// The `raft-node` crate runs a service from a smaller interface: apply, query, snapshot and
/// restore.
///
/// # Optional methods
///
/// Override a group only for its feature. A wrapper around another state machine must forward these
/// methods, too.
///
/// - Membership changes: [`configuration`](Self::configuration).
/// - Leader-only state: [`lead`](Self::lead), [`on_step_down`](Self::on_step_down).
/// - Timers, such as lease expiry: [`deadline`](Self::deadline), [`due`](Self::due),
///   [`set_time`](Self::set_time), [`stalled`](Self::stalled).
/// - Large snapshots: [`end_snapshot`](Self::end_snapshot),
///   [`detached_snapshot`](Self::detached_snapshot).
/// - Long-running commands: [`begin_apply`](Self::begin_apply),
///   [`continue_apply`](Self::continue_apply).
/// - Queries that modify member-local state: [`read_mut`](Self::read_mut).
/// - Long-running queries: [`begin_read`](Self::begin_read),
///   [`continue_read`](Self::continue_read), [`end_read`](Self::end_read).
/// - Query scheduling under load: [`is_queued`](Self::is_queued),
///   [`query_bytes`](Self::query_bytes), [`response_weight`](Self::response_weight).
/// - ZooKeeper's sessions: [`on_session_message`](Self::on_session_message),
///   [`take_session_request`](Self::take_session_request),
///   [`session_timeouts`](Self::session_timeouts).
pub trait StateMachine: Sized {
    /// A client's write request.
    type Request;
    /// A command in the log. It is deterministic.
    type Command;
    /// A client's read.
    type Query;
    /// The response to a write or a read. Errors for the client are responses, too.
    type Response;
    /// A watch event produced by applying a command.
    type Event;
    /// The progress of a snapshot that is being taken.
    type Cursor;

    /// Converts a request into the command to propose at `next`. etcd uses the request unchanged;
    /// ZooKeeper builds a transaction against the tree plus the outstanding changes. `from` is the
    /// member that received the request. Leader only.
    fn prepare(
        &mut self,
        next: Position,
        wall: WallTime,
        from: NodeId,
        request: Self::Request,
    ) -> Self::Command;

    /// Applies a committed command and appends its watch events to `events`. Called once per
    /// command, in log order. Infallible.
    fn apply(
        &mut self,
        position: Position,
        command: Self::Command,
        events: &mut Vec<Self::Event>,
    ) -> Self::Response;

    /// Advances the applied position past an entry without a command (a new leader's no-op).
    fn skip(&mut self, position: Position);

    /// The last entry applied or skipped.
    fn applied(&self) -> Position;

    /// Serves a read from the applied state.
    fn read(&self, query: Self::Query) -> Self::Response;

    /// Begins a point-in-time snapshot while commands continue to be applied. Later changes may
    /// appear in the snapshot only if replaying the later commands on it still yields the correct
    /// state (ZooKeeper's fuzzy snapshots).
    fn begin_snapshot(&mut self) -> Self::Cursor;

    /// Returns the next chunk of about `budget` bytes, or `None` at the end. The cost must not
    /// scale with the snapshot's total size.
    fn snapshot_chunk(&self, cursor: &mut Self::Cursor, budget: usize) -> Option<Bytes>;

    /// The cluster membership, if the state machine tracks it from the log. Also `None` while the
    /// membership is incomplete.
    fn configuration(&self) -> Option<Configuration> {
        None
    }

    /// Called once this member is leader and has applied all entries of earlier epochs. Restarts
    /// leader-only timers.
    fn lead(&mut self, _now: Instant) {}

    /// Called when leadership is lost. Discards commands that were prepared but not applied. Must
    /// be implemented if `prepare` or `lead` keeps state.
    fn on_step_down(&mut self) {}

    /// The time at which to call `due`. [`Instant::NEVER`] unless this member is the leader.
    fn deadline(&self) -> Instant {
        Instant::NEVER
    }

    /// Returns the requests triggered by timers (expirations). The leader replicates them like any
    /// other request. Must be implemented together with `deadline`, which would otherwise stay
    /// expired.
    fn due(&mut self, _now: Instant) -> Vec<Self::Request> {
        Vec::new()
    }

    /// Reports the current time. Called before any other method for each event. The default ignores
    /// it.
    fn set_time(&mut self, _now: Instant, _wall: WallTime) {}

    /// Reports how long this leader was paused and unable to receive client requests. Timers may be
    /// extended by that time.
    fn stalled(&mut self, _time: Duration) {}

    /// Releases a completed or cancelled snapshot. The default drops the cursor.
    fn end_snapshot(&mut self, _cursor: Self::Cursor) {}

    /// Returns a snapshot that another thread can write, in chunks of about `budget` bytes.
    ///
    /// The default builds all chunks eagerly. A large state machine should share its state with the
    /// snapshot instead.
    fn detached_snapshot(&mut self, budget: usize) -> DetachedSnapshot {
        let mut cursor = self.begin_snapshot();
        let chunks: Vec<Bytes> =
            core::iter::from_fn(|| self.snapshot_chunk(&mut cursor, budget)).collect();
        self.end_snapshot(cursor);
        DetachedSnapshot::new(chunks.into_iter())
    }

    /// Announces whether a client awaits the response to the next command. If none does, the state
    /// machine may skip work that only the response needs. The state must not depend on this.
    fn set_response_awaited(&mut self, _is_awaited: bool) {}

    /// Incremental version of [`StateMachine::apply`], so that a command whose cost grows with the
    /// data does not block other work. If it returns `None`, the caller interleaves
    /// [`StateMachine::continue_apply`] with other work until the command completes.
    ///
    /// Until then, [`StateMachine::applied`] and reads reflect the state before the command.
    fn begin_apply(
        &mut self,
        position: Position,
        command: Self::Command,
        events: &mut Vec<Self::Event>,
    ) -> Option<Self::Response> {
        Some(self.apply(position, command, events))
    }

    /// Continues the command in progress. `events` is the vector that was passed to `begin_apply`.
    fn continue_apply(&mut self, _events: &mut Vec<Self::Event>) -> Option<Self::Response> {
        unreachable!("continue_apply must be implemented if begin_apply returns None")
    }

    /// Like [`StateMachine::read`], but may modify member-local state, such as an etcd lease timer.
    /// Must not modify replicated state.
    fn read_mut(&mut self, query: Self::Query) -> Self::Response {
        self.read(query)
    }

    /// Incremental version of [`StateMachine::read_mut`]. If it returns `Err`, the caller
    /// interleaves [`StateMachine::continue_read`] with other work until the query completes. The
    /// response reflects the state at the start of the query.
    fn begin_read(&mut self, query: Self::Query) -> Result<Self::Response, LongQueryId> {
        Ok(self.read_mut(query))
    }

    /// Continues a query in progress. Returns the response once it is complete.
    fn continue_read(&mut self, query: LongQueryId) -> Option<Self::Response> {
        unreachable!("continue_attend must be implemented to finish {query:?}")
    }

    /// Cancels a query in progress.
    fn end_read(&mut self, _query: LongQueryId) {}

    /// Whether the query is queued behind others under load. Return false only for cheap,
    /// time-sensitive queries with small responses.
    fn is_queued(_query: &Self::Query) -> bool {
        true
    }

    /// Approximate memory used by a queued query, in bytes, excluding fixed overhead.
    fn query_bytes(_query: &Self::Query) -> usize {
        0
    }

    /// Approximate cost of a response, in bytes: its size, or more if it was expensive to compute.
    fn response_weight(_response: &Self::Response) -> usize {
        0
    }

    /// Handles a session update or query from a member, possibly the leader itself, and returns the
    /// reply. Leader only; unused by etcd.
    fn on_session_message(
        &mut self,
        _now: Instant,
        _from: NodeId,
        _note: SessionMessage,
    ) -> Option<SessionMessage> {
        None
    }

    /// Returns a request that the last call of `on_session_message` caused. The leader queues it
    /// behind the writes that it has received, as if that member had forwarded it, and drops it if
    /// its leadership ends first.
    fn take_session_request(&mut self) -> Option<Self::Request> {
        None
    }

    /// All sessions with their timeouts, as in [`SessionMessage::Touched`]. Unused by etcd.
    fn session_timeouts(&self) -> Vec<(i64, i32)> {
        Vec::new()
    }
}

/// An iterator over snapshot chunks that is independent of the state machine.
pub struct DetachedSnapshot(Box<dyn Iterator<Item = Bytes> + Send>);

impl DetachedSnapshot {
    /// Wraps `chunks`, which may be lazy.
    pub fn new(chunks: impl Iterator<Item = Bytes> + Send + 'static) -> DetachedSnapshot {
        DetachedSnapshot(Box::new(chunks))
    }
}

impl Iterator for DetachedSnapshot {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.0.next()
    }
}

impl fmt::Debug for DetachedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DetachedSnapshot")
    }
}

/// A state machine that can be restored from a snapshot alone. One that is backed by a data file is
/// instead created by the file's owner.
pub trait Restore: StateMachine {
    /// Restores a state machine from snapshot chunks. The chunk boundaries may differ from the
    /// original ones.
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Self, RestoreError>;
}

/// The id of a query that is executed incrementally.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LongQueryId(pub u64);

/// Wall-clock time since 1970. Only the leader's value is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WallTime(pub Duration);

/// The error for a snapshot that cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreError {
    /// Byte offset in the snapshot.
    pub offset: u64,
    /// A description of the expected data.
    pub expected: String,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot, byte {}: expected {}", self.offset, self.expected)
    }
}

impl core::error::Error for RestoreError {}

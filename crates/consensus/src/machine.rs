//! The state machine interface: it applies commands and returns responses.

use crate::{Configuration, Instant, NodeId, Position, SessionNote};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;
use core::time::Duration;

/// A replicated state machine.
///
/// `apply` is the same on every member: it may look at nothing but the machine, the position and the command. Whatever depends on
/// one member (wall time, what is still outstanding) goes into the command in `prepare`, which only the leader calls.
pub trait StateMachine: Sized {
    /// A client's write, as it arrives.
    type Request;
    /// A command in the log. It is deterministic.
    type Command;
    /// A client's read.
    type Query;
    /// The response to a write or a read. Errors for the client are responses, too.
    type Response;
    /// An event of an applied command, for watchers rather than for the client that sent it.
    type Event;
    /// The progress of a snapshot that is being taken.
    type Cursor;

    /// What the clocks say. Told before anything else that comes of an event; a machine that does not care need not listen.
    fn tell_time(&mut self, _now: Instant, _wall: WallTime) {}

    /// Turns a request into the command that would stand at `next`. etcd: the identity. ZooKeeper: the transaction, against the tree
    /// plus what is outstanding. `from` is the member whose client asks. Leader only.
    fn prepare(&mut self, next: Position, wall: WallTime, from: NodeId, request: Self::Request) -> Self::Command;

    /// Leadership is lost: what was prepared and not applied is void.
    fn abandon(&mut self);

    /// Applies a committed command, once, in order. Infallible. What watchers want to hear of it is added to `events`.
    fn apply(&mut self, position: Position, command: Self::Command, events: &mut Vec<Self::Event>) -> Self::Response;

    /// The same in parts: applies a command, or begins to. `None` if there is more to do: then [`StateMachine::continue_apply`] is
    /// called until it is done, with other work in between. So a command whose work grows with the data keeps nobody waiting.
    ///
    /// Until it is done [`StateMachine::applied`] stands before it, and reads are answered as of then.
    fn begin_apply(
        &mut self,
        position: Position,
        command: Self::Command,
        events: &mut Vec<Self::Event>,
    ) -> Option<Self::Response> {
        Some(self.apply(position, command, events))
    }

    /// Does the next part of the command that was begun. `events` is the same as before.
    fn continue_apply(&mut self, _events: &mut Vec<Self::Event>) -> Option<Self::Response> {
        unreachable!("a machine that leaves a command unfinished goes on with it")
    }

    /// Applies an entry without a command (a new leader's no-op), so that the machine knows how far it is.
    fn skip(&mut self, position: Position);

    /// The last entry applied or skipped.
    fn applied(&self) -> Position;

    /// The cluster's members, if the log changes them and the machine keeps the list. `None` also while the list is not complete yet.
    fn configuration(&self) -> Option<Configuration> {
        None
    }

    /// Answers a read from what is applied.
    fn read(&self, query: Self::Query) -> Self::Response;

    /// Answers a client's query, and may touch what this member alone keeps (etcd: the clock of a lease), never what is
    /// replicated.
    fn attend(&mut self, query: Self::Query) -> Self::Response {
        self.read(query)
    }

    /// The same in parts: answers a query, or begins to. An error if there is more to do: then [`StateMachine::continue_attend`] is called
    /// until it is done, with other work in between. The answer is that of the moment when it began.
    fn begin_attend(&mut self, query: Self::Query) -> Result<Self::Response, LongQueryId> {
        Ok(self.attend(query))
    }

    /// Does the next part of the answer to a query that was begun.
    fn continue_attend(&mut self, query: LongQueryId) -> Option<Self::Response> {
        unreachable!("a machine that leaves {query:?} unanswered goes on with it")
    }

    /// Nobody wants the answer any more.
    fn end_attend(&mut self, _query: LongQueryId) {}

    /// Whether a query waits behind others when many are to be answered at once. To be denied only of what is answered at once and
    /// shortly, and loses its meaning when answered late.
    fn takes_turns(_query: &Self::Query) -> bool {
        true
    }

    /// About how many bytes a query holds while it waits, beside a few for its own account.
    fn query_bytes(_query: &Self::Query) -> usize {
        0
    }

    /// About how much work an answer was, in bytes: those that it holds, or more if it took more to find them.
    fn response_weight(_response: &Self::Response) -> usize {
        0
    }

    /// This member began to lead and has applied everything of earlier epochs: timers that only a leader runs start anew.
    fn lead(&mut self, now: Instant);

    /// This leader has stood still for so long, and has heard no client. Its timers may give that time back.
    fn stalled(&mut self, _time: Duration) {}

    /// A member (perhaps this one) has news of its clients' sessions, or asks about one: the answer goes back to it. Leader only;
    /// etcd has no such thing.
    fn hear(&mut self, _now: Instant, _from: NodeId, _note: SessionNote) -> Option<SessionNote> {
        None
    }

    /// When `due` has something to say. [`Instant::NEVER`] unless leading.
    fn deadline(&self) -> Instant;

    /// What time has brought about (expiries): decided by the leader, replicated like any request.
    fn due(&mut self, now: Instant) -> Vec<Self::Request>;

    /// Begins a snapshot of this very moment. The machine goes on changing; the snapshot does not, unless whatever is changed in it
    /// meanwhile comes out right when the commands after this moment are applied to it again (ZooKeeper's fuzzy snapshots).
    fn begin_snapshot(&mut self) -> Self::Cursor;

    /// The next piece, of about `budget` bytes; `None` when all was given. Must not take time in proportion to the whole.
    fn snapshot_chunk(&self, cursor: &mut Self::Cursor, budget: usize) -> Option<Bytes>;

    /// The snapshot is whole, or no longer wanted.
    fn end_snapshot(&mut self, cursor: Self::Cursor);

    /// A snapshot that another thread can write, in pieces of about `budget` bytes.
    ///
    /// The default makes all pieces at once, which suits a small machine only. A large one shares its state with the snapshot instead.
    fn detached_snapshot(&mut self, budget: usize) -> DetachedSnapshot {
        let mut cursor = self.begin_snapshot();
        let chunks: Vec<Bytes> = core::iter::from_fn(|| self.snapshot_chunk(&mut cursor, budget)).collect();
        self.end_snapshot(cursor);
        DetachedSnapshot::new(chunks.into_iter())
    }
}

/// The pieces of a snapshot. It does not need its machine any more.
pub struct DetachedSnapshot(Box<dyn Iterator<Item = Bytes> + Send>);

impl DetachedSnapshot {
    /// `chunks` may make each piece when it is asked for.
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

/// A state machine that can be restored from its snapshot alone. (A machine that keeps its data in its own file needs that file too, so the file's
/// owner creates it.)
pub trait Restore: StateMachine {
    /// The machine that a snapshot holds, from its pieces in order (their borders may have moved).
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Self, RestoreError>;
}

/// The id of a query that the machine answers in parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LongQueryId(pub u64);

/// Wall-clock time since 1970. Only the leader's value is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WallTime(pub Duration);

/// The error for a snapshot that cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreError {
    /// Bytes from the snapshot's beginning.
    pub offset: u64,
    /// What was expected there.
    pub expected: String,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot, byte {}: expected {}", self.offset, self.expected)
    }
}

impl core::error::Error for RestoreError {}

//! The trait that a service implements.

use std::fmt;
use std::io::{self, BufRead, Write};

/// The replicated state of a service. `()` implements it for programs that need only an election.
///
/// The methods run one at a time, and not on the protocol's thread. A slow one delays this member's calls, but no heartbeat. A
/// panic stops the member with [`NodeError::StateMachine`](crate::NodeError::StateMachine).
pub trait StateMachine: Send + 'static {
    /// The argument of [`Node::read`](crate::Node::read). It never leaves the process.
    type Query: Send + 'static;
    /// The result of a command or a query. It never leaves the process.
    type Response: Send + 'static;

    /// Applies a committed command. Every member applies the same commands in the same order, and after a restart repeats those
    /// since its last snapshot.
    ///
    /// The new state may depend only on the old state and the command. Respond to an invalid command with an error: a panic would
    /// recur on every member and at every start.
    fn apply(&mut self, command: &[u8]) -> Self::Response;

    /// Reads the state.
    fn query(&self, query: Self::Query) -> Self::Response;

    /// Captures the current state, for example by cloning it. Another thread writes it while further commands are applied.
    fn snapshot(&self) -> Snapshot;

    /// Replaces the **entire** state with the data that a [`Snapshot`] wrote, on this member or another. An error stops the member.
    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()>;
}

type WriteState = dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send;

/// A captured state that has yet to be written.
pub struct Snapshot(pub(crate) Box<WriteState>);

impl Snapshot {
    /// Wraps a function that serializes the state. Its output is buffered, checksummed and streamed to disk. An error stops the
    /// member. A member that stops does not wait for the function, whose further writes fail.
    pub fn new(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Snapshot {
        Snapshot(Box::new(write))
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Snapshot")
    }
}

impl StateMachine for () {
    type Query = ();
    type Response = ();

    fn apply(&mut self, _: &[u8]) {}

    fn query(&self, (): ()) {}

    fn snapshot(&self) -> Snapshot {
        Snapshot::new(|_| Ok(()))
    }

    fn restore(&mut self, _: &mut dyn BufRead) -> io::Result<()> {
        Ok(())
    }
}

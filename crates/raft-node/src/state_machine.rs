//! The trait that a service implements.

use std::error::Error;
use std::fmt;
use std::io::{self, BufRead, Write};

/// The reason why [`StateMachine::try_apply`] cannot apply a command. `?` converts any error to it.
pub type ApplyError = Box<dyn Error + Send + Sync>;

/// The replicated state of a service. `()` implements it for programs that need only an election.
///
/// The methods run one at a time, outside any async runtime, and may block. A slow one delays this
/// member's calls, but no heartbeat. A panic stops the member with
/// [`NodeError::StateMachine`](crate::NodeError::StateMachine), except in a snapshot.
pub trait StateMachine: Send + 'static {
    /// The argument of [`Node::read`](crate::Node::read). It never leaves the process.
    type Query: Send + 'static;
    /// The result of a command or a query. It never leaves the process.
    type Response: Send + 'static;

    /// Applies a committed command, with its index in the log. Indexes rise, and have gaps.
    ///
    /// Every member applies the same commands in the same order. The new state may depend only on
    /// the old state and the command.
    ///
    /// An error stops this member, which gets the command again at its next start. Return one if
    /// another member might succeed: after an I/O error, or for a command of a newer version. A
    /// rejection that is the same on every member is a response instead.
    fn try_apply(&mut self, index: u64, command: &[u8]) -> Result<Self::Response, ApplyError>;

    /// For a state machine that persists itself: the index of the last command in its state, or 0
    /// if it is empty. Store that index in the same transaction as the command's changes. `None`
    /// means that the state is empty at every start.
    ///
    /// The member calls this once, when it starts. If the state is newer than the member's
    /// snapshot, only the later commands are applied. Otherwise the snapshot is restored.
    fn applied_index(&self) -> Option<u64> {
        None
    }

    /// Reads the state.
    fn query(&self, query: Self::Query) -> Self::Response;

    /// Captures the current state, for example by cloning it. Another thread writes it while
    /// further commands are applied.
    fn snapshot(&self) -> Snapshot;

    /// Replaces the **entire** state with the data that a [`Snapshot`] wrote, on this member or
    /// another. An error stops the member. Once the member stops, reading `input` fails.
    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()>;
}

type WriteState = dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send;

/// A captured state that has yet to be written.
pub struct Snapshot(Box<WriteState>);

impl Snapshot {
    /// Wraps a function that serializes the state. Its output is buffered, checksummed and streamed
    /// to disk.
    ///
    /// After an error or a panic, the member keeps its log, and tries again when the next snapshot
    /// is due. Once the member stops, the function's writes fail.
    pub fn new(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Snapshot {
        Snapshot(Box::new(write))
    }

    /// Serializes the state, for example to test [`StateMachine::restore`] with a `Vec<u8>`.
    pub fn write_to(self, output: &mut dyn Write) -> io::Result<()> {
        (self.0)(output)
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

    fn try_apply(&mut self, _: u64, _: &[u8]) -> Result<(), ApplyError> {
        Ok(())
    }

    fn query(&self, (): ()) {}

    fn snapshot(&self) -> Snapshot {
        Snapshot::new(|_| Ok(()))
    }

    fn restore(&mut self, _: &mut dyn BufRead) -> io::Result<()> {
        Ok(())
    }
}

//! The errors of a call, and of a member.

use std::fmt::{self, Display};
use std::io::ErrorKind;
use std::path::PathBuf;
use storage::{DiskError, RecoveryError};

const REPLACE: &str =
    "remove this member from the cluster, and add one with a new id and an empty directory";
pub(crate) const SOLE_FOUNDER: &str = "peers lists only this member, so it would bootstrap a second cluster if it lost its \
     directory; restart it with the join option to run with other members";

/// A failed call.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call has had no effect, and never will. It is safe to repeat it at any member. A read
    /// fails only in this way.
    #[error("not applied: {0}")]
    NotApplied(Cause),
    /// The call may have taken effect, or may do so later, but at most once.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(Cause),
}

/// The reason why a call failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// No leader accepted the call within the request timeout.
    #[error("no leader is available; check that a majority of the voters is running and connected")]
    NoLeader,
    /// The request timeout expired.
    #[error(
        "timed out; check that a majority of the voters is running and connected, and that their \
         state machines keep up"
    )]
    TimedOut,
    /// The leader changed, and this member could not determine the outcome.
    #[error("the leader changed")]
    LeaderChanged,
    /// This member is stopping or has stopped. [`Node::stopped`](crate::Node::stopped) has the
    /// reason.
    #[error("this member has stopped; use another member")]
    Stopped,
    /// The command exceeds [`Options::command_bytes_max`](crate::Options::command_bytes_max).
    #[error(
        "the command has {bytes} bytes, but command_bytes_max is {bytes_max}; split the command or \
         raise the limit"
    )]
    #[non_exhaustive]
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The id or the address does not fit the current membership.
    #[error("{0}")]
    InvalidMember(String),
    /// The learner, or the target of a transfer, did not catch up within the request timeout.
    #[error(
        "the member has not caught up; check that it is running and that the leader has no \
         backlog, and try again"
    )]
    NotCaughtUp,
    /// After the change, the voters that are reachable and up to date would be no majority.
    #[error(
        "the healthy voters would be no majority; repair or remove the unreachable or lagging ones \
         first"
    )]
    WouldLoseQuorum,
    /// Another membership change is in progress.
    #[error("another membership change is in progress; try again")]
    ChangeInProgress,
    /// This member's disk stayed almost full for the request timeout.
    #[error("this member's disk is full; free some space, or use another member")]
    DiskFull,
    /// The backup file could not be written. An earlier file at its path is unchanged, and the
    /// member continues.
    #[error("cannot write the backup: {0}")]
    BackupFailed(String),
}

/// The reason why a member cannot start, or has stopped. `Debug` prints the message too, so `main`
/// can return this error.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// An option is invalid, or contradicts the data directory.
    #[error("invalid options: {0}")]
    InvalidOptions(String),
    /// Another process uses the data directory, or runs as this member.
    #[error("{0}; stop that process first")]
    AlreadyRunning(String),
    /// A file is corrupt or missing. It was not modified.
    #[error("corrupt data directory: {0}; {REPLACE}")]
    Corrupt(String),
    /// A newer release wrote the data.
    #[error("{0}; upgrade raft-node")]
    Unsupported(String),
    /// The cluster knows this id with another data directory. The path is that of the marker
    /// file that rejects further starts with the same data.
    #[error(
        "this member's data directory was wiped or replaced, so it lacks earlier votes and \
         entries; {REPLACE}; only if you have put its latest data back, delete {0} instead"
    )]
    DataLost(PathBuf),
    /// The member was removed.
    #[error(
        "this member was removed from the cluster; to return, add it with a new id and an empty \
         directory"
    )]
    Removed,
    /// The cluster was [recovered](crate::recover) without this member, or the member has
    /// [moved](crate::change_address) and left this copy of its directory behind. The path is that
    /// of the marker file that rejects further starts.
    #[error(
        "this data directory is superseded: the cluster was recovered without it, or the member \
         has moved to another address; to return, add a member with a new id and an empty \
         directory; only if you have stopped its successor permanently, delete {0}"
    )]
    Superseded(PathBuf),
    /// The leader has committed other entries than this member, because some member's directory was
    /// rolled back. Only this member may have the writes that the cluster has lost. The path is
    /// that of the marker file that rejects further starts.
    #[error(
        "this member's committed log conflicts with the leader's, so the cluster has lost writes; \
         its data is unchanged; to keep the cluster's history, {REPLACE}; to keep this member's, \
         stop all members, delete {0}, and recover this member"
    )]
    Diverged(PathBuf),
    /// A recovery would split a working cluster, or this member cannot continue it. Nothing was
    /// changed.
    #[error("cannot recover: {0}")]
    CannotRecover(String),
    /// The file is not a backup, or is corrupt or incomplete.
    #[error("invalid backup: {0}; use another file that Node::backup has written")]
    InvalidBackup(String),
    /// A new member's peers belong to another cluster, do not know it, or are unreachable.
    #[error("cannot join the cluster: {0}")]
    CannotJoin(String),
    /// The state machine panicked, hung during a stop, failed to apply a command or to restore a
    /// snapshot, or is ahead of the log.
    #[error("the state machine failed: {0}")]
    StateMachine(String),
    /// A disk, a socket or a thread failed.
    #[error("{0}")]
    System(String),
}

impl NodeError {
    pub(crate) fn thread(error: impl Display) -> NodeError {
        NodeError::System(format!("cannot start a thread: {error}"))
    }

    pub(crate) fn panicked() -> NodeError {
        NodeError::System(
            "raft-node panicked; restart the member, and report the panic message".to_owned(),
        )
    }

    pub(crate) fn machine_panicked() -> NodeError {
        NodeError::StateMachine("it panicked; see the panic message on standard error".to_owned())
    }

    pub(crate) fn disk(error: DiskError) -> NodeError {
        if error.source.kind() == ErrorKind::InvalidData || storage::is_unreadable(&error.source) {
            NodeError::Corrupt(error.to_string())
        } else {
            NodeError::System(error.to_string())
        }
    }

    /// Converts an error from reading a backup, for which the advice about a data directory would
    /// be wrong.
    pub(crate) fn backup(error: NodeError) -> NodeError {
        if let NodeError::Corrupt(problem) = error {
            NodeError::InvalidBackup(problem)
        } else {
            error
        }
    }

    pub(crate) fn recovery(error: RecoveryError) -> NodeError {
        match error {
            RecoveryError::Disk(error) if error.source.kind() != ErrorKind::NotFound => {
                NodeError::disk(error)
            }
            RecoveryError::Version { .. } => NodeError::Unsupported(error.to_string()),
            _ => NodeError::Corrupt(error.to_string()),
        }
    }
}

impl fmt::Debug for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

//! Errors that prevent a server from starting, stop it, or rule out a restore.

use std::net::SocketAddr;
use storage::DiskError;
use storage::repair::Damage;
use zookeeper_storage::{LogError, OpenError, SnapshotError};
use zookeeper_wire::config::UnreadableMembership;

/// An error that prevents a server from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The ensemble does not include this server.
    #[error("myid is {id}, but server.{id} is not configured")]
    NotAMember {
        /// This server's id.
        id: u64,
    },
    /// A host name could not be resolved.
    #[error("failed to resolve {name}: {source}")]
    Resolve {
        /// The host and port.
        name: String,
        /// The resolver's error.
        source: std::io::Error,
    },
    /// The address is in use or is not local.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The socket error.
        source: std::io::Error,
    },
    /// The data directory is unusable or corrupt.
    #[error("{0}")]
    Data(String),
    /// The data directory has a membership that this version cannot parse.
    #[error(transparent)]
    Membership(#[from] UnreadableMembership),
    /// Another process has locked the data directory.
    #[error("{0}")]
    InUse(String),
    /// A disk I/O error.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The audit log could not be opened.
    #[error(
        "cannot open the audit log {output}: {source}; set quorate.audit.file to a writable file"
    )]
    AuditLog {
        /// The file's path.
        output: String,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A thread or runtime could not be created.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// The server's thread panicked. The panic message is on stderr.
    #[error("the server panicked during startup")]
    Panicked,
}

impl StartError {
    /// Whether every restart would fail in the same way until the operator changes the settings or
    /// the data directory.
    pub fn is_permanent(&self) -> bool {
        match self {
            StartError::NotAMember { .. } | StartError::Data(_) | StartError::Membership(_) => true,
            StartError::Disk(error) => error.is_permanent(),
            // A port in use may be released, and a missing local address may be assigned later.
            StartError::Listen { source, .. } => {
                source.kind() == std::io::ErrorKind::PermissionDenied
            }
            StartError::AuditLog { source, .. } => {
                source.kind() == std::io::ErrorKind::PermissionDenied
            }
            StartError::Resolve { .. }
            | StartError::InUse(_)
            | StartError::Thread(_)
            | StartError::Panicked => false,
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> StartError {
        match error {
            _ if error.damage().is_some() => StartError::Data(format!(
                "{error}. No leader can repair this server: restore a backup, or copy the readable \
                 data to a new directory with quorate salvage"
            )),
            OpenError::Disk(error)
            | OpenError::Log(LogError::Disk(error))
            | OpenError::Snapshot(SnapshotError::Disk(error)) => StartError::Disk(error),
            OpenError::InUse { .. } => StartError::InUse(error.to_string()),
            _ => StartError::Data(error.to_string()),
        }
    }
}

/// An error that stopped a running server.
#[derive(Debug, thiserror::Error)]
pub enum FatalError {
    /// A disk I/O error, after which the state on disk cannot be trusted.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A file is corrupt. The damage is recorded, and the next start repairs it where that is safe.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A file is corrupt, and a restart would not repair it.
    #[error("{0}")]
    Unrepaired(String),
    /// This version cannot decode the data on disk or in the log.
    #[error("{0}")]
    Data(String),
    /// The leader has a membership that this version cannot parse.
    #[error(transparent)]
    Membership(#[from] UnreadableMembership),
    /// This server's settings do not match the ensemble's data.
    #[error("{0}")]
    Setting(String),
    /// A server thread panicked. The panic message is on stderr.
    #[error("a server thread panicked")]
    Panicked,
}

/// The reason why a restore was rejected before it changed any data.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreObstacle {
    #[error(
        "server {0} runs Java ZooKeeper, so a restore could leave servers with different trees: \
         replace it first, or stop all servers and copy the same data directory to each"
    )]
    JavaServer(u64),
    #[error(
        "server {0} has not been seen since this server started and may run Java ZooKeeper: start \
         it, or remove it from the membership"
    )]
    UnseenServer(u64),
    #[error("a membership change is in progress: complete it first")]
    MembershipChanging,
    #[error(
        "this server is not a voter: run the restore on a voter, which replicates the data to this \
         server"
    )]
    NotVoter,
    #[error(
        "the leader or the membership changed while the snapshot was being written: retry the \
         restore"
    )]
    Outdated,
}

//! Errors that prevent a server from starting, or stop it.

use std::net::SocketAddr;
use storage::Fault;
use zookeeper_storage::{LogError, OpenError, SnapshotError};

/// Why a server does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// `server.N` names others, but not this server.
    #[error("myid is {id}, and no line server.{id} says where that is")]
    NotAServer {
        /// This server's id.
        id: u64,
    },
    /// A name stands for no address.
    #[error("{name} cannot be looked up: {source}")]
    Unknown {
        /// The name, with its port.
        name: String,
        /// Why.
        source: std::io::Error,
    },
    /// The address is taken, or not this machine's.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why.
        source: std::io::Error,
    },
    /// The data folder cannot be used, or what it holds cannot be understood.
    #[error("{0}")]
    Data(String),
    /// Another process uses the data folder.
    #[error("{0}")]
    InUse(String),
    /// The disk failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The operating system gave no thread or no runtime.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// The server's thread panicked. The panic message is on stderr.
    #[error("the server panicked during startup")]
    Panicked,
}

impl StartError {
    /// Whether every restart would fail in the same way until the operator changes the settings or the data folder.
    pub fn is_lasting(&self) -> bool {
        match self {
            StartError::NotAServer { .. } | StartError::Data(_) => true,
            StartError::Fault(fault) => fault.is_lasting(),
            // What a taken port is waiting for may come, and an address that this machine does not have yet.
            StartError::Listen { source, .. } => source.kind() == std::io::ErrorKind::PermissionDenied,
            StartError::Unknown { .. } | StartError::InUse(_) | StartError::Thread(_) | StartError::Panicked => false,
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> StartError {
        match error {
            OpenError::Fault(fault)
            | OpenError::Log(LogError::Fault(fault))
            | OpenError::Snapshot(SnapshotError::Fault(fault)) => StartError::Fault(fault),
            OpenError::InUse { .. } => StartError::InUse(error.to_string()),
            _ => StartError::Data(error.to_string()),
        }
    }
}

/// Why a server stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum FatalError {
    /// The disk failed: nothing that follows could be trusted.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The disk or the log holds what this version does not understand.
    #[error("{0}")]
    Data(String),
    /// This server's settings do not match the ensemble's data.
    #[error("{0}")]
    Setting(String),
    /// The list of servers gives this one other addresses. Started again, it has them.
    #[error("the list of servers gives this one other addresses")]
    Moved,
    /// A thread of this server panicked; what it said is on stderr.
    #[error("a thread of this server panicked")]
    Panicked,
}

//! Errors that prevent a member from starting, or that stop it.

use etcd_migrate::data_dir::DataDirError;
use etcd_migrate::import::ImportError;
use etcd_migrate::initial_cluster::NotInCluster;
use etcd_storage::{DataError, OpenError};
use etcd_wire::version::UnsupportedVersion;
use storage::Fault;

/// An error that prevents a member from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The initial cluster does not name this member, or names it with other URLs than those that it advertises.
    #[error(transparent)]
    NotInCluster(#[from] NotInCluster),
    /// The cluster to be joined does not answer, or does not know this member.
    #[error("--initial-cluster-state: {0}")]
    Joining(String),
    /// There is no certificate for an address that needs one.
    #[error("TLS key/cert ({flags}) must be provided for {url} with HTTPS scheme")]
    NoCertificate {
        /// The URL.
        url: String,
        /// Which flags name them.
        flags: &'static str,
    },
    /// A certificate, a key or a list cannot be used.
    #[error("TLS: {0}")]
    Tls(#[from] tls::TlsSetupError),
    /// The address is taken, or not this machine's.
    #[error("cannot listen on {url}: {source}")]
    Listen {
        /// The URL.
        url: String,
        /// Why.
        source: std::io::Error,
    },
    /// It holds the data of a Go member, which cannot go on here.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The cluster runs a newer etcd than is supported.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
    /// The contents of the data directory are unusable.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data folder cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The disk failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// What the disk holds cannot be understood.
    #[error(transparent)]
    Recover(#[from] FatalError),
    /// A member that lost its disk must not vote under its old id (DESIGN 11).
    #[error(
        "member {id} has already been bootstrapped: {peer} knows it, but {folder} holds nothing of it. A member that lost its data may \
         have voted, and cannot come back under its old id. At another member: `quorate member remove {id}`, then `quorate member add \
         {name} --peer-urls={peer_urls}`, which prints how to start it"
    )]
    AlreadyBootstrapped {
        /// This member's id.
        id: String,
        /// Its name.
        name: String,
        /// Where it is to be found.
        peer_urls: String,
        /// Who knows it.
        peer: String,
        /// The empty folder.
        folder: String,
    },
    /// The cluster is to be founded anew beside a member that would take the new history for the continuation of its own.
    #[error(
        "--found-anew: {member} is back with data of this cluster, and does not know on which disk this member was made before, so that it could \
         not tell the new history from its own; stop it and put its folder aside first"
    )]
    CannotPart {
        /// Its name.
        member: String,
    },
    /// The initial check found that this member holds another history than others.
    #[error("{id} found data inconsistency with peers: {peers}")]
    Corrupt {
        /// This member's id.
        id: String,
        /// Who holds something else.
        peers: String,
    },
    /// The operating system gave no thread or no runtime.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

impl StartError {
    /// Whether every start will fail in the same way until the operator changes the settings or the folder.
    pub fn is_lasting(&self) -> bool {
        match self {
            StartError::NotInCluster(_)
            | StartError::NoCertificate { .. }
            | StartError::Tls(_)
            | StartError::Version(_)
            | StartError::DataDir(_)
            | StartError::AlreadyBootstrapped { .. }
            | StartError::CannotPart { .. }
            | StartError::Recover(FatalError::Log(_)) => true,
            // What a taken port is waiting for may come, and an address that this machine does not have yet.
            StartError::Listen { source, .. } => source.kind() == std::io::ErrorKind::PermissionDenied,
            StartError::Import(ImportError::Open(error)) | StartError::Open(error) => is_lasting(error),
            StartError::Import(error) => {
                !matches!(error, ImportError::Running(_) | ImportError::Receive(_) | ImportError::Disk { .. })
            }
            StartError::Fault(fault) | StartError::Recover(FatalError::Fault(fault)) => fault.is_lasting(),
            StartError::Joining(_) | StartError::Recover(_) | StartError::Corrupt { .. } | StartError::Thread(_) => false,
        }
    }
}

fn is_lasting(error: &OpenError) -> bool {
    match error {
        OpenError::InUse { .. } => false,
        OpenError::Fault(fault) => fault.is_lasting(),
        _ => true,
    }
}

/// An error that stopped a running member.
#[derive(Debug, thiserror::Error)]
pub enum FatalError {
    /// The disk failed: nothing that follows could be trusted.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The data file is damaged, or could not be read or written.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The log holds what this version does not understand, or a snapshot that cannot be restored.
    #[error("{0}")]
    Log(String),
    /// The cluster says so.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// It started a cluster of one with the id of a cluster that still runs.
    #[error(
        "this member started a new cluster alone, but members of its former cluster are running with the same cluster id. To rejoin them, move \
         its data away, then run `member remove` and `member add` there. To keep the new cluster, stop them for good"
    )]
    DuplicateCluster,
    /// A thread of this member panicked; what it said is on stderr.
    #[error("a thread of this member panicked")]
    Panicked,
}

/// A start error or a stop error.
#[derive(Debug, thiserror::Error)]
pub enum StartOrFatalError {
    /// It did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It stopped by itself.
    #[error(transparent)]
    Stop(#[from] FatalError),
}

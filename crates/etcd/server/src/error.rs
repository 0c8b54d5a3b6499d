//! Errors that prevent a member from starting, or that stop it.

use etcd_migrate::data_dir::DataDirError;
use etcd_migrate::import::ImportError;
use etcd_migrate::initial_cluster::NotInCluster;
use etcd_storage::{DataError, OpenError};
use etcd_wire::version::UnsupportedVersion;
use storage::DiskError;
use storage::repair::Damage;

/// An error that prevents a member from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The initial cluster does not list this member, or lists URLs that differ from its advertised
    /// ones.
    #[error(transparent)]
    NotInCluster(#[from] NotInCluster),
    /// The cluster to join is unreachable or does not list this member.
    #[error("--initial-cluster-state: {0}")]
    Joining(String),
    /// The initial members could not be discovered.
    #[error("discovery failed: {0}")]
    Discovery(String),
    /// An HTTPS URL has no certificate.
    #[error("TLS key/cert ({flags}) must be provided for {url} with HTTPS scheme")]
    NoCertificate {
        /// The HTTPS URL.
        url: String,
        /// The flags that set the key and the certificate.
        flags: &'static str,
    },
    /// A certificate, key or other TLS setting is unusable.
    #[error("TLS: {0}")]
    Tls(#[from] tls::TlsSetupError),
    /// The audit log cannot be opened.
    #[error("cannot open the audit log {output}: {source}; check --audit-log-path")]
    AuditLog {
        /// The file or stream.
        output: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The address is in use or is not local.
    #[error("cannot listen on {url}: {source}")]
    Listen {
        /// The listen URL.
        url: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The data directory holds Go etcd data that cannot be imported.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The cluster runs a newer etcd than is supported.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
    /// The contents of the data directory are unusable.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data file of an earlier release cannot be copied into the current format.
    #[error(
        "cannot migrate {file} to this release's format: the copy needs up to {needed}, but the disk \
         has {free} free. Nothing was changed. Free space or enlarge the disk, or compact the history \
         with the previous release"
    )]
    MigrationSpace {
        /// The data file.
        file: String,
        /// The size of the copy.
        needed: String,
        /// The free space.
        free: String,
    },
    /// The data directory cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The disk failed.
    #[error(transparent)]
    Storage(#[from] DiskError),
    /// Recovery from the stored data failed.
    #[error(transparent)]
    Recover(#[from] FatalError),
    /// A member that lost its disk must not vote under its old id (DESIGN: identity).
    #[error(
        "member {id} has already been bootstrapped: {peer} knows it, but {dir} has no data for it. \
         A member that lost its data may have voted, so it cannot rejoin under its old id. Against \
         another member, run `quorate member remove {id}`, then `quorate member add {} \
         --peer-urls={}`, which prints how to start it",
        cli::text::shell_word(.name),
        cli::text::shell_word(.peer_urls)
    )]
    AlreadyBootstrapped {
        /// This member's id.
        id: String,
        /// This member's name.
        name: String,
        /// This member's advertised peer URLs.
        peer_urls: String,
        /// The peer that knows this member.
        peer: String,
        /// The empty data directory.
        dir: String,
    },
    /// The member would bootstrap an empty cluster in place of one that has data.
    #[error(
        "{dir} is empty, but the backup archive {archive} has data of this member's cluster. If \
         other members have their data, start them, and replace this member with `quorate member \
         remove` and `quorate member add`. Otherwise run `quorate backup restore`. To bootstrap an \
         EMPTY cluster instead, use another --backup-url, or start once with --found-anew"
    )]
    Archived {
        /// The empty data directory.
        dir: String,
        /// The archive's location.
        archive: String,
    },
    /// Re-bootstrapping is unsafe: a surviving member would mistake the new history for a
    /// continuation of the old one.
    #[error(
        "--found-anew: {member} is running with data from this cluster and has no record of this \
         member's previous data directory, so it could not distinguish the new history from the \
         old one; stop it and move its data directory aside first"
    )]
    UnsafeRebootstrap {
        /// The surviving member's name.
        member: String,
    },
    /// The initial corruption check found that this member's history differs from its peers'.
    #[error("{id} found data inconsistency with peers: {peers}")]
    Corrupt {
        /// This member's id.
        id: String,
        /// The peers whose data differs.
        peers: String,
    },
    /// A thread or a runtime could not be created.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

impl StartError {
    /// Returns whether startup will keep failing until the operator changes the configuration or
    /// the data directory.
    pub fn is_permanent(&self) -> bool {
        match self {
            StartError::NotInCluster(_)
            | StartError::NoCertificate { .. }
            | StartError::Tls(_)
            | StartError::Version(_)
            | StartError::DataDir(_)
            | StartError::AlreadyBootstrapped { .. }
            | StartError::Archived { .. }
            | StartError::UnsafeRebootstrap { .. }
            | StartError::Recover(FatalError::Log(_) | FatalError::Superseded(_)) => true,
            // DNS records and the keys of the discovery service may appear later.
            StartError::Discovery(_) => false,
            // A port in use may be released, and a missing address may be assigned later.
            StartError::Listen { source, .. } => {
                source.kind() == std::io::ErrorKind::PermissionDenied
            }
            StartError::AuditLog { source, .. } => source.kind() != std::io::ErrorKind::StorageFull,
            StartError::Import(ImportError::Open(error)) | StartError::Open(error) => {
                is_permanent(error)
            }
            StartError::Import(error) => !matches!(
                error,
                ImportError::Running(_) | ImportError::Receive(_) | ImportError::Io { .. }
            ),
            StartError::Storage(error) | StartError::Recover(FatalError::Storage(error)) => {
                error.is_permanent()
            }
            StartError::Joining(_)
            | StartError::MigrationSpace { .. }
            | StartError::Recover(_)
            | StartError::Corrupt { .. }
            | StartError::Thread(_) => false,
        }
    }
}

fn is_permanent(error: &OpenError) -> bool {
    match error {
        OpenError::InUse { .. } => false,
        OpenError::Disk(error) => error.is_permanent(),
        _ => true,
    }
}

/// An error that stopped a running member.
#[derive(Debug, thiserror::Error)]
pub enum FatalError {
    /// The disk failed, so it is unsafe to continue.
    #[error(transparent)]
    Storage(#[from] DiskError),
    /// The data file could not be written.
    #[error(transparent)]
    Data(DataError),
    /// A file is corrupt. The damage is recorded, and the next start repairs it where that is safe.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A peer's snapshot has replaced the corrupt or discarded data file. Start the member again.
    #[error("a snapshot from a peer has replaced the data file")]
    DataFileReplaced,
    /// The data file was deleted, because a peer's snapshot fits only in its place. Start the
    /// member again.
    #[error("discarded the data file to make room for a smaller snapshot from a peer")]
    DataFileDiscarded,
    /// A file is corrupt, and a restart would not repair it.
    #[error("{0}")]
    Unrepaired(String),
    /// This version cannot decode a log entry, or a snapshot cannot be restored.
    #[error("{0}")]
    Log(String),
    /// This member was removed from the cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// This member bootstrapped a single-member cluster with the id of a cluster that is still
    /// running.
    #[error(
        "this member started a new cluster alone, but members of its former cluster are running \
         with the same cluster id. To rejoin them, move its data directory aside, then run `member \
         remove` and `member add` against them. To keep the new cluster, stop them permanently"
    )]
    DuplicateCluster,
    /// The cluster has continued without this member's data.
    #[error("{0}")]
    Superseded(String),
    /// This member's committed log conflicts with the leader's. Start it again: it then reports
    /// that, and serves no clients.
    #[error("{0}")]
    Diverged(String),
    /// A thread panicked. The panic message is on stderr.
    #[error("a thread of this member panicked")]
    Panicked,
}

impl From<DataError> for FatalError {
    fn from(error: DataError) -> FatalError {
        error.damage().map_or(FatalError::Data(error), FatalError::Damaged)
    }
}

/// An error during or after startup.
#[derive(Debug, thiserror::Error)]
pub enum StartOrFatalError {
    /// The member failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The member stopped on a fatal error.
    #[error(transparent)]
    Stop(#[from] FatalError),
}

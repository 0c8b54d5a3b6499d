//! The failures of a recovery.

pub(super) type Result<T> = std::result::Result<T, RecoverError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoverError {
    #[error("{0:#}")]
    Archive(anyhow::Error),
    #[error(transparent)]
    OtherProduct(#[from] inspect::OtherProduct),
    #[error("an archive has many states; add --at with a revision, zxid or time, or --latest")]
    MissingPoint,
    #[error("invalid path {0:?}: expected an absolute path, such as /app")]
    InvalidPath(String),
    #[error(
        "/zookeeper belongs to the ensemble and cannot be recovered; set quotas with `quorate zk \
         quota set`"
    )]
    ReservedPath,
    #[error("--exclude leaves nothing of \"{0}\"; remove one of the two")]
    ExcludedSelection(String),
    #[error(
        "--exclude \"{0}\" is outside the prefixes or paths to recover; give the whole prefix or \
         path, or remove the option"
    )]
    OutsideExclusion(String),
    #[error(
        "--exclude \"{exclusion}\" matches nothing in the source at {point}; check the name, or \
         remove the option"
    )]
    EmptyExclusion { exclusion: String, point: String },
    #[error("cannot connect to the cluster: {0:#}")]
    Connect(anyhow::Error),
    #[error("cannot read from the cluster: {0:#}")]
    Read(anyhow::Error),
    #[error("cannot write to the cluster: {0:#}")]
    Write(anyhow::Error),
    #[error(
        "the source has nothing under \"{selection}\" at {point}; check the name, or choose a \
         point before the deletion"
    )]
    EmptySelection { selection: String, point: String },
    #[error(
        "{cause}. {written} of {planned} planned writes are confirmed; fix the cause, and repeat \
         the command to continue"
    )]
    Incomplete { cause: String, written: u64, planned: u64 },
    #[error("not everything is back. {0}")]
    NotBack(String),
}

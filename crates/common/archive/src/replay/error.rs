//! The errors of a restore.

use crate::format::ReadError;
use crate::{Damage, ProductError, StoreError};
use consensus::Position;

/// Why a state cannot be restored. Each `nearest` is a sentence that names the nearest states that
/// can.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{}{nearest}", damage.iter().map(Damage::to_string).collect::<Vec<_>>().join("; "))]
    Damaged { damage: Vec<Damage>, nearest: String },
    #[error("the archive has no log yet; try again after the cluster's first write")]
    NoLog,
    #[error(
        "the archive ends with {end}, but the base snapshot or a segment before it is missing or \
         still being uploaded{nearest}"
    )]
    NoBase { end: String, nearest: String },
    #[error("{target} is outside the archive{nearest}")]
    Outside { target: String, nearest: String },
    #[error("{point} is ambiguous: several timelines have it, and their data may differ. Add {}", choices.join(" or "))]
    AmbiguousPoint { point: String, choices: Vec<String> },
    #[error(
        "{time} is ambiguous, because the clock of the uploading member or of the archive was \
         wrong, or two timelines overlap{nearest}. Restore one by its number and --timeline"
    )]
    AmbiguousTime { time: String, nearest: String },
    #[error(
        "the times of the writes around {time} are unknown, because the uploading member was \
         stopped, lagged, had no leader or had a wrong clock{nearest}. Restore one of them, or any \
         between them, by its number and --timeline"
    )]
    UnknownTime { time: String, nearest: String },
    #[error(
        "no transaction has zxid {zxid:#x}. The nearest restorable points are zxid {before:#x} and \
         zxid {after:#x} on timeline {timeline}"
    )]
    UnknownZxid { zxid: u64, before: u64, after: u64, timeline: u64 },
    #[error("cannot load {base}: {error}")]
    Load { base: String, error: ProductError },
    #[error("cannot replay entry {position}: {error}")]
    Apply { position: Position, error: ProductError },
    #[error("{0}")]
    Hash(ProductError),
}

/// Why the replay from one base snapshot has stopped.
pub(super) enum ReplayError {
    /// A replay from another base snapshot may succeed.
    Damaged(Damage),
    Fatal(RestoreError),
}

impl From<ReadError> for ReplayError {
    fn from(error: ReadError) -> ReplayError {
        match error {
            ReadError::Damaged(damage) => ReplayError::Damaged(damage),
            ReadError::Unavailable(error) => ReplayError::Fatal(error.into()),
        }
    }
}

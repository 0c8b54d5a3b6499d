//! The failures and events that an uploader reports to the operator.

use crate::{Missing, Moment, Origin, Product};
use alloc::string::{String, ToString};
use thiserror::Error;

/// A lasting reason why a member cannot keep the archive restorable.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Failure {
    #[error("{0}")]
    Io(String),
    #[error("the archive is a backup of {}; give this cluster an empty directory or prefix", .0.name())]
    OtherProduct(Product),
    #[error(
        "the archive belongs to a cluster at other addresses; give this cluster an empty directory \
         or prefix"
    )]
    OtherSite,
    #[error(
        "the archive belongs to a cluster with other writes; give this cluster an empty directory \
         or prefix"
    )]
    OtherHistory,
    #[error("the archive's manifest has vanished; check the mount, or restore the deleted objects")]
    Vanished,
    #[error("the archive's manifest is corrupt")]
    CorruptManifest,
    #[error(
        "the archive was replaced by an older state or by another archive; check the mount, or \
         restore its latest state"
    )]
    Replaced,
    #[error(
        "objects of the archive are missing; `quorate backup verify` lists them, and `quorate \
         backup snapshot` accepts the loss"
    )]
    Damaged,
    #[error(
        "the uploading member cannot list the archive, or read its latest state; that member's log \
         has the reason"
    )]
    Unreadable,
    #[error(
        "this member's clock differs from the archive's by {0:+} ms, so restores by time are \
         ambiguous; synchronize both"
    )]
    ClockSkew(i64),
}

impl Failure {
    /// Whether the failure ends if an operator lets this member's cluster adopt the archive.
    pub fn needs_adoption(&self) -> bool {
        use Failure::{CorruptManifest, OtherHistory, OtherSite, Replaced, Vanished};
        matches!(self, OtherSite | OtherHistory | Vanished | CorruptManifest | Replaced)
    }
}

impl Failure {
    pub(super) fn io(error: impl ToString) -> Failure {
        Failure::Io(error.to_string())
    }
}

/// A change that the member logs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    TookLease,
    BeganTimeline {
        number: u64,
        origin: Origin,
        at: Moment,
    },
    /// The archive no longer has writes that it had. The member's log still has them.
    Shrank {
        to: Moment,
    },
    Lost(Missing),
    /// The states before `oldest` can no longer be restored.
    Expired {
        oldest: Moment,
        retention_ms: u64,
    },
    /// This member's setting is shorter than the retention that applies.
    KeepsRetention {
        retention_ms: u64,
    },
}

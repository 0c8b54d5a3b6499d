//! Names of the top-level files in a data directory or WAL directory.

use crate::data;

/// Identifies the member that owns a data directory.
pub const MARKER: &str = "quorate";
/// Identifies the member that owns a separate WAL directory.
pub const LOG_MARKER: &str = "quorate-log";
/// Exists until a [restore](crate::restored) is complete.
pub(crate) const RESTORED: &str = "restored";
/// Locked by the process that has the directory open.
pub(crate) const LOCK: &str = "lock";
/// Names that indicate a member's data or an interrupted restore.
pub(crate) const RESERVED_NAMES: [&str; 6] =
    ["log", data::DIR, "journal", "births", ".restoring", LOG_MARKER];

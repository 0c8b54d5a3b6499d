//! The advice that commands append when they refuse corrupt data.

use etcd_storage::{DataError, OpenError};
use storage::RecoveryError;

const HINT: &str =
    ". If no member is intact, stop this one and copy its readable data with `quorate salvage`";

pub(crate) fn for_data(error: &DataError) -> &'static str {
    if error.damage().is_some() { HINT } else { "" }
}

pub(crate) fn for_open(error: &OpenError) -> &'static str {
    match error {
        OpenError::Data(error) => for_data(error),
        OpenError::Log(RecoveryError::Disk(_) | RecoveryError::Version { .. }) => "",
        OpenError::Log(_)
        | OpenError::Gap { .. }
        | OpenError::EntriesLost { .. }
        | OpenError::MissingMarker { .. } => HINT,
        _ => "",
    }
}

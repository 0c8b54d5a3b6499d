//! Decides whether a standalone server may continue in its epoch.
//!
//! Java always does: zxids keep counting across restarts, so a returning client can compare its
//! last zxid even if the directory was restored or recreated. But a former ensemble member may lack
//! transactions that its peers committed in that epoch. It would reuse their zxids, and the
//! divergence would be undetectable if it rejoined. Such a server therefore starts a new epoch,
//! once:
//!
//! ```text
//!   never in an ensemble               always epoch 0, as in Java
//!   left an ensemble in epoch 5        epoch 6 from the first standalone start, recorded in quorate.alone
//!   in an ensemble                     quorate.alone does not exist
//! ```
//!
//! The epoch files change only with the first transaction of that epoch. Back in its ensemble, a
//! server would otherwise win an election with an empty epoch, without the transactions that its
//! peers have committed meanwhile.

use crate::directory::{STANDALONE_EPOCH, read_small, recreate_file};
use crate::epochs::parse_number;
use consensus::HardState;
use std::io;
use storage::{Disk, DiskError, DiskOperation, disk_error};

/// Updates `quorate.alone` and returns whether the server may continue in its epoch. If not, it
/// must start the next one.
pub(crate) fn resolve_epoch(
    data: &Disk,
    standalone: bool,
    hard_state: HardState,
) -> Result<bool, DiskError> {
    if !standalone {
        return remove_epoch(data).map(|()| false);
    }
    let recorded = read_small(data, STANDALONE_EPOCH, 64)?
        .filter(|bytes| bytes.ends_with(b"\n"))
        .and_then(|bytes| parse_number(&bytes));
    let can_resume = hard_state.epoch == 0
        || hard_state.current == hard_state.epoch && recorded == Some(hard_state.epoch);
    if !can_resume {
        write_epoch(data, hard_state.epoch + 1)?;
    }
    Ok(can_resume)
}

fn write_epoch(data: &Disk, epoch: u64) -> Result<(), DiskError> {
    // A torn write is ignored on read and only costs another epoch.
    let file = recreate_file(data, STANDALONE_EPOCH)?;
    file.write_at(0, format!("{epoch}\n").as_bytes()).map_err(disk_error(
        data,
        DiskOperation::Write,
        STANDALONE_EPOCH,
    ))?;
    file.sync().map_err(disk_error(data, DiskOperation::Sync, STANDALONE_EPOCH))?;
    data.sync_dir("").map_err(disk_error(data, DiskOperation::Sync, ""))
}

fn remove_epoch(data: &Disk) -> Result<(), DiskError> {
    match data.remove(STANDALONE_EPOCH) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.map_err(disk_error(data, DiskOperation::Remove, STANDALONE_EPOCH))?;
            data.sync_dir("").map_err(disk_error(data, DiskOperation::Sync, ""))
        }
    }
}

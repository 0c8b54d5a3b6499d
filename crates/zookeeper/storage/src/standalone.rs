//! Decides whether a standalone server may continue in its epoch.
//!
//! Java always does: zxids keep counting across restarts, so a returning client can compare its last zxid even if the directory
//! was restored or recreated. But a former ensemble member may lack transactions that its peers committed in that epoch. It would
//! reuse their zxids, and the divergence would be undetectable if it rejoined. Such a server therefore starts a new epoch, once:
//!
//! ```text
//!   never in an ensemble               always epoch 0, as in Java
//!   left an ensemble in epoch 5        epoch 6 from the first standalone start, recorded in quorate.alone
//!   in an ensemble                     quorate.alone does not exist
//! ```

use crate::directory::{ALONE, create_anew, read_small};
use crate::epochs::number;
use consensus::Promise;
use std::io;
use storage::{Disk, DiskOperation, Fault, fault};

/// Updates `quorate.alone` and returns whether the server may continue in its epoch. If not, it must start the next one.
pub(crate) fn look(data: &Disk, alone: bool, promise: Promise) -> Result<bool, Fault> {
    if !alone {
        return forget(data).map(|()| false);
    }
    let noted = read_small(data, ALONE, 64)?.filter(|bytes| bytes.ends_with(b"\n")).and_then(|bytes| number(&bytes));
    let goes_on = promise.epoch == 0 || promise.current == promise.epoch && noted == Some(promise.epoch);
    if !goes_on {
        note(data, promise.epoch + 1)?;
    }
    Ok(goes_on)
}

fn note(data: &Disk, epoch: u64) -> Result<(), Fault> {
    // A torn write is ignored on read and only costs another epoch.
    let file = create_anew(data, ALONE)?;
    file.write_at(0, format!("{epoch}\n").as_bytes()).map_err(fault(data, DiskOperation::Write, ALONE))?;
    file.sync().map_err(fault(data, DiskOperation::Sync, ALONE))?;
    data.sync_dir("").map_err(fault(data, DiskOperation::Sync, ""))
}

fn forget(data: &Disk) -> Result<(), Fault> {
    match data.remove(ALONE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.map_err(fault(data, DiskOperation::Remove, ALONE))?;
            data.sync_dir("").map_err(fault(data, DiskOperation::Sync, ""))
        }
    }
}

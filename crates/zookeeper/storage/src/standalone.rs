//! Decides whether a standalone server may continue in its epoch.
//!
//! Java's does, always: its zxids count on over every restart, so that a client that was there before knows where it stands, even if the
//! folder is an older copy or a new one. But who was one of several may lack what the others committed in that epoch, and would give the
//! same zxids to something else; if they ever met again, nobody could tell. So such a server begins an epoch of its own first, once:
//!
//! ```text
//!   never in an ensemble                   epoch 0 for ever, as with Java
//!   was in an ensemble, up to epoch 5      epoch 6 from the first start alone on, which quorate.alone says
//!   is in an ensemble                      no such file
//! ```

use crate::directory::{ALONE, create_anew, read_small};
use crate::epochs::number;
use consensus::Promise;
use std::io;
use storage::{Disk, DiskOperation, Fault, fault};

/// Looks, and notes what will be true from now on. `false`: a new epoch is to begin, the next one.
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
    // Half of it says nothing, and costs another epoch.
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

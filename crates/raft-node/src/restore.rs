//! Brings the user's state machine to the state of a snapshot file.

use crate::disk::SnapshotFile;
use crate::until_stopped::UntilStopped;
use crate::{NodeError, StateMachine};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

/// Prepares `state` at a start. Returns its [`StateMachine::applied_index`], or 0 instead if the
/// snapshot has replaced that state.
///
/// The caller is inside the member's runtime, where the user's code could not block. So this uses a
/// thread of its own.
pub(crate) fn at_start(
    member: u64,
    state: &mut impl StateMachine,
    file: Option<SnapshotFile>,
) -> Result<Option<u64>, NodeError> {
    let prepare = move || {
        let stored_index = state.applied_index();
        // A state at the snapshot's own index is replaced too, because it may be the remainder of
        // an interrupted restore.
        match file.filter(|file| stored_index.is_none_or(|index| index <= file.header.index)) {
            Some(file) => restore(member, state, &file, &AtomicBool::new(false))
                .map(|()| stored_index.and(Some(0))),
            None => Ok(stored_index),
        }
    };

    thread::scope(|scope| {
        let thread = thread::Builder::new()
            .name(format!("raft-{member}-machine"))
            .spawn_scoped(scope, prepare);
        thread.map_err(NodeError::thread)?.join().map_err(|_| NodeError::machine_panicked())?
    })
}

/// Replaces `state`. If `has_stopped` is set meanwhile, this succeeds with an undefined state,
/// which the next start replaces.
pub(crate) fn restore(
    member: u64,
    state: &mut impl StateMachine,
    file: &SnapshotFile,
    has_stopped: &AtomicBool,
) -> Result<(), NodeError> {
    let index = file.header.index;
    let started_at = Instant::now();
    tracing::info!(member, index, "restoring a snapshot");

    let mut input = UntilStopped { inner: file.reader(), has_stopped };
    let restored = state.restore(&mut input);
    if has_stopped.load(Ordering::Relaxed) {
        return Ok(());
    }

    // The state machine may have ignored an error, or the rest of the file.
    while !input.inner.next_chunk()?.is_empty() {}
    restored
        .map_err(|error| NodeError::StateMachine(format!("cannot restore a snapshot: {error}")))?;

    tracing::info!(member, index, elapsed = ?started_at.elapsed(), "restored a snapshot");
    Ok(())
}

//! Shows each entry of a run, with its time, to a caller that applies it.

use super::error::ReplayError;
use super::{Loader, Machine, Replay, RestoreError};
use crate::Store;
use crate::format::decode_segment;
use crate::prefetch::prefetch;
use archivist::{BaseName, Catalog, Run};
use consensus::Entry;

/// Loads `base`, and passes each later entry of `run` to `visit` until that returns false. The time
/// is the entry's own, or else the latest at which it can have been committed.
pub fn walk<L: Loader>(
    store: &dyn Store,
    catalog: &Catalog,
    run: &Run,
    base: &BaseName,
    loader: &mut L,
    mut visit: impl FnMut(&mut L::Machine, &Entry, Option<u64>) -> bool,
) -> Result<(), RestoreError> {
    let segments = run.after(base);
    let result = Replay::load(store, catalog, run.timeline, base, loader).and_then(|mut replay| {
        prefetch(store, segments, |payloads| {
            for name in segments {
                let payload = payloads.next().expect("each name has a payload")?;
                let segment = decode_segment(name, payload)?;

                let mut marks = segment.marks.iter().peekable();
                for entry in &segment.entries {
                    while marks.next_if(|mark| mark.position < entry.position).is_some() {}
                    if entry.position <= replay.applied {
                        continue;
                    }
                    replay.applied = entry.position;

                    let bound = marks.peek().map(|mark| mark.moment.time_ms);
                    if !visit(&mut replay.machine, entry, L::Machine::time_ms(entry).or(bound)) {
                        return Ok(());
                    }
                }
            }
            Ok(())
        })
    });

    result.map_err(|error| match error {
        ReplayError::Damaged(damage) => {
            RestoreError::Damaged { damage: vec![damage], nearest: String::new() }
        }
        ReplayError::Fatal(error) => error,
    })
}

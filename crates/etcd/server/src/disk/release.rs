//! When the data thread looks for free space in the data file, and how fast it gives that back to the file system.

use crate::error::FatalError;
use etcd_member::DataFileId;
use etcd_storage::DataFile;
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Free space is looked for so long after the last flush that removed something, or later if a reader still holds it.
const SEARCH_AFTER: Duration = Duration::from_secs(3);
/// For so long a flush waits for that. Clients do not.
const SEARCH_DELAYS: Duration = Duration::from_secs(1);
/// The log's syncs wait while the file system frees blocks. So holes are small, and a rest follows each.
const HOLE_BYTES: u64 = 1 << 20;
/// The rest after a hole of the full size; that after a smaller one is shorter in proportion.
const HOLE_REST: Duration = Duration::from_millis(25);
/// On a slow disk the rest is longer: so many times as long as the hole took.
const REST_OVER_WORK: u32 = 9;

/// What is left to do for the data file that was flushed last.
#[derive(Default)]
pub(super) struct SpaceRelease {
    /// Only while something is left to do: it keeps a replaced file on the disk.
    file: Option<(DataFileId, DataFile)>,
    search_at: Option<Instant>,
    punch_at: Option<Instant>,
    punched_bytes: u64,
}

impl SpaceRelease {
    /// When [`SpaceRelease::step`] has something to do.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.search_at.into_iter().chain(self.punch_at).min()
    }

    pub(super) fn on_flushed(&mut self, id: DataFileId, data: DataFile, has_removed: bool) {
        if self.file.as_ref().is_some_and(|(known, _)| *known != id) {
            *self = SpaceRelease::default();
        }
        if has_removed && data.has_space_to_release() {
            self.file = Some((id, data));
            self.search_at = Some(Instant::now() + SEARCH_AFTER);
        }
    }

    /// Searches, or punches one hole. Commands that come meanwhile go to `waiting`.
    pub(super) fn step<Command>(
        &mut self,
        commands: &Receiver<Command>,
        waiting: &mut VecDeque<Command>,
    ) -> Result<(), FatalError> {
        let Some((_, data)) = self.file.clone() else { return Ok(()) };
        if self.search_at.is_none_or(|at| at > Instant::now()) {
            self.punch(&data);
        } else if data.is_space_held() {
            self.search_at = Some(Instant::now() + SEARCH_AFTER);
        } else {
            search(&data, commands, waiting)?;
            (self.search_at, self.punch_at) = (None, Some(Instant::now()));
        }
        if self.deadline().is_none() {
            *self = SpaceRelease::default();
        }
        Ok(())
    }

    fn punch(&mut self, data: &DataFile) {
        let begun = Instant::now();
        self.punch_at = None;
        match data.punch_hole(HOLE_BYTES) {
            Ok(0) => {
                info!(bytes = std::mem::take(&mut self.punched_bytes), "gave free space of the data file back to the file system")
            }
            Ok(bytes) => {
                self.punched_bytes += bytes;
                let rest = HOLE_REST.mul_f64(bytes as f64 / HOLE_BYTES as f64).max(begun.elapsed() * REST_OVER_WORK);
                self.punch_at = Some(Instant::now() + rest);
            }
            Err(error) => warn!(%error, "cannot punch holes in the data file: its free space stays in it, and is used again"),
        }
    }
}

fn search<Command>(data: &DataFile, commands: &Receiver<Command>, waiting: &mut VecDeque<Command>) -> Result<(), FatalError> {
    let mut waits_since = None;
    Ok(data.find_free_space(&mut || {
        match commands.try_recv() {
            Ok(command) => {
                waiting.push_back(command);
                waits_since.get_or_insert_with(Instant::now);
            }
            Err(TryRecvError::Disconnected) => return true,
            Err(TryRecvError::Empty) => {}
        }
        waits_since.is_some_and(|since| since.elapsed() > SEARCH_DELAYS)
    })?)
}

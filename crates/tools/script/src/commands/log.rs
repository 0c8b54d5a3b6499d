//! `log 1 1x3 4x2 [term=5] [vote=2]`: sets a member's log at the start of the script.

use super::cluster::{connect, start};
use crate::args::{self, Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::words::FILLER;
use crate::world::World;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Instant, Position, Promise};

/// The longest log to begin with.
const ENTRIES_MAX: usize = 1000;
/// And its highest term, from which others can still follow.
const EPOCH_MAX: u64 = 1_000_000;

/// Writes the log and starts the member anew.
pub(super) fn log<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    if world.now > Instant::ZERO {
        return Err(BadArgument::boxed("log", "no log to be made once time has passed"));
    }
    let mut entries: Vec<Entry> = Vec::new();
    while let Some(word) = args.word() {
        let (epoch, count) = word.split_once('x').ok_or_else(|| BadArgument::boxed(word, "a run such as 4x2"))?;
        let (epoch, count): (u64, usize) = (args::number(epoch)?, args::number(count)?);
        let before = entries.last().map_or(1, |entry: &Entry| entry.position.epoch);
        if epoch < before || epoch > EPOCH_MAX || count > ENTRIES_MAX - entries.len() {
            return Err(BadArgument::boxed(word, "a run of a later term, in a log of at most 1000 entries"));
        }
        for _ in 0..count {
            let last = entries.last().map_or(Position::ZERO, |entry| entry.position);
            let position = P::following(last, epoch);
            entries.push(Entry { position, kind: EntryKind::Command, data: Bytes::from_static(FILLER) });
        }
    }
    let last = entries.last().map_or(0, |entry| entry.position.epoch);
    let epoch = args.key_number(P::EPOCH)?.unwrap_or(last);
    if !(last..=EPOCH_MAX).contains(&epoch) {
        return Err(BadArgument::boxed(&epoch.to_string(), "no less than the log's last"));
    }
    let vote = args.key_node("vote")?;
    let disk = &mut world.member_mut(id)?.disk;
    disk.synced.entries = entries;
    disk.synced.promise = Promise { vote, ..P::promised(epoch) };
    disk.written = disk.synced.clone();
    start(world, id)?;
    connect(world, id)
}

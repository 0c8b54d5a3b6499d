//! `log 1 1x3 4x2 [term=5] [vote=2]`: sets a member's log at the start of the script.

use super::cluster::{connect, start};
use crate::args::{self, Args, BadArgument};
use crate::display::FILLER;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use bytes::Bytes;
use consensus::{Entry, EntryKind, HardState, Instant, Position};

/// Maximum length of an initial log.
const ENTRIES_MAX: usize = 1000;
/// Maximum initial term, leaving room for later terms.
const EPOCH_MAX: u64 = 1_000_000;

/// Writes the log and restarts the member.
pub(super) fn log<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    if world.now > Instant::ZERO {
        return Err(BadArgument::boxed("log", "this command before the clock advances"));
    }
    let mut entries: Vec<Entry> = Vec::new();
    while let Some(arg) = args.next_positional() {
        let (epoch, count) = arg
            .split_once('x')
            .ok_or_else(|| BadArgument::boxed(arg, "TERMxCOUNT, such as 4x2"))?;
        let epoch: u64 = args::number(epoch)?;
        let count: usize = args::number(count)?;
        let previous_epoch = entries.last().map_or(1, |entry: &Entry| entry.position.epoch);
        if epoch < previous_epoch || epoch > EPOCH_MAX || count > ENTRIES_MAX - entries.len() {
            return Err(BadArgument::boxed(
                arg,
                "nondecreasing terms and at most 1000 entries in total",
            ));
        }
        for _ in 0..count {
            let last = entries.last().map_or(Position::ZERO, |entry| entry.position);
            let position = P::next_position(last, epoch);
            entries.push(Entry {
                position,
                kind: EntryKind::Command,
                data: Bytes::from_static(FILLER),
            });
        }
    }
    let last = entries.last().map_or(0, |entry| entry.position.epoch);
    let epoch = args.key_number(P::EPOCH)?.unwrap_or(last);
    if !(last..=EPOCH_MAX).contains(&epoch) {
        return Err(BadArgument::boxed(&epoch.to_string(), "at least the term of the last entry"));
    }
    let vote = args.key_node("vote")?;
    let disk = &mut world.member_mut(id)?.disk;
    disk.synced.entries = entries;
    disk.synced.hard_state = HardState { vote, ..P::hard_state_for_epoch(epoch) };
    disk.written = disk.synced.clone();
    start(world, id)?;
    connect(world, id)
}

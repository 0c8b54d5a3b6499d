//! Makes one survivor the only member, as `quorate recover` does for etcd.
//!
//! ```text
//!   log   … committed … last │ empty │ remove 2 │ remove 3 │
//!                             └─ appended in a much higher term; then the whole log is committed
//! ```
//!
//! The member keeps its id and its whole log, which includes every write that it helped to commit.
//! No command is applied here, so the next start is an ordinary one for the state machine. A new
//! lineage separates the member from its former peers.

use crate::disk::{Directory, Metadata};
use crate::{NodeError, codec};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Ticket};
use replica::{RequestId, Roster, term_after_recovery};
use runtime::clock::{random_u64, wall};
use storage::{DiskError, Log};

/// Maximum size of one read from the WAL.
const READ_BYTES_MAX: usize = 1 << 20;

pub(crate) fn remove_other_members(
    directory: &Directory,
    metadata: Metadata,
) -> Result<(), NodeError> {
    let id = metadata.id;
    let log = directory.recover_log(&metadata)?;
    let mut roster = last_roster(directory, &metadata, &log)?;
    if !roster.addresses.contains_key(&id) {
        return Err(NodeError::CannotRecover(format!(
            "according to its log, member {id} was removed or has not caught up; recover another \
             member, or restore a backup"
        )));
    }

    let last = log.last();
    let term = term_after_recovery(log.hard_state().epoch, wall());
    let entries = recovery_entries(&mut roster, id, Position::new(term, last.index + 1));

    // The metadata goes first, so that the former peers are rejected even if a later step fails. It
    // forgets the directories of later members, whose ids the log may not know.
    let dir_ids =
        metadata.dir_ids.clone().filtered(|member| metadata.is_founder(member) || member.0 == id);
    let moves = metadata.moves.merge(&metadata.moves, |member| member == id);
    let lineage = metadata.lineage.recovered_as(random_u64());
    let recovered =
        Metadata { roster, lineage, dir_ids, moves, address_hints: Default::default(), ..metadata };
    directory.store_metadata(&recovered).map_err(NodeError::disk)?;

    commit(log, NodeId(id), term, entries).map_err(NodeError::disk)?;
    tracing::warn!(
        member = id,
        term,
        "recovered as the only member, with the log up to entry {last}"
    );
    Ok(())
}

/// The membership at the end of the log. The stored roster may be older, or newer than anything
/// that this member can apply.
fn last_roster(directory: &Directory, metadata: &Metadata, log: &Log) -> Result<Roster, NodeError> {
    let mut roster = directory
        .snapshot()
        .map_or_else(|| Roster::new(metadata.founders.clone()), |file| file.header.roster.clone());
    let mut next = directory.snapshot_position().index + 1;
    let reader = log.reader();

    while next <= log.last().index {
        let entries =
            reader.read(next, log.last().index, READ_BYTES_MAX).map_err(NodeError::disk)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        next += entries.len() as u64;

        for entry in entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Configuration && !entry.data.is_empty())
        {
            let unknown = |_| {
                NodeError::Unsupported(format!("entry {} has an unknown format", entry.position))
            };
            if let Some((checked_index, change)) =
                codec::decode(&entry.data).map_err(unknown)?.change.as_deref()
            {
                roster.apply(entry.position, *checked_index, change);
            }
        }
    }
    Ok(roster)
}

/// Returns the entries from `first` on, and applies them to `roster`.
fn recovery_entries(roster: &mut Roster, survivor: u64, first: Position) -> Vec<Entry> {
    let mut entries = vec![Entry { position: first, kind: EntryKind::Command, data: Bytes::new() }];
    for change in roster.clone().recovery(survivor) {
        let position = Position::new(first.epoch, first.index + entries.len() as u64);
        let checked_index = roster.index;
        assert!(
            roster.apply(position, checked_index, &change),
            "the changes of a recovery are valid"
        );

        let data =
            codec::change_command(RequestId(random_u64().into()), checked_index, change).encoded;
        entries.push(Entry { position, kind: EntryKind::Configuration, data });
    }
    entries
}

fn commit(mut log: Log, survivor: NodeId, term: u64, entries: Vec<Entry>) -> Result<(), DiskError> {
    let hard_state = HardState { epoch: term, vote: Some(survivor), ..log.hard_state() };
    let append = Append { after: log.last(), entries };
    log.write(&[Persist {
        ticket: Ticket::default(),
        hard_state: Some(hard_state),
        append: Some(append),
    }])?;
    // The entries must be durable before they are marked as committed.
    log.sync()?;

    let hard_state = HardState { committed: log.last().index, ..hard_state };
    log.write(&[Persist {
        ticket: Ticket::default(),
        hard_state: Some(hard_state),
        append: None,
    }])?;
    log.close()
}

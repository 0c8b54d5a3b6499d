//! Rejects peer messages with entries that this member could not apply, and stamps the entries from
//! Go members.

use bytes::Bytes;
use consensus::{Entry, EntryKind};
use etcd_wire::codec;
use keyspace::GoRelease;
use raft::{Body, Message};
use replica::Undecodable;

/// An entry that this member cannot apply.
pub(crate) struct InapplicableEntry {
    pub(crate) index: u64,
    /// The commit index of the append that contains the entry.
    pub(crate) commit: u64,
    pub(crate) reason: Undecodable,
}

/// Checks that a message's entries can be applied. Once committed, an undecodable entry would stop
/// this member permanently, so the message is dropped before it reaches the log.
pub(crate) fn check(message: &Message) -> Result<(), InapplicableEntry> {
    let Body::Append { entries, commit, .. } = &message.body else { return Ok(()) };
    entries.iter().try_for_each(|entry| {
        decode_entry(entry).map(drop).map_err(|reason| InapplicableEntry {
            index: entry.position.index,
            commit: *commit,
            reason,
        })
    })
}

/// [Stamps](codec::stamp) the entries and proposals in a message, if its sender runs this release
/// of Go etcd.
pub(crate) fn stamp(message: &mut Message, sender: Option<GoRelease>) {
    let Some(release) = sender else { return };
    let stamp = |kind, data: &mut Bytes| {
        if kind == EntryKind::Command {
            *data = codec::stamp(std::mem::take(data), release);
        }
    };
    match &mut message.body {
        Body::Append { entries, .. } => {
            entries.iter_mut().for_each(|entry| stamp(entry.kind, &mut entry.data))
        }
        Body::Propose { proposals } => {
            proposals.iter_mut().for_each(|(kind, data)| stamp(*kind, data))
        }
        _ => {}
    }
}

/// Decodes an entry. Fails if this member cannot apply it.
pub(crate) fn decode_entry(entry: &Entry) -> Result<codec::DecodedEntry, Undecodable> {
    codec::decode(entry).map_err(|error| Undecodable(error.to_string()))
}

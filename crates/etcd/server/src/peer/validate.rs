//! Rejects peer messages with entries that this member could not apply.

use consensus::Entry;
use etcd_wire::codec;
use raft::{Body, Message};
use replica::Undecodable;

/// An entry that this member cannot apply.
pub(crate) struct InapplicableEntry {
    pub(crate) index: u64,
    /// The commit index of the append that contains the entry.
    pub(crate) commit: u64,
    pub(crate) reason: Undecodable,
}

/// Checks that a message's entries can be applied. Once committed, an undecodable entry would stop this member permanently, so
/// the message is dropped before it reaches the log.
pub(crate) fn check(message: &Message) -> Result<(), InapplicableEntry> {
    let Body::Append { entries, commit, .. } = &message.body else { return Ok(()) };
    entries.iter().try_for_each(|entry| {
        decode_entry(entry).map(drop).map_err(|reason| InapplicableEntry { index: entry.position.index, commit: *commit, reason })
    })
}

/// Decodes an entry. Fails if this member cannot apply it.
pub(crate) fn decode_entry(entry: &Entry) -> Result<codec::DecodedEntry, Undecodable> {
    codec::decode(entry).map_err(|error| Undecodable(error.to_string()))
}

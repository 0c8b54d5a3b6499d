//! Rejects peer messages with entries that this member could not apply.

use consensus::Entry;
use etcd_wire::codec;
use raft::{Body, Message};
use replica::Undecodable;

/// Whether a message's entries could be applied here. One that could not would stop this member for good once it was committed, so it is
/// not even taken into the log: the message counts as lost.
pub(crate) fn check(message: &Message) -> Result<(), Undecodable> {
    match &message.body {
        Body::Append { entries, .. } => entries.iter().try_for_each(|entry| applicable(entry).map(drop)),
        _ => Ok(()),
    }
}

/// What an entry says, if it can be applied here.
pub(crate) fn applicable(entry: &Entry) -> Result<codec::DecodedEntry, Undecodable> {
    codec::decode(entry).map_err(|why| Undecodable(why.to_string()))
}

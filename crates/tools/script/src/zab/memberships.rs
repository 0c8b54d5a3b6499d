//! Changes of the list of servers, as scripts log them: `voters 1, 2, 4`.

use crate::words;
use bytes::Bytes;
use consensus::{Configuration, Entry, NodeId, Position};
use zab::{Membership, ReconfigSetup};

const PREFIX: &str = "voters ";

/// The command that makes these the voters.
pub(super) fn change(voters: &[NodeId]) -> Bytes {
    format!("{PREFIX}{}", words::nodes(voters.iter().copied())).into()
}

/// The voters that a command names.
pub(crate) fn voters(command: &[u8]) -> Option<Configuration> {
    let list = str::from_utf8(command).ok()?.strip_prefix(PREFIX)?;
    Some(Configuration::of(list.split(", ").filter_map(|id| id.parse().ok()).map(NodeId)))
}

fn read(entry: &Entry) -> Option<Membership> {
    Some(Membership { version: entry.position, configuration: voters(&entry.data)?, text: Bytes::new() })
}

/// What a server goes by when it starts: what it has kept, or the list with which it is started for the first time.
pub(super) fn reconfiguration(first: &Configuration, kept: &[Membership]) -> ReconfigSetup {
    let first = || Membership { version: Position::ZERO, configuration: first.clone(), text: Bytes::new() };
    let mut kept = kept.iter().cloned();
    ReconfigSetup { read, present: kept.next().unwrap_or_else(first), pending: kept.collect() }
}

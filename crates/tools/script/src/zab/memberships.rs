//! Membership changes, encoded in script logs as `voters 1, 2, 4`.

use crate::words;
use bytes::Bytes;
use consensus::{Configuration, Entry, NodeId, Position};
use zab::{Membership, ReconfigSetup};

const PREFIX: &str = "voters ";

/// Encodes a command that sets the voters.
pub(super) fn change(voters: &[NodeId]) -> Bytes {
    format!("{PREFIX}{}", words::nodes(voters.iter().copied())).into()
}

/// Parses the voters from a membership command.
pub(crate) fn voters(command: &[u8]) -> Option<Configuration> {
    let list = str::from_utf8(command).ok()?.strip_prefix(PREFIX)?;
    Some(Configuration::of(list.split(", ").filter_map(|id| id.parse().ok()).map(NodeId)))
}

fn read(entry: &Entry) -> Option<Membership> {
    Some(Membership { version: entry.position, configuration: voters(&entry.data)?, text: Bytes::new() })
}

/// Returns a server's memberships at startup: the persisted ones, or `initial` on the first start.
pub(super) fn reconfiguration(first: &Configuration, kept: &[Membership]) -> ReconfigSetup {
    let first = || Membership { version: Position::ZERO, configuration: first.clone(), text: Bytes::new() };
    let mut kept = kept.iter().cloned();
    ReconfigSetup { read, present: kept.next().unwrap_or_else(first), pending: kept.collect() }
}

//! Membership changes, encoded in script logs as `voters 1, 2, 4`.

use crate::display;
use bytes::Bytes;
use consensus::{Configuration, Entry, NodeId, Position};
use zab::{Membership, ReconfigSetup};

const PREFIX: &str = "voters ";

/// Encodes a command that sets the voters.
pub(super) fn change(voters: &[NodeId]) -> Bytes {
    format!("{PREFIX}{}", display::nodes(voters.iter().copied())).into()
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
pub(super) fn reconfiguration(initial: &Configuration, persisted: &[Membership]) -> ReconfigSetup {
    let initial = || Membership { version: Position::ZERO, configuration: initial.clone(), text: Bytes::new() };
    let mut persisted = persisted.iter().cloned();
    ReconfigSetup { read, present: persisted.next().unwrap_or_else(initial), pending: persisted.collect() }
}

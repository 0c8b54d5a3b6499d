//! Membership changes, encoded in script logs as `voters 1, 2, 4` or `voters 1, 2; observers 4`.

use crate::display;
use crate::replicated::request;
use bytes::Bytes;
use consensus::{Configuration, Entry, NodeId, Position};
use zab::{Membership, ReconfigSetup};

const VOTERS: &str = "voters ";
const OBSERVERS: &str = "; observers ";

/// Encodes a command that sets the membership.
pub(super) fn change(voters: &[NodeId], observers: &[NodeId]) -> Bytes {
    let mut command = format!("{VOTERS}{}", display::nodes(voters.iter().copied()));
    if !observers.is_empty() {
        command += &format!("{OBSERVERS}{}", display::nodes(observers.iter().copied()));
    }
    command.into()
}

/// Parses a membership command.
pub(crate) fn parse(command: &[u8]) -> Option<Configuration> {
    let (lists, _) = request::decode(command.strip_prefix(VOTERS.as_bytes())?);
    let (voters, observers) = lists.split_once(OBSERVERS).unwrap_or((lists, ""));
    Some(Configuration { learners: ids(observers).collect(), ..Configuration::of(ids(voters)) })
}

fn ids(list: &str) -> impl Iterator<Item = NodeId> {
    list.split(", ").filter_map(|id| id.parse().ok()).map(NodeId)
}

fn read(entry: &Entry) -> Option<Membership> {
    Some(Membership { version: entry.position, configuration: parse(&entry.data)?, text: Bytes::new() })
}

/// Returns a server's memberships at startup: the persisted ones, or `initial` on the first start.
pub(super) fn reconfiguration(initial: &Configuration, persisted: &[Membership]) -> ReconfigSetup {
    let initial = || Membership { version: Position::ZERO, configuration: initial.clone(), text: Bytes::new() };
    let mut persisted = persisted.iter().cloned();
    ReconfigSetup { read, present: persisted.next().unwrap_or_else(initial), pending: persisted.collect() }
}

/// Adds the reconfigs in the log, as the server does. The persisted memberships lack one whose truncation a crash has undone.
pub(super) fn add_logged(setup: &mut ReconfigSetup, log: &[Entry]) {
    setup.pending.extend(log.iter().filter_map(read));
    setup.pending.sort_by_key(|membership| membership.version);
}

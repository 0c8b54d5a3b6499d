//! Membership changes, encoded in script logs as `voters 1, 2, 4` or `voters 1, 2; observers 4`.

use crate::display;
use crate::replicated::request;
use bytes::Bytes;
use checker::{SharedChecker, ZabRules};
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
    Some(Membership {
        version: entry.position,
        configuration: parse(&entry.data)?,
        text: Bytes::new(),
    })
}

/// Returns a server's memberships at startup: the persisted ones, or `initial` on the first start.
pub(super) fn reconfiguration(initial: &Configuration, persisted: &[Membership]) -> ReconfigSetup {
    let initial = || Membership {
        version: Position::ZERO,
        configuration: initial.clone(),
        text: Bytes::new(),
    };
    let mut persisted = persisted.iter().cloned();
    ReconfigSetup {
        read,
        present: persisted.next().unwrap_or_else(initial),
        pending: persisted.collect(),
    }
}

/// Adds the reconfigs in the log, as the server does. The persisted memberships lack one whose
/// truncation a crash has undone.
pub(super) fn add_logged(setup: &mut ReconfigSetup, log: &[Entry]) {
    setup.pending.extend(log.iter().filter_map(read));
    setup.pending.sort_by_key(|membership| membership.version);
}

/// A server's lists, starting with its current one. They change by `restart 1 servers="1 2"`.
pub(super) fn lists(core: &zab::Zab) -> Vec<Configuration> {
    std::iter::once(core.configuration()).chain(core.previous_configurations()).cloned().collect()
}

/// The lists of a server's previous run.
pub(super) fn stored_lists(
    initial: &Configuration,
    persisted: &[Membership],
) -> Vec<Configuration> {
    if persisted.is_empty() {
        vec![initial.clone()]
    } else {
        persisted.iter().map(|it| it.configuration.clone()).collect()
    }
}

/// Without dynamic reconfiguration, persists a server's lists as memberships without versions, from
/// their first change on.
pub(super) fn save_lists(
    core: &zab::Zab,
    persisted: &mut Vec<Membership>,
    checker: Option<&SharedChecker<ZabRules>>,
) {
    if persisted.is_empty() && core.previous_configurations().is_empty() {
        return;
    }
    if let Some(checker) = checker
        && persisted.first().is_none_or(|it| it.configuration != *core.configuration())
    {
        checker.borrow_mut().add_configuration(core.configuration().clone());
    }
    let unversioned =
        |configuration| Membership { version: Position::ZERO, configuration, text: Bytes::new() };
    *persisted = lists(core).into_iter().map(unversioned).collect();
}

//! Names the members between which TLS fails. That splits a cluster although every process runs, so it comes first in the report.

use super::journals::Journals;
use super::{format_list, format_time};
use journal::Event;
use std::collections::{BTreeMap, BTreeSet};

/// Describes the TLS failures that lasted to the end of their members' journals.
pub(super) fn describe_failures(journals: &Journals) -> Option<String> {
    let mut failures = BTreeMap::new();
    for entry in journals.all() {
        let member = entry.member.as_str();
        match &entry.event {
            Event::TlsFailed { peer, error } => drop(failures.insert((member, peer.as_str()), (entry.at, error.as_str()))),
            Event::TlsFailureEnded { peer } => failures.retain(|&pair, _| pair != (member, peer) && pair != (peer, member)),
            Event::Started { .. } => failures.retain(|&(from, _), _| from != member),
            _ => {}
        }
    }
    let since = format_time(failures.values().map(|&(at, _)| at).min()?);
    let mut by_error: BTreeMap<&str, [BTreeSet<&str>; 2]> = BTreeMap::new();
    for ((member, peer), (_, error)) in failures {
        let [members, peers] = by_error.entry(error).or_default();
        members.insert(member);
        peers.insert(peer);
    }
    let lines = by_error.into_iter().map(|(error, sides)| {
        let ([members, peers], error) = (sides.map(format_list), error.replace('\n', " "));
        format!("  {members} cannot connect to {peers}: {error}\n")
    });
    Some(format!(
        "Why: TLS between running members has been failing since {since}.\n{}What to do: correct the peer certificate or the \
         trusted CAs. The files are reloaded without a restart.\n",
        lines.collect::<String>()
    ))
}

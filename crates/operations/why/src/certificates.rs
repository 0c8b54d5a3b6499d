//! Names the members between which TLS fails. That splits a cluster although every process runs, so
//! it comes first in the report.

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
            Event::TlsFailed { peer, error } => {
                failures.insert((member, peer.as_str()), (entry.at, error.as_str()));
            }
            Event::TlsFailureEnded { peer } => {
                failures.retain(|&pair, _| pair != (member, peer) && pair != (peer, member))
            }
            Event::Started { .. } => failures.retain(|&(from, _), _| from != member),
            // A removed member loses its name, so no later event could end its failures.
            Event::MembershipChanged { voters, outgoing, learners } => {
                let is_listed = |name: &str| {
                    voters.iter().chain(outgoing).chain(learners).any(|listed| listed == name)
                };
                failures.retain(|&(from, to), _| {
                    (from != member || is_listed(to)) && (to != member || is_listed(from))
                });
            }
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
        let [members, peers] = sides.map(format_list);
        let error = error.replace('\n', " ");
        format!("  {members} cannot connect to {peers}: {error}\n")
    });
    Some(format!(
        "Why: TLS between running members has been failing since {since}.\n{}What to do: correct \
         the peer certificate or the trusted CAs. The files are reloaded without a restart.\n",
        lines.collect::<String>()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Entry;
    use jiff::Timestamp;

    #[test]
    fn failures_end_with_the_removal_of_their_member() {
        let failed =
            |peer: &str| Event::TlsFailed { peer: peer.to_owned(), error: "untrusted".to_owned() };
        for (other_voter, is_reported) in [("m3", true), ("m2", false)] {
            let voters = vec!["m1".to_owned(), other_voter.to_owned()];
            let changed =
                Event::MembershipChanged { voters, outgoing: Vec::new(), learners: Vec::new() };
            let events = [("m1", failed("m3")), ("m3", failed("m1")), ("m1", changed)];
            let entries = (0..).zip(events).map(|(second, (member, event))| Entry {
                at: Timestamp::from_second(second).unwrap(),
                member: member.to_owned(),
                is_zookeeper: false,
                event,
                text: String::new(),
                is_first: false,
                clock: 1,
            });
            assert_eq!(
                describe_failures(&Journals::merge(entries.collect())).is_some(),
                is_reported
            );
        }
    }
}

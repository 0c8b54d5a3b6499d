//! Names the members whose disks are full. That stops writes without a leader change, so it comes
//! first in the report.

use super::entry::Entry;
use super::journals::Journals;
use super::{format_list, format_time};
use jiff::Timestamp;
use journal::Event;
use std::collections::BTreeMap;

/// Describes the disks that were full at the end of their members' journals.
pub(super) fn describe_full(journals: &Journals) -> Option<String> {
    let full = full_at(journals, Timestamp::MAX);
    let first = full.values().min_by_key(|entry| entry.at)?;
    let members = format_list(full.keys().copied().collect());
    let since = format_time(first.at);
    let subject = if full.len() == 1 {
        format!("the disk of {members} has")
    } else {
        format!("the disks of {members} have")
    };
    Some(format!(
        "Why: {subject} been full since {since}.\nWhat to do: {}. No restart is needed.\n",
        advice(journals, first)
    ))
}

/// The members whose disks were full at this time, with the entries that reported it.
pub(super) fn full_at(journals: &Journals, at: Timestamp) -> BTreeMap<&str, &Entry> {
    let mut full = BTreeMap::new();
    for entry in journals.between(Timestamp::MIN, at) {
        match entry.event {
            Event::DiskFull { .. } => drop(full.insert(entry.member.as_str(), entry)),
            // A process that starts on a full disk reports it again.
            Event::DiskFreed { .. } | Event::Started { .. } => {
                full.remove(entry.member.as_str());
            }
            _ => {}
        }
    }
    full
}

pub(super) fn advice(journals: &Journals, report: &Entry) -> &'static str {
    if report.is_zookeeper {
        "run zkCleanup.sh or enable autopurge, delete other files, or enlarge the disk"
    } else if journals.is_raft_node() {
        "delete other files, or enlarge the disk"
    } else {
        "compact the history with `quorate compact`, delete other files, or enlarge the disk; \
         `quorate status` tells which applies"
    }
}

//! Corrects clock skew and clock jumps by converting all timestamps to the clock that most members
//! share.
//!
//! Offsets are estimated from events that several members record at nearly the same time: a
//! campaign and its votes, or the end of a ZooKeeper election.
//!
//! ```text
//!   m1   05:00:01.200  campaigns in term 7       ┐ the clock of m2 is one hour ahead,
//!   m2   06:00:01.203  votes for m1 in term 7    ┘ or that of m1 is behind
//! ```

use super::entry::Entry;
use super::format_seconds;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum plausible delay of a vote. A larger difference is treated as clock skew.
const VOTE_DELAY_MAX: SignedDuration = SignedDuration::from_secs(5);
/// Maximum spread for several smaller differences to count as a consistent skew.
const SKEW_SPREAD_MAX: SignedDuration = SignedDuration::from_millis(300);
/// Minimum skew worth reporting.
const SKEW_MIN: SignedDuration = SignedDuration::from_millis(500);
/// Tolerance when matching the start of a host suspend to the time when peers lost contact.
const SUSPEND_TOLERANCE: SignedDuration = SignedDuration::from_secs(3);

/// A server that is LOOKING for longer than this may have been partitioned and may learn the result
/// late.
const LOOKING_DURATION_MAX: SignedDuration = SignedDuration::from_secs(2);

/// Offset of each clock; positive if it is ahead.
type OffsetsByClock = BTreeMap<usize, SignedDuration>;

/// Converts `entries` to a common clock and returns a warning for each skewed member.
pub(super) fn align(entries: &mut [Entry]) -> Vec<String> {
    let differences = differences(entries);
    let owners: BTreeMap<usize, &str> =
        entries.iter().map(|entry| (entry.clock, entry.member.as_str())).collect();
    let skew = relative_to_majority(&skew(&owners, &differences), &owners);
    let mut skewed_members = BTreeMap::new();
    for (clock, skew) in skew.iter().filter(|(_, skew)| skew.abs() > SKEW_MIN) {
        skewed_members.insert(owners[clock].to_owned(), *skew);
    }
    for entry in entries.iter_mut() {
        if let Some(skew) = skew.get(&entry.clock) {
            entry.at = entry.at.checked_sub(*skew).unwrap_or(entry.at);
        }
    }
    let warning = |(member, skew): (String, SignedDuration)| {
        let direction = if skew.is_positive() { "ahead of" } else { "behind" };
        format!(
            "The clock of {member} was {} {direction} the other members. Its timestamps have been \
             adjusted.",
            format_seconds(skew.abs())
        )
    };
    skewed_members.into_iter().map(warning).collect()
}

/// Returns `(first, second, offset)` for each pair of clocks where the offset of the second from
/// the first is known.
fn differences(entries: &[Entry]) -> Vec<(usize, usize, SignedDuration)> {
    let mut found = Vec::new();
    let mut pairs = BTreeMap::<(usize, usize), Vec<SignedDuration>>::new();
    for shared_events in shared_events(entries).values() {
        for (index, &(first, at)) in shared_events.iter().enumerate() {
            for &(second, then) in &shared_events[index + 1..] {
                let (pair, later) = if first <= second {
                    ((first, second), then.duration_since(at))
                } else {
                    ((second, first), at.duration_since(then))
                };
                pairs.entry(pair).or_default().push(later);
            }
        }
    }
    for ((first, second), mut samples) in pairs {
        samples.sort_unstable();
        let min = samples[0];
        let max = samples[samples.len() - 1];
        let median = samples[samples.len() / 2];
        let agree = samples.len() > 1 && max - min < SKEW_SPREAD_MAX && median.abs() > SKEW_MIN;
        let differ = agree || (min.abs() > VOTE_DELAY_MAX && max.abs() > VOTE_DELAY_MAX);
        found.push((first, second, if differ { median } else { SignedDuration::ZERO }));
    }
    for (index, entry) in entries.iter().enumerate() {
        let before = index
            .checked_sub(1)
            .map(|index| &entries[index])
            .filter(|before| before.member == entry.member);
        if let (Some(jump), Some(before)) = (entry.clock_jump(), before) {
            let suspended = jump.is_positive()
                && peers_lost_contact(
                    entries,
                    &entry.member,
                    entry.at.checked_sub(jump).unwrap_or(entry.at),
                );
            found.push((
                before.clock,
                entry.clock,
                if suspended { SignedDuration::ZERO } else { jump },
            ));
        }
    }
    found
}

/// An event that several members record at about the same time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SharedEvent<'a> {
    Campaign { candidate: &'a str, term: u64 },
    Election { leader: &'a str, round: i64, epoch: u64 },
}

/// Maps each shared event to the clocks and timestamps with which it was recorded.
fn shared_events(entries: &[Entry]) -> BTreeMap<SharedEvent<'_>, Vec<(usize, Timestamp)>> {
    let mut shared_events = BTreeMap::<_, Vec<(usize, Timestamp)>>::new();
    // Each server's latest election. Rounds reset when a process restarts, so the epoch is needed
    // to identify one.
    let mut elected = BTreeMap::<usize, (&str, i64, Timestamp)>::new();
    let mut looking_since = BTreeMap::<usize, Timestamp>::new();
    // Servers that have not served since their start. One can end an earlier round of the others
    // from their last votes.
    let mut starting = BTreeSet::new();
    for entry in entries {
        let mut add = |event, at| shared_events.entry(event).or_default().push((entry.clock, at));
        match &entry.event {
            Event::Campaigned { term, pre_vote: false, .. } => {
                add(SharedEvent::Campaign { candidate: &entry.member, term: *term }, entry.at)
            }
            Event::VoteGranted { candidate, term, pre_vote: false } => {
                add(SharedEvent::Campaign { candidate, term: *term }, entry.at)
            }
            Event::Started { .. } => {
                starting.insert(entry.clock);
            }
            Event::ElectionEnded { round: 2.., .. } if starting.contains(&entry.clock) => {}
            Event::ElectionEnded { leader, round, .. }
                if looking_since
                    .get(&entry.clock)
                    .is_none_or(|since| entry.at.duration_since(*since) < LOOKING_DURATION_MAX) =>
            {
                elected.insert(entry.clock, (leader, *round, entry.at));
            }
            Event::LeaderFound { .. } | Event::Looking { .. } => {
                elected.remove(&entry.clock);
                looking_since.insert(entry.clock, entry.at);
            }
            Event::Leading { term, .. } | Event::Following { term, .. } => {
                starting.remove(&entry.clock);
                if let Some((leader, round, at)) = elected.remove(&entry.clock) {
                    add(SharedEvent::Election { leader, round, epoch: *term }, at);
                }
            }
            _ => {}
        }
    }
    shared_events
}

/// Whether peers lost contact with `member` at about `from`. If so, its host was suspended, and its
/// clock was correct before and after the jump.
fn peers_lost_contact(entries: &[Entry], member: &str, from: Timestamp) -> bool {
    entries.iter().filter(|entry| entry.member != member).any(|entry| {
        entry.silence_of(member).is_some_and(|elapsed| {
            (entry.at - elapsed).duration_since(from).abs() < SUSPEND_TOLERANCE
        })
    })
}

/// Computes each clock's offset relative to a reference in its connected component. A clock with no
/// samples is assumed correct.
fn skew(
    owners: &BTreeMap<usize, &str>,
    differences: &[(usize, usize, SignedDuration)],
) -> OffsetsByClock {
    let mut skew = OffsetsByClock::new();
    // Use the clocks with the most known pairs as references.
    let degree = |clock: usize| {
        differences.iter().filter(|(first, second, _)| clock == *first || clock == *second).count()
    };
    let mut clocks: Vec<usize> = owners.keys().copied().collect();
    clocks.sort_by_key(|&clock| std::cmp::Reverse(degree(clock)));
    for clock in clocks {
        if skew.contains_key(&clock) {
            continue;
        }
        skew.insert(clock, SignedDuration::ZERO);
        let mut stack = vec![clock];
        while let Some(from) = stack.pop() {
            let at = skew[&from];
            for &(first, second, offset) in differences {
                let reached = if first == from {
                    Some((second, at + offset))
                } else {
                    (second == from).then(|| (first, at - offset))
                };
                if let Some((clock, offset)) =
                    reached.filter(|(clock, _)| !skew.contains_key(clock))
                {
                    skew.insert(clock, offset);
                    stack.push(clock);
                }
            }
        }
    }
    skew
}

/// Makes the offsets relative to the clock that most members share.
fn relative_to_majority(skew: &OffsetsByClock, owners: &BTreeMap<usize, &str>) -> OffsetsByClock {
    let sharing = |offset: SignedDuration| {
        let near = skew.iter().filter(|(_, other)| (**other - offset).abs() <= SKEW_MIN);
        near.map(|(clock, _)| owners[clock]).collect::<BTreeSet<_>>().len()
    };
    // On a tie, prefer the earlier clock, which is assumed correct until it was stepped.
    let best = skew
        .iter()
        .max_by_key(|(clock, offset)| (sharing(**offset), std::cmp::Reverse(**clock)))
        .map_or(SignedDuration::ZERO, |(_, offset)| *offset);
    skew.iter().map(|(&clock, &offset)| (clock, offset - best)).collect()
}

// FROZEN: the journal lines below are in the legacy format. Do not reword them.
#[cfg(test)]
mod tests {
    use super::super::journals::{Journals, parse};
    use super::*;

    /// Parses and merges raw journals.
    fn load(journals: &[&str]) -> Journals {
        let mut entries = Vec::new();
        for (index, journal) in journals.iter().enumerate() {
            entries.extend(
                parse(journal)
                    .into_iter()
                    .map(|entry| Entry { clock: entry.clock + 100 * index, ..entry }),
            );
        }
        Journals::merge(entries)
    }

    fn order(journals: &Journals) -> Vec<String> {
        journals
            .all()
            .map(|entry| {
                format!("{} {}", entry.member, entry.text.split(' ').next().unwrap_or_default())
            })
            .collect()
    }

    #[test]
    fn clock_skew_is_detected_from_votes() {
        let m1 = "2026-12-22T05:00:01.200Z m1 stood for election in term 7: 2 of 3 would vote for it\n\
             2026-12-22T05:00:01.210Z m1 won the election of term 7: 2 of 3 votes\n";
        let m2 = "2026-12-22T06:00:01.203Z m2 voted for m1 in term 7\n2026-12-22T06:00:02Z m2 follows \
             m1 in term 7\n";
        let m3 = "2026-12-22T05:00:01.204Z m3 voted for m1 in term 7\n";
        let journals = load(&[m1, m2, m3]);
        assert_eq!(order(&journals), ["m1 stood", "m2 voted", "m3 voted", "m1 won", "m2 follows"]);
        assert_eq!(
            journals.warnings,
            ["The clock of m2 was 3600.0 s ahead of the other members. Its timestamps have been \
                 adjusted."]
        );
        assert_eq!(load(&[m1, m3]).warnings, [""; 0]);
    }

    #[test]
    fn clock_step_is_corrected_but_suspend_is_not() {
        let m1 = "2026-12-22T05:00:01Z server 1 leads epoch 1: 2 of 2 have its history up to 0x0\n\
             2026-12-22T04:00:09Z server 1 its clock jumped back by 3600.000 s\n\
             2026-12-22T04:00:12Z server 1 stopped leading epoch 1: heard from 1 of 2 for 1.0 s\n";
        let m2 = "2026-12-22T05:00:10Z server 2 left 1: its quorum link is gone\n";
        let journals = load(&[m1, m2]);
        assert_eq!(
            order(&journals),
            ["server 1 leads", "server 1 its", "server 2 left", "server 1 stopped"]
        );

        // Server 2 was partitioned and learned the election result late.
        let z2 = "2026-12-22T05:00:01Z server 2 looks for a leader in round 2: votes for 2, epoch 1 \
             zxid 0x0\n2026-12-22T05:00:09Z server 2 3 is elected in round 2: 2 of 3 vote as I do, \
             and all 3 have voted\n2026-12-22T05:00:09Z server 2 follows 3 in epoch 2 and serves\n";
        let z3 = "2026-12-22T05:00:01Z server 3 looks for a leader in round 2: votes for 3, epoch 1 \
             zxid 0x0\n2026-12-22T05:00:01Z server 3 3 is elected in round 2: 2 of 3 vote as I do, \
             and all 3 have voted\n2026-12-22T05:00:02Z server 3 leads epoch 2: 2 of 3 have its \
             history up to 0x0\n";
        assert_eq!(load(&[z2, z3]).warnings, [""; 0]);

        let m1 = "2026-12-22T05:00:01Z m1 won the election of term 7: 2 of 3 votes\n\
                  2026-12-22T05:10:09Z m1 its clock jumped forward by 600.000 s\n";
        let m2 = "2026-12-22T05:00:11Z m2 stood for pre-vote of term 8: no heartbeat from m1 for 1.4 \
             s\n";
        let journals = load(&[m1, m2]);
        assert_eq!(journals.warnings, [""; 0]);
        assert_eq!(order(&journals), ["m1 won", "m2 stood", "m1 its"]);
    }
}

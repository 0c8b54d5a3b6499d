//! Corrects clock skew and clock jumps by converting all timestamps to the clock that most members share.
//!
//! Offsets are estimated from events that several members record at nearly the same time: a campaign and its votes, or the end of
//! a ZooKeeper election.
//!
//! ```text
//!   m1   05:00:01.200  campaigns in term 7       ┐ the clock of m2 is one hour ahead,
//!   m2   06:00:01.203  votes for m1 in term 7    ┘ or that of m1 is behind
//! ```

use super::entry::Entry;
use super::exact;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum plausible delay of a vote. A larger difference is treated as clock skew.
const LATE: SignedDuration = SignedDuration::from_secs(5);
/// Maximum spread for several smaller differences to count as a consistent skew.
const SAME: SignedDuration = SignedDuration::from_millis(300);
/// Minimum skew worth reporting.
const LITTLE: SignedDuration = SignedDuration::from_millis(500);
/// Tolerance when matching the start of a host suspend to the time when peers lost contact.
const MISSED: SignedDuration = SignedDuration::from_secs(3);

/// A server that is LOOKING for longer than this may have been partitioned and may learn the result late.
const CUT_OFF: SignedDuration = SignedDuration::from_secs(2);

/// Offset of each clock; positive if it is ahead.
type OffsetsByClock = BTreeMap<usize, SignedDuration>;

/// Converts `entries` to a common clock and returns a warning for each skewed member.
pub(super) fn align(entries: &mut [Entry]) -> Vec<String> {
    let differences = differences(entries);
    let owners: BTreeMap<usize, &str> = entries.iter().map(|entry| (entry.clock, entry.member.as_str())).collect();
    let ahead = shared(&ahead(&owners, &differences), &owners);
    let mut told = BTreeMap::new();
    for (clock, ahead) in ahead.iter().filter(|(_, ahead)| ahead.abs() > LITTLE) {
        told.insert(owners[clock].to_owned(), *ahead);
    }
    for entry in entries.iter_mut() {
        if let Some(ahead) = ahead.get(&entry.clock) {
            entry.at = entry.at.checked_sub(*ahead).unwrap_or(entry.at);
        }
    }
    let remark = |(member, ahead): (String, SignedDuration)| {
        let way = if ahead.is_positive() { "ahead of" } else { "behind" };
        format!("The clock of {member} was {} {way} the other members. Its timestamps have been adjusted.", exact(ahead.abs()))
    };
    told.into_iter().map(remark).collect()
}

/// Returns `(first, second, offset)` for each pair of clocks where the offset of the second from the first is known.
fn differences(entries: &[Entry]) -> Vec<(usize, usize, SignedDuration)> {
    let mut found = Vec::new();
    let mut pairs = BTreeMap::<(usize, usize), Vec<SignedDuration>>::new();
    for moments in moments(entries).values() {
        for (place, &(first, at)) in moments.iter().enumerate() {
            for &(second, then) in &moments[place + 1..] {
                let (pair, later) = if first <= second {
                    ((first, second), then.duration_since(at))
                } else {
                    ((second, first), at.duration_since(then))
                };
                pairs.entry(pair).or_default().push(later);
            }
        }
    }
    for ((first, second), mut ahead) in pairs {
        ahead.sort_unstable();
        let (least, most, middle) = (ahead[0], ahead[ahead.len() - 1], ahead[ahead.len() / 2]);
        let agree = ahead.len() > 1 && most - least < SAME && middle.abs() > LITTLE;
        let differ = agree || (least.abs() > LATE && most.abs() > LATE);
        found.push((first, second, if differ { middle } else { SignedDuration::ZERO }));
    }
    for (place, entry) in entries.iter().enumerate() {
        let before = place.checked_sub(1).map(|place| &entries[place]).filter(|before| before.member == entry.member);
        if let (Some(jump), Some(before)) = (entry.clock_jump(), before) {
            let slept = jump.is_positive() && was_missed(entries, &entry.member, entry.at.checked_sub(jump).unwrap_or(entry.at));
            found.push((before.clock, entry.clock, if slept { SignedDuration::ZERO } else { jump }));
        }
    }
    found
}

/// An event that several members record at about the same time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SharedMoment<'a> {
    Campaign { candidate: &'a str, term: u64 },
    Election { leader: &'a str, round: i64, epoch: u64 },
}

/// Maps each shared event to the clocks and timestamps with which it was recorded.
fn moments(entries: &[Entry]) -> BTreeMap<SharedMoment<'_>, Vec<(usize, Timestamp)>> {
    let mut moments = BTreeMap::<_, Vec<(usize, Timestamp)>>::new();
    // Each server's latest election. Rounds reset when a process restarts, so the epoch is needed to identify one.
    let mut elected = BTreeMap::<usize, (&str, i64, Timestamp)>::new();
    let mut looked = BTreeMap::<usize, Timestamp>::new();
    for entry in entries {
        let mut add = |moment, at| moments.entry(moment).or_default().push((entry.clock, at));
        match &entry.event {
            Event::Campaigned { term, pre_vote: false, .. } => {
                add(SharedMoment::Campaign { candidate: &entry.member, term: *term }, entry.at)
            }
            Event::VoteGranted { candidate, term, pre_vote: false } => {
                add(SharedMoment::Campaign { candidate, term: *term }, entry.at)
            }
            Event::ElectionEnded { leader, round, .. }
                if looked.get(&entry.clock).is_none_or(|since| entry.at.duration_since(*since) < CUT_OFF) =>
            {
                elected.insert(entry.clock, (leader, *round, entry.at));
            }
            Event::LeaderFound { .. } | Event::Looking { .. } => {
                elected.remove(&entry.clock);
                looked.insert(entry.clock, entry.at);
            }
            Event::Leading { term, .. } | Event::Following { term, .. } => {
                if let Some((leader, round, at)) = elected.remove(&entry.clock) {
                    add(SharedMoment::Election { leader, round, epoch: *term }, at);
                }
            }
            _ => {}
        }
    }
    moments
}

/// Whether peers lost contact with `member` at about `from`. If so, its host was suspended, and its clock was correct before and
/// after the jump.
fn was_missed(entries: &[Entry], member: &str, from: Timestamp) -> bool {
    entries
        .iter()
        .filter(|entry| entry.member != member)
        .any(|entry| entry.silence_of(member).is_some_and(|lasted| (entry.at - lasted).duration_since(from).abs() < MISSED))
}

/// Computes each clock's offset relative to a reference in its connected component. A clock with no samples is assumed correct.
fn ahead(owners: &BTreeMap<usize, &str>, differences: &[(usize, usize, SignedDuration)]) -> OffsetsByClock {
    let mut ahead = OffsetsByClock::new();
    // Use the clocks with the most known pairs as references.
    let known = |clock: usize| differences.iter().filter(|(first, second, _)| clock == *first || clock == *second).count();
    let mut clocks: Vec<usize> = owners.keys().copied().collect();
    clocks.sort_by_key(|&clock| std::cmp::Reverse(known(clock)));
    for clock in clocks {
        if ahead.contains_key(&clock) {
            continue;
        }
        ahead.insert(clock, SignedDuration::ZERO);
        let mut open = vec![clock];
        while let Some(from) = open.pop() {
            let at = ahead[&from];
            for &(first, second, by) in differences {
                let reached = if first == from { Some((second, at + by)) } else { (second == from).then(|| (first, at - by)) };
                if let Some((clock, by)) = reached.filter(|(clock, _)| !ahead.contains_key(clock)) {
                    ahead.insert(clock, by);
                    open.push(clock);
                }
            }
        }
    }
    ahead
}

/// Makes the offsets relative to the clock that most members share.
fn shared(ahead: &OffsetsByClock, owners: &BTreeMap<usize, &str>) -> OffsetsByClock {
    let sharing = |by: SignedDuration| {
        let near = ahead.iter().filter(|(_, other)| (**other - by).abs() <= LITTLE);
        near.map(|(clock, _)| owners[clock]).collect::<BTreeSet<_>>().len()
    };
    // On a tie, prefer the earlier clock, which is assumed correct until it was stepped.
    let best = ahead
        .iter()
        .max_by_key(|(clock, by)| (sharing(**by), std::cmp::Reverse(**clock)))
        .map_or(SignedDuration::ZERO, |(_, by)| *by);
    ahead.iter().map(|(&clock, &by)| (clock, by - best)).collect()
}

// FROZEN: the journal lines below are in the legacy format. Do not reword them.
#[cfg(test)]
mod tests {
    use super::super::journals::{Journals, parse};
    use super::*;

    /// Parses and merges raw journals.
    fn told(journals: &[&str]) -> Journals {
        let mut entries = Vec::new();
        for (place, journal) in journals.iter().enumerate() {
            entries.extend(parse(journal).into_iter().map(|entry| Entry { clock: entry.clock + 100 * place, ..entry }));
        }
        Journals::of(entries)
    }

    fn order(journals: &Journals) -> Vec<String> {
        journals.all().map(|entry| format!("{} {}", entry.member, entry.text.split(' ').next().unwrap_or_default())).collect()
    }

    #[test]
    fn a_clock_that_is_an_hour_ahead_is_noticed_by_its_votes() {
        let m1 = "2026-12-22T05:00:01.200Z m1 stood for election in term 7: 2 of 3 would vote for it\n\
                  2026-12-22T05:00:01.210Z m1 won the election of term 7: 2 of 3 votes\n";
        let m2 = "2026-12-22T06:00:01.203Z m2 voted for m1 in term 7\n2026-12-22T06:00:02Z m2 follows m1 in term 7\n";
        let m3 = "2026-12-22T05:00:01.204Z m3 voted for m1 in term 7\n";
        let journals = told(&[m1, m2, m3]);
        assert_eq!(order(&journals), ["m1 stood", "m2 voted", "m3 voted", "m1 won", "m2 follows"]);
        assert_eq!(
            journals.remarks,
            ["The clock of m2 was 3600.0 s ahead of the other members. Its timestamps have been adjusted."]
        );
        assert_eq!(told(&[m1, m3]).remarks, [""; 0]);
    }

    #[test]
    fn a_clock_that_was_set_back_is_followed_and_a_machine_that_slept_is_not() {
        let m1 = "2026-12-22T05:00:01Z server 1 leads epoch 1: 2 of 2 have its history up to 0x0\n\
                  2026-12-22T04:00:09Z server 1 its clock jumped back by 3600.000 s\n\
                  2026-12-22T04:00:12Z server 1 stopped leading epoch 1: heard from 1 of 2 for 1.0 s\n";
        let m2 = "2026-12-22T05:00:10Z server 2 left 1: its quorum link is gone\n";
        let journals = told(&[m1, m2]);
        assert_eq!(order(&journals), ["server 1 leads", "server 1 its", "server 2 left", "server 1 stopped"]);

        // Server 2 was partitioned and learned the election result late.
        let z2 = "2026-12-22T05:00:01Z server 2 looks for a leader in round 2: votes for 2, epoch 1 zxid 0x0\n\
                  2026-12-22T05:00:09Z server 2 3 is elected in round 2: 2 of 3 vote as I do, and all 3 have voted\n\
                  2026-12-22T05:00:09Z server 2 follows 3 in epoch 2 and serves\n";
        let z3 = "2026-12-22T05:00:01Z server 3 looks for a leader in round 2: votes for 3, epoch 1 zxid 0x0\n\
                  2026-12-22T05:00:01Z server 3 3 is elected in round 2: 2 of 3 vote as I do, and all 3 have voted\n\
                  2026-12-22T05:00:02Z server 3 leads epoch 2: 2 of 3 have its history up to 0x0\n";
        assert_eq!(told(&[z2, z3]).remarks, [""; 0]);

        let m1 = "2026-12-22T05:00:01Z m1 won the election of term 7: 2 of 3 votes\n\
                  2026-12-22T05:10:09Z m1 its clock jumped forward by 600.000 s\n";
        let m2 = "2026-12-22T05:00:11Z m2 stood for pre-vote of term 8: no heartbeat from m1 for 1.4 s\n";
        let journals = told(&[m1, m2]);
        assert_eq!(journals.remarks, [""; 0]);
        assert_eq!(order(&journals), ["m1 won", "m2 stood", "m1 its"]);
    }
}

//! FROZEN: the input lines are in the legacy format; do not reword them. The analysis gets their events with scrambled text.

use super::super::journals::{Journals, parse};
use super::super::leader_period::{self, LeadershipWitnessRole};
use super::*;
use crate::entry::Entry;
use crate::tests::scramble;

/// A member's name and its journal entries, each with its time in seconds. An empty text marks a restart.
type MemberJournal<'a> = (&'a str, &'a [(u32, &'a str)]);

fn journals(told: &[MemberJournal<'_>]) -> Journals {
    let line = |member: &str, &(second, text): &(u32, &str)| match text {
        "" => "\n".to_owned(),
        text => format!("2026-12-22T05:00:{second:02}.5Z {member} {text}\n"),
    };
    let entries = told.iter().flat_map(|(member, lines)| {
        let journal: String = lines.iter().map(|said| line(member, said)).collect();
        // Stands in for earlier history, which is irrelevant here.
        parse(&format!("2026-12-22T04:00:00Z {member} was there\n{journal}"))
    });
    Journals::of(entries.map(|entry| Entry { text: scramble(&entry.text), ..entry }).collect())
}

/// Diagnoses the last leader change.
fn cause(told: &[MemberJournal<'_>]) -> LeadershipLossCause {
    let journals = journals(told);
    let reigns = leader_period::all(&journals);
    let [.., ended, next] = &reigns[..] else { panic!("expected at least two leader periods") };
    LeadershipLossCause::of(&journals, ended, Some(next)).expect("cause is diagnosed")
}

const LED: (u32, &str) = (1, "won the election of term 2: 2 of 3 votes");
const LEADS: (u32, &str) = (20, "won the election of term 3: 2 of 3 votes");
const REFUSED: (u32, &str) = (19, "stood for pre-vote of term 3: its link to m1 was refused");
const SILENT: (u32, &str) = (19, "stood for pre-vote of term 3: no heartbeat from m1 for 2.0 s");
const ASKED: (u32, &str) = (19, "stood for election in term 3: m1 hands leadership over");
/// A harmless short pause.
const STALL: (u32, &str) = (5, "stood still for 300 ms or more: waits for the others' next heartbeat");

#[test]
fn each_end_of_a_leader_has_its_cause() {
    for (m1, m2, expected) in [
        (&[LED, STALL][..], REFUSED, "m1's process died"),
        (&[LED, (0, ""), (30, "adopted term 3 from m2")], REFUSED, "crashed; it restarted at 2026-12-22 05:00:30 UTC"),
        (&[LED, (40, "stood still for 21.5 s or more: waits")], SILENT, "m1 was paused for 21.5 s"),
        (&[LED, STALL, (19, "hands leadership to m2, which has 9 of 9")], ASKED, "m1 transferred leadership"),
        (&[LED, (19, "hands over to a better one: its log write has been open for 600 ms")], ASKED, "m1's disk stalled"),
        (&[LED, (19, "stepped down in term 2: heard from 1 of 3 for 1.0 s")], SILENT, "m1 was partitioned: it reached only 1 of 3"),
        (&[LED, (20, "stepped down in term 2: m2 has term 3")], SILENT, "its outbound messages were lost"),
        (&[LED, (20, "stepped down in term 2: it is no voter any more")], SILENT, "m1 was removed"),
        (
            &[LED, (0, ""), (30, "adopted term 3 from m2")],
            SILENT,
            "it was paused, or its host or the network was down. Its process exited later",
        ),
        (&[LED], SILENT, "m1 stopped responding to its peers"),
    ] {
        let found = cause(&[("m1", m1), ("m2", &[m2, LEADS])]);
        assert!(found.sentence.contains(expected), "{expected}: {}", found.sentence);
        let from = found.from.expect("outage start is known from peers");
        assert!(from > "2026-12-22T05:00:16Z".parse().expect("valid timestamp"), "{expected}: {from}");
    }
}

#[test]
fn what_a_leader_wrote_down_says_more_than_its_decisions() {
    let gave_up = |second| (second, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let hands = (19, "hands leadership to m2, which has 9 of 9");
    let far = (15, "a word to m2 and back takes 700 ms: too long for an election timeout of 500 ms");
    let farther = (15, "a word to m3 and back takes 710 ms: too long for an election timeout of 500 ms");
    // Too short for any peer to time out.
    let busy = (17, "stood still for 60 ms or more: waits for the others' next heartbeat");
    for (m1, m2, expected) in [
        (&[LED, busy, gave_up(18)][..], SILENT, "m1 was partitioned"),
        (&[LED, (19, "was told to stop"), hands], ASKED, "m1 was shut down and transferred leadership"),
        (&[LED, (19, "was asked to hand leadership to m2"), hands], ASKED, "leadership was transferred from m1 to m2 on request"),
        (
            &[LED, (19, "tries to hand leadership over: its state machine has not answered for 20 s"), hands],
            ASKED,
            "m1 transferred leadership: its state machine was unresponsive for 20 s",
        ),
        (&[LED, (18, "stopped by itself: no space left on device")], REFUSED, "exited with a fatal error: no space left"),
        (&[LED, gave_up(18), (19, "would vote for m2 in term 3")], SILENT, "its outbound messages were lost"),
        (&[LED, gave_up(17)], SILENT, "its inbound messages were lost"),
        (&[LED, far, farther, gave_up(18)], SILENT, "the election timeout of 500 ms is too short for this network"),
        // A single slow link indicates a busy member, not a slow network.
        (&[LED, far, gave_up(18)], SILENT, "m1 was partitioned"),
        (&[LED, (40, "its clock jumped forward by 22.500 s")], SILENT, "m1 was paused for 22.500 s: its entire host"),
    ] {
        let found = cause(&[("m1", m1), ("m2", &[m2, LEADS])]);
        assert!(found.sentence.contains(expected), "{expected}: {}", found.sentence);
    }
}

#[test]
fn a_link_that_comes_and_goes_is_more_than_one_that_was_cut() {
    let lost = |second| (second, "stood for pre-vote of term 4: no heartbeat from m2 for 1.4 s");
    let found = |second| (second, "follows m2 in term 3");
    let gave_up = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let m2 = ("m2", &[SILENT, LEADS][..]);
    let flapping = cause(&[("m1", &[LED, gave_up, found(21), lost(25), found(28), lost(32), found(35)]), m2]);
    assert!(flapping.sentence.starts_with("the network link of m1 was flapping: it went down 3 times"), "{}", flapping.sentence);
    let once = cause(&[("m1", &[LED, gave_up, found(21)]), m2]);
    assert!(once.sentence.starts_with("m1 was partitioned"), "{}", once.sentence);
}

#[test]
fn one_journal_among_members_that_keep_none_says_what_it_can() {
    let began = "began in cluster 7, with an election timeout of 1000 ms";
    let killed = cause(&[("m1", &[LED, (0, ""), (30, began), (31, "follows m3 in term 3")])]);
    assert!(killed.sentence.contains("process died: it was killed or crashed; it restarted at"), "{}", killed.sentence);
    assert_eq!(killed.from, None, "no journal records the time of the crash");
    let gave_up = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let cut = cause(&[("m1", &[LED, gave_up, (31, "follows m3 in term 3")])]);
    assert!(
        cut.sentence.contains(
            "was partitioned in one direction or both: it reached only 1 of 3 members, including itself, while its peers \
             elected m3"
        ),
        "{}",
        cut.sentence
    );
    // The leader stepped down shortly after resuming.
    let stood = (17, "stood still for 6.0 s or more: waits for the others' next heartbeat");
    let woke = (18, "stepped down in term 2: heard from 1 of 3 for 6.9 s");
    let paused = cause(&[("m1", &[LED, stood, woke, (31, "follows m3 in term 3")])]);
    assert!(paused.sentence.starts_with("m1 was paused for 6.0 s"), "{}", paused.sentence);
    // A pause that directly follows another is not logged, so it must be inferred.
    let limit = (1, "began in cluster 7, with an election timeout of 1000 ms");
    let paused = cause(&[("m1", &[limit, LED, woke, (31, "follows m3 in term 3")])]);
    assert!(paused.sentence.starts_with("m1 was paused for about 5.9 s"), "{}", paused.sentence);
    let late = (25, "stepped down in term 2: heard from 1 of 3 for 8.0 s");
    let paused = cause(&[("m1", &[limit, LED, late, (25, "voted for m2 in term 3")]), ("m2", &[SILENT, LEADS])]);
    assert!(paused.sentence.starts_with("m1 was paused for about 7.0 s"), "{}", paused.sentence);
    let misses = (17, "misses m3: no process listens there any more");
    let alone = cause(&[("m1", &[LED, misses, gave_up, (30, "voted for m3 in term 3"), (31, "follows m3 in term 3")])]);
    assert!(alone.sentence.ends_with("requires a majority. The process of m3 had exited"), "{}", alone.sentence);
}

#[test]
fn a_lost_majority_is_told_from_a_lost_leader() {
    let alone = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let again = (30, "won the election of term 3: 2 of 3 votes");
    let found = cause(&[("m1", &[LED, alone, again]), ("m2", &[(0, ""), (29, "would vote for m1 in term 3")])]);
    assert!(found.sentence.starts_with("quorum was lost"), "{}", found.sentence);

    // m2 was briefly busy while m3 was unresponsive.
    let looked = (16, "looked for m3: its machine takes connections, and its process answers nothing");
    let found = cause(&[("m1", &[LED, (17, alone.1)]), ("m2", &[looked, SILENT, LEADS])]);
    assert!(found.sentence.ends_with("requires a majority. No response from m3"), "{}", found.sentence);

    let back = [(0, ""), (28, "adopted term 3 from m3")];
    let found = cause(&[("m1", &[LED]), ("m2", &back), ("m3", &[REFUSED, again])]);
    assert!(found.sentence.ends_with("no quorum until m2 restarted"), "{}", found.sentence);

    let begun = [(0, ""), (28, "stood for pre-vote of term 3: no leader for 1.0 s")];
    let found = cause(&[("m1", &[LED, begun[0], begun[1]]), ("m2", &[begun[0], begun[1], again])]);
    assert!(found.sentence.starts_with("all members stopped"), "{}", found.sentence);
}

#[test]
fn a_member_that_had_come_back_and_followed_the_leader_was_no_reason() {
    let leads = (1, "leads epoch 1: 2 of 3 have its history up to 0x0");
    let next = (20, "leads epoch 2: 2 of 3 have its history up to 0x0");
    let gone = (19, "left 1: its quorum link is gone");
    let found = cause(&[
        ("server 1", &[leads]),
        ("server 2", &[(0, ""), (19, "follows 1 in epoch 1 and serves"), gone, next]),
        ("server 3", &[gone]),
    ]);
    assert!(found.sentence.ends_with("it was killed or crashed"), "{}", found.sentence);
}

#[test]
fn a_leader_that_went_without_another_is_noticed_and_one_that_stays_is_not() {
    for (m1, m2, expected) in [
        (&[LED][..], &[REFUSED][..], Some("process died")),
        (&[LED, (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s")], &[], Some("quorum was lost")),
        (&[LED, STALL], &[(3, "voted for m1 in term 2")], None),
    ] {
        let journals = journals(&[("m1", m1), ("m2", m2)]);
        let found = LeadershipLossCause::of(&journals, leader_period::all(&journals).last().expect("last leader period"), None);
        assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
        assert!(found.is_none_or(|found| found.sentence.contains(expected.unwrap_or_default())));
    }
}

#[test]
fn zookeepers_servers_are_understood_as_well() {
    let leads = (1, "leads epoch 1: 2 of 3 have its history up to 0x0");
    let next = (20, "leads epoch 2: 2 of 3 have its history up to 0x0");
    let gone = (19, "left 1: its quorum link is gone");
    for (one, two, expected) in [
        (&[leads][..], gone, "server 1's process died"),
        (&[leads, (19, "brings 3 up to date from 0x0: DIFF up to 0x0")], gone, "server 1's process died"),
        (&[leads, (19, "stopped leading epoch 1: hands over, and votes for 2")], gone, "transferred leadership"),
        (
            &[leads, (21, "stopped leading epoch 1: heard from 1 of 3 for 4.0 s")],
            (19, "left 1: heard nothing for 2.0 s"),
            "outbound messages were lost",
        ),
    ] {
        let found = cause(&[("server 1", one), ("server 2", &[two, next])]);
        assert!(found.sentence.contains(expected), "{expected}: {}", found.sentence);
    }
}

#[test]
fn who_leads_is_known_from_others_where_a_journal_is_missing() {
    let voted = [(3, "voted for m1 in term 2"), (9, "voted for m4 in term 3")];
    let reigns = leader_period::all(&journals(&[("m1", &[LED]), ("m2", &voted)]));
    let told: Vec<_> = reigns.iter().map(|reign| (reign.number, reign.leader.as_str(), reign.by)).collect();
    assert_eq!(told, [(2, "m1", LeadershipWitnessRole::Leader), (3, "m4", LeadershipWitnessRole::Voter)]);
}

//! FROZEN: the input lines are in the legacy format; do not reword them. The analysis gets their
//! events with scrambled text.

use super::super::journals::{Journals, parse};
use super::super::leader_period::{self, LeaderEvidence};
use super::*;
use crate::entry::Entry;
use crate::tests::scramble;

/// A member's name and its journal entries, each with its time in seconds. An empty text marks a
/// restart.
type MemberJournal<'a> = (&'a str, &'a [(u32, &'a str)]);

fn journals(members: &[MemberJournal<'_>]) -> Journals {
    let line = |member: &str, &(second, text): &(u32, &str)| match text {
        "" => "\n".to_owned(),
        text => format!("2026-12-22T05:00:{second:02}.5Z {member} {text}\n"),
    };
    let entries = members.iter().flat_map(|(member, lines)| {
        let journal: String = lines.iter().map(|entry| line(member, entry)).collect();
        // Stands in for earlier history, which is irrelevant here.
        parse(&format!("2026-12-22T04:00:00Z {member} was there\n{journal}"))
    });
    Journals::merge(entries.map(|entry| Entry { text: scramble(&entry.text), ..entry }).collect())
}

/// Diagnoses the last leader change.
fn cause(members: &[MemberJournal<'_>]) -> LeadershipLossCause {
    let journals = journals(members);
    let periods = leader_period::all(&journals);
    let [.., ended, next] = &periods[..] else { panic!("expected at least two leader periods") };
    LeadershipLossCause::diagnose(&journals, ended, Some(next)).expect("cause is diagnosed")
}

const WON_TERM_2: (u32, &str) = (1, "won the election of term 2: 2 of 3 votes");
const WON_TERM_3: (u32, &str) = (20, "won the election of term 3: 2 of 3 votes");
const REFUSED: (u32, &str) = (19, "stood for pre-vote of term 3: its link to m1 was refused");
const SILENT: (u32, &str) = (19, "stood for pre-vote of term 3: no heartbeat from m1 for 2.0 s");
const TRANSFER: (u32, &str) = (19, "stood for election in term 3: m1 hands leadership over");
const UNKNOWN_DIRECTION: &str = "cannot tell whether packets were lost to it, from it, or both";
/// A harmless short pause.
const STALL: (u32, &str) =
    (5, "stood still for 300 ms or more: waits for the others' next heartbeat");

#[test]
fn diagnoses_each_kind_of_leadership_loss() {
    for (m1, m2, expected) in [
        (&[WON_TERM_2, STALL][..], REFUSED, "m1's process died"),
        (
            &[WON_TERM_2, (0, ""), (30, "adopted term 3 from m2")],
            REFUSED,
            "crashed; it restarted at 2026-12-22 05:00:30 UTC",
        ),
        (
            &[WON_TERM_2, (40, "stood still for 21.5 s or more: waits")],
            SILENT,
            "m1 was paused for 21.5 s",
        ),
        (
            &[WON_TERM_2, STALL, (19, "hands leadership to m2, which has 9 of 9")],
            TRANSFER,
            "m1 transferred leadership",
        ),
        (
            &[
                WON_TERM_2,
                (19, "hands over to a better one: its log write has been open for 600 ms"),
            ],
            TRANSFER,
            "m1's disk stalled",
        ),
        (
            &[WON_TERM_2, (19, "stepped down in term 2: heard from 1 of 3 for 1.0 s")],
            SILENT,
            "m1 was partitioned from its peers",
        ),
        (&[WON_TERM_2, (20, "stepped down in term 2: m2 has term 3")], SILENT, UNKNOWN_DIRECTION),
        (
            &[WON_TERM_2, (20, "stepped down in term 2: it is no voter any more")],
            SILENT,
            "m1 was removed",
        ),
        (
            &[WON_TERM_2, (0, ""), (30, "adopted term 3 from m2")],
            SILENT,
            "its process, its host or the network failed. Its process exited and restarted",
        ),
        (&[WON_TERM_2], SILENT, "m1 stopped responding to its peers"),
    ] {
        let diagnosis = cause(&[("m1", m1), ("m2", &[m2, WON_TERM_3])]);
        assert!(diagnosis.description.contains(expected), "{expected}: {}", diagnosis.description);
        let from = diagnosis.outage_start.expect("outage start is known from peers");
        assert!(
            from > "2026-12-22T05:00:16Z".parse().expect("valid timestamp"),
            "{expected}: {from}"
        );
    }
}

#[test]
fn leader_events_refine_diagnosis() {
    let stepped_down = |second| (second, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let transfer = (19, "hands leadership to m2, which has 9 of 9");
    let slow_m2 =
        (15, "a word to m2 and back takes 700 ms: too long for an election timeout of 500 ms");
    let slow_m3 =
        (15, "a word to m3 and back takes 710 ms: too long for an election timeout of 500 ms");
    // Too short for any peer to time out.
    let busy = (17, "stood still for 60 ms or more: waits for the others' next heartbeat");
    for (m1, m2, expected) in [
        (&[WON_TERM_2, busy, stepped_down(18)][..], SILENT, "m1 was partitioned"),
        (
            &[WON_TERM_2, (19, "was told to stop"), transfer],
            TRANSFER,
            "m1 was shut down and transferred leadership",
        ),
        (
            &[WON_TERM_2, (19, "was asked to hand leadership to m2"), transfer],
            TRANSFER,
            "leadership was transferred from m1 to m2 on request",
        ),
        (
            &[
                WON_TERM_2,
                (19, "tries to hand leadership over: its state machine has not answered for 20 s"),
                transfer,
            ],
            TRANSFER,
            "m1 transferred leadership: its state machine was unresponsive for 20 s",
        ),
        (
            &[WON_TERM_2, (18, "stopped by itself: no space left on device")],
            REFUSED,
            "exited with a fatal error: no space left",
        ),
        (
            &[WON_TERM_2, slow_m2, slow_m3, stepped_down(18)],
            SILENT,
            "the election timeout of 500 ms is too short for this network",
        ),
        // A single slow link indicates a busy member, not a slow network.
        (&[WON_TERM_2, slow_m2, stepped_down(18)], SILENT, "m1 was partitioned"),
        (
            &[WON_TERM_2, (40, "its clock jumped forward by 22.500 s")],
            SILENT,
            "m1 was paused for 22.500 s: its entire host",
        ),
    ] {
        let diagnosis = cause(&[("m1", m1), ("m2", &[m2, WON_TERM_3])]);
        assert!(diagnosis.description.contains(expected), "{expected}: {}", diagnosis.description);
    }
}

#[test]
fn vote_request_shows_a_direction_only_if_it_arrived_before_the_repair() {
    let stepped_down = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let m2 = [SILENT, (20, "looked for m1: no connection comes about"), WON_TERM_3];
    for (second, expected) in [(19, "its outbound messages were lost"), (20, UNKNOWN_DIRECTION)] {
        let diagnosis = cause(&[
            ("m1", &[WON_TERM_2, stepped_down, (second, "would vote for m2 in term 3")]),
            ("m2", &m2),
        ]);
        assert!(diagnosis.description.contains(expected), "{expected}: {}", diagnosis.description);
    }
}

#[test]
fn outage_starts_when_the_quorum_is_lost() {
    let silent = |second| (second, SILENT.1);
    let elected = (58, WON_TERM_3.1);
    let start = |members: &[MemberJournal<'_>]| {
        cause(members).outage_start.expect("outage start is known").strftime("%S").to_string()
    };
    // The loss of one follower costs no quorum.
    let m2 = [silent(12)];
    let m3 = [(57, REFUSED.1), elected];
    let members = [("m1", &[WON_TERM_2][..]), ("m2", &m2), ("m3", &m3)];
    assert_eq!(start(&members), "57");
    // Heartbeats that TCP delivers after the repair do not end an outage.
    let m2 = [(1, "follows m1 in term 2"), silent(12), (56, "follows m1 in term 2")];
    let m3 = [silent(12), (56, "follows m1 in term 2"), silent(58), elected];
    assert_eq!(start(&[("m2", &m2), ("m3", &m3)]), "10");
}

#[test]
fn transfer_by_priority_is_explained() {
    let reason =
        journal::Reason::HigherPriority { peer: "m2".to_owned(), peer_priority: 9, priority: 1 };
    let needed = journal::encode(
        &journal::Source::Member("m1".to_owned()),
        &journal::Event::TransferNeeded { reason },
        "",
    );
    let diagnosis = cause(&[("m1", &[WON_TERM_2, (19, &needed)]), ("m2", &[TRANSFER, WON_TERM_3])]);
    assert_eq!(
        diagnosis.description,
        "m1 transferred leadership to m2, whose leader priority of 9 is higher than its own of 1"
    );
}

#[test]
fn transfer_by_a_leader_that_cannot_replicate_is_explained() {
    let reason = journal::Reason::QuorumLost { reachable: 1, voters: 3, elapsed_ms: 2_100 };
    let needed = journal::encode(
        &journal::Source::Member("m1".to_owned()),
        &journal::Event::TransferNeeded { reason },
        "",
    );
    let diagnosis = cause(&[("m1", &[WON_TERM_2, (19, &needed)]), ("m2", &[TRANSFER, WON_TERM_3])]);
    assert_eq!(
        diagnosis.description,
        "m1 gave up leadership: a quorum responded only to its heartbeats or only to its appends"
    );
}

#[test]
fn flapping_link_is_distinguished_from_partition() {
    let lost = |second| (second, "stood for pre-vote of term 4: no heartbeat from m2 for 1.4 s");
    let rejoined = |second| (second, "follows m2 in term 3");
    let stepped_down = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let m2 = ("m2", &[SILENT, WON_TERM_3][..]);
    let flapping = cause(&[
        (
            "m1",
            &[
                WON_TERM_2,
                stepped_down,
                rejoined(21),
                lost(25),
                rejoined(28),
                lost(32),
                rejoined(35),
            ],
        ),
        m2,
    ]);
    assert!(
        flapping.description.starts_with(
            "the network link of m1 was flapping or losing packets: contact was lost 3 times"
        ),
        "{}",
        flapping.description
    );
    let once = cause(&[("m1", &[WON_TERM_2, stepped_down, rejoined(21)]), m2]);
    assert!(once.description.starts_with("m1 was partitioned"), "{}", once.description);
}

#[test]
fn diagnoses_from_a_single_journal() {
    let started = "began in cluster 7, with an election timeout of 1000 ms";
    let killed =
        cause(&[("m1", &[WON_TERM_2, (0, ""), (30, started), (31, "follows m3 in term 3")])]);
    assert!(
        killed
            .description
            .contains("process died: it was killed or crashed, or its host went down"),
        "{}",
        killed.description
    );
    assert_eq!(killed.outage_start, None, "no journal records the time of the crash");
    let stepped_down = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let partitioned = cause(&[("m1", &[WON_TERM_2, stepped_down, (31, "follows m3 in term 3")])]);
    assert!(partitioned.description.contains(UNKNOWN_DIRECTION), "{}", partitioned.description);
    // The leader stepped down shortly after resuming.
    let pause = (17, "stood still for 6.0 s or more: waits for the others' next heartbeat");
    let resumed = (18, "stepped down in term 2: heard from 1 of 3 for 6.9 s");
    let paused = cause(&[("m1", &[WON_TERM_2, pause, resumed, (31, "follows m3 in term 3")])]);
    assert!(paused.description.starts_with("m1 was paused for 6.0 s"), "{}", paused.description);
    // A pause that directly follows another is not logged, so it must be inferred.
    let limit = (1, "began in cluster 7, with an election timeout of 1000 ms");
    let paused = cause(&[("m1", &[limit, WON_TERM_2, resumed, (31, "follows m3 in term 3")])]);
    assert!(
        paused.description.starts_with("m1 was paused for about 5.9 s"),
        "{}",
        paused.description
    );
    let late = (25, "stepped down in term 2: heard from 1 of 3 for 8.0 s");
    let paused = cause(&[
        ("m1", &[limit, WON_TERM_2, late, (25, "voted for m2 in term 3")]),
        ("m2", &[SILENT, WON_TERM_3]),
    ]);
    assert!(
        paused.description.starts_with("m1 was paused for about 7.0 s"),
        "{}",
        paused.description
    );
    let peer_down = (17, "misses m3: no process listens there any more");
    let alone = cause(&[(
        "m1",
        &[
            WON_TERM_2,
            peer_down,
            stepped_down,
            (30, "voted for m3 in term 3"),
            (31, "follows m3 in term 3"),
        ],
    )]);
    assert!(
        alone.description.ends_with("requires a majority. m3 refused connections"),
        "{}",
        alone.description
    );
}

#[test]
fn quorum_loss_is_distinguished_from_leader_failure() {
    let alone = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    let elected = (30, "won the election of term 3: 2 of 3 votes");
    let diagnosis = cause(&[
        ("m1", &[WON_TERM_2, alone, elected]),
        ("m2", &[(0, ""), (29, "would vote for m1 in term 3")]),
    ]);
    assert!(diagnosis.description.starts_with("quorum was lost"), "{}", diagnosis.description);

    // m2 was briefly busy while m3 was unresponsive.
    let probed =
        (16, "looked for m3: its machine takes connections, and its process answers nothing");
    let diagnosis =
        cause(&[("m1", &[WON_TERM_2, (17, alone.1)]), ("m2", &[probed, SILENT, WON_TERM_3])]);
    assert!(
        diagnosis.description.ends_with("requires a majority. No response from m3"),
        "{}",
        diagnosis.description
    );

    let restarted = [(0, ""), (28, "adopted term 3 from m3")];
    let diagnosis =
        cause(&[("m1", &[WON_TERM_2]), ("m2", &restarted), ("m3", &[REFUSED, elected])]);
    assert!(
        diagnosis.description.ends_with("no quorum until m2 restarted"),
        "{}",
        diagnosis.description
    );

    let restart = [(0, ""), (28, "stood for pre-vote of term 3: no leader for 1.0 s")];
    let diagnosis = cause(&[
        ("m1", &[WON_TERM_2, restart[0], restart[1]]),
        ("m2", &[restart[0], restart[1], elected]),
    ]);
    assert!(diagnosis.description.starts_with("all members stopped"), "{}", diagnosis.description);
}

#[test]
fn member_that_starts_after_the_election_was_down_too() {
    let early = [(0, ""), (18, "stood for pre-vote of term 3: no leader for 1.0 s")];
    let late = [(0, ""), (40, "adopted term 3 from m2")];
    let winner = [early[0], early[1], WON_TERM_3];
    let all_stopped = |m1: &[(u32, &str)], m3: &[(u32, &str)]| {
        cause(&[("m1", m1), ("m2", &winner), ("m3", m3)])
            .description
            .starts_with("all members stopped")
    };

    assert!(all_stopped(&[WON_TERM_2, early[0], early[1]], &late));
    assert!(all_stopped(&[WON_TERM_2, late[0], late[1]], &early));

    // m3 ran through the election, or never shows a restart.
    assert!(!all_stopped(
        &[WON_TERM_2, early[0], early[1]],
        &[(19, "would vote for m2 in term 3"), late[0], late[1]]
    ));
    assert!(!all_stopped(&[WON_TERM_2, early[0], early[1]], &[late[1]]));
}

#[test]
fn peer_that_rejoined_earlier_is_not_blamed() {
    let leads = (1, "leads epoch 1: 2 of 3 have its history up to 0x0");
    let next = (20, "leads epoch 2: 2 of 3 have its history up to 0x0");
    let disconnected = (19, "left 1: its quorum link is gone");
    let diagnosis = cause(&[
        ("server 1", &[leads]),
        ("server 2", &[(0, ""), (19, "follows 1 in epoch 1 and serves"), disconnected, next]),
        ("server 3", &[disconnected]),
    ]);
    assert!(
        diagnosis.description.ends_with("it was killed or crashed"),
        "{}",
        diagnosis.description
    );
}

#[test]
fn detects_leadership_loss_without_successor() {
    for (m1, m2, expected) in [
        (&[WON_TERM_2][..], &[REFUSED][..], Some("process died")),
        (
            &[WON_TERM_2, (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s")],
            &[],
            Some("quorum was lost"),
        ),
        (&[WON_TERM_2, STALL], &[(3, "voted for m1 in term 2")], None),
    ] {
        let journals = journals(&[("m1", m1), ("m2", m2)]);
        let diagnosis = LeadershipLossCause::diagnose(
            &journals,
            leader_period::all(&journals).last().expect("last leader period"),
            None,
        );
        assert_eq!(diagnosis.is_some(), expected.is_some(), "{diagnosis:?}");
        assert!(
            diagnosis.is_none_or(|diagnosis| diagnosis
                .description
                .contains(expected.unwrap_or_default()))
        );
    }
}

#[test]
fn diagnoses_zookeeper_journals() {
    let leads = (1, "leads epoch 1: 2 of 3 have its history up to 0x0");
    let next = (20, "leads epoch 2: 2 of 3 have its history up to 0x0");
    let disconnected = (19, "left 1: its quorum link is gone");
    for (one, two, expected) in [
        (&[leads][..], disconnected, "server 1's process died"),
        (
            &[leads, (19, "brings 3 up to date from 0x0: DIFF up to 0x0")],
            disconnected,
            "server 1's process died",
        ),
        (
            &[leads, (19, "stopped leading epoch 1: hands over, and votes for 2")],
            disconnected,
            "transferred leadership",
        ),
        (
            &[leads, (21, "stopped leading epoch 1: heard from 1 of 3 for 4.0 s")],
            (19, "left 1: heard nothing for 2.0 s"),
            UNKNOWN_DIRECTION,
        ),
    ] {
        let diagnosis = cause(&[("server 1", one), ("server 2", &[two, next])]);
        assert!(diagnosis.description.contains(expected), "{expected}: {}", diagnosis.description);
    }
}

#[test]
fn leader_without_journal_is_inferred_from_votes() {
    let voted = [(3, "voted for m1 in term 2"), (9, "voted for m4 in term 3")];
    let periods = leader_period::all(&journals(&[("m1", &[WON_TERM_2]), ("m2", &voted)]));
    let actual: Vec<_> = periods
        .iter()
        .map(|period| (period.term, period.leader.as_str(), period.evidence))
        .collect();
    assert_eq!(actual, [(2, "m1", LeaderEvidence::Leader), (3, "m4", LeaderEvidence::Voter)]);
}

#[test]
fn pause_is_reported_beside_an_overlapping_fault() {
    let stepped_down = (18, "stepped down in term 2: heard from 1 of 3 for 1.0 s");
    for (pause, expected) in
        [("stood still for 21.5 s or more: waits", 1), ("stood still for 5.0 s or more: waits", 0)]
    {
        let journals = journals(&[
            ("m1", &[WON_TERM_2, stepped_down, (41, pause)]),
            ("m2", &[SILENT, WON_TERM_3]),
        ]);
        let report = crate::cluster_report(&journals, false).unwrap();
        assert!(report.starts_with("Why: m1 was partitioned"), "{report}");
        assert_eq!(report.matches("Also: m1 was paused for").count(), expected, "{report}");
    }
}

//! One test for each rule in §5 of the Raft paper (Ongaro and Ousterhout, "In Search of an
//! Understandable Consensus Algorithm", extended version). Pre-Vote, Check Quorum and leases are
//! disabled, since the paper does not have them.

use crate::support::{Cluster, Disk, Out, SingleMember, at, entry, id, millis};
use bytes::Bytes;
use consensus::{Append, Configuration, Consensus as _, Input, Instant, Output, Position, Role};
use raft::{Body, Config, Message, Raft};
use std::collections::BTreeSet;

/// Configures Raft as described in the paper.
fn disable_extensions(config: &mut Config) {
    config.pre_vote = false;
    config.check_quorum = false;
    config.vote_lease = false;
    config.early_election = false;
}

/// Each log is given as runs of entries: `4x2` is two entries of term 4.
fn cluster_with_logs(logs: &[&str]) -> Cluster {
    let mut cluster = Cluster::with(logs.len() as u64, disable_extensions);
    for (number, log) in (1..).zip(logs) {
        cluster.command(&format!("log {number} {log}"));
    }
    cluster
}

/// Member 1 of `members`, whose log has these terms.
fn member(members: u64, terms: &[u64]) -> SingleMember {
    let mut config = Config::new(id(1));
    disable_extensions(&mut config);
    SingleMember::new(
        config,
        Disk::with_terms(terms).recovered(Configuration::of((1..=members).map(id))),
    )
}

/// Like `member`, but elected leader of the next term. Its no-op entry is synced only locally.
fn leader(members: u64, terms: &[u64]) -> SingleMember {
    let mut member = member(members, terms);
    member.elect();
    member.sync();
    member
}

fn append(previous: Position, entries: &[(u64, u64)], commit: u64) -> Body {
    Body::Append {
        previous,
        entries: entries.iter().map(|&(term, index)| entry(term, index, "")).collect(),
        commit,
    }
}

fn applied(out: &[Out]) -> Vec<u64> {
    let apply =
        |out: &Out| if let Output::Apply { entries } = out { Some(entries.clone()) } else { None };
    out.iter().filter_map(apply).flatten().map(|entry| entry.position.index).collect()
}

// §5.1: "Current terms are exchanged whenever servers communicate"
#[test]
fn higher_term_is_adopted() {
    let bodies = [
        Body::RequestVote { last: at(9, 9), transfer: false },
        Body::Vote { granted: false },
        append(Position::ZERO, &[], 0),
        Body::Appended { upto: 0 },
        Body::Refused { previous: 0, hint: Position::ZERO },
        Body::Heartbeat { commit: 0, context: Bytes::new() },
        Body::HeartbeatAck { context: Bytes::new() },
    ];
    for body in bodies {
        let mut follower = member(3, &[1]);
        follower.receive(2, 9, body.clone());
        assert_eq!(follower.raft.term(), 9, "{body:?}");
    }
}

// §5.1: "it immediately reverts to follower state"
#[test]
fn a_leader_or_candidate_of_an_old_term_becomes_follower() {
    let mut leader = leader(3, &[]);
    leader.receive(2, 7, Body::Appended { upto: 0 });
    assert_eq!((leader.raft.role(), leader.raft.term()), (Role::Follower { leader: None }, 7));

    let mut candidate = member(3, &[]);
    candidate.time_out();
    assert_eq!(candidate.raft.role(), Role::Candidate);
    candidate.receive(2, 7, Body::Heartbeat { commit: 0, context: Bytes::new() });
    assert_eq!(
        (candidate.raft.role(), candidate.raft.term()),
        (Role::Follower { leader: Some(id(2)) }, 7)
    );
}

// §5.1: "a request with a stale term number, it rejects the request"
#[test]
fn stale_term_request_is_rejected() {
    let mut follower = member(3, &[4]);
    follower.receive(2, 3, Body::RequestVote { last: at(9, 9), transfer: false });
    assert_eq!(follower.sent(), [(2, 4, Body::Vote { granted: false })]);
    follower.receive(2, 3, append(at(4, 1), &[(4, 2)], 0));
    assert_eq!((follower.raft.last(), follower.raft.leader()), (at(4, 1), None));
}

// §5.2: "When servers start up, they begin as followers."
#[test]
fn members_start_as_followers() {
    assert_eq!(member(3, &[1, 2]).raft.role(), Role::Follower { leader: None });
}

// §5.2: "remains in follower state as long as it receives valid RPCs"
#[test]
fn heartbeats_prevent_campaign() {
    let mut follower = member(3, &[]);
    for _ in 0..100 {
        follower.now = follower.now + millis(900);
        follower.receive(2, 1, Body::Heartbeat { commit: 0, context: Bytes::new() });
    }
    assert_eq!(
        (follower.raft.role(), follower.raft.term()),
        (Role::Follower { leader: Some(id(2)) }, 1)
    );
}

// §5.2: "Leaders send periodic heartbeats … to all followers"
#[test]
fn a_leader_sends_heartbeats_to_all() {
    let mut leader = leader(3, &[]);
    let interval = leader.raft.config().heartbeat_interval;
    for _ in 0..3 {
        let before = leader.now;
        leader.time_out();
        assert!(leader.now.since(before) <= interval);
        let to: Vec<u64> = leader
            .sent()
            .into_iter()
            .filter(|(_, _, body)| matches!(body, Body::Heartbeat { .. }))
            .map(|(to, _, _)| to)
            .collect();
        assert_eq!(to, [2, 3]);
    }
}

// §5.2: "a follower increments its current term and transitions to candidate state"
// §5.2: "votes for itself and issues RequestVote RPCs in parallel"
#[test]
fn follower_campaigns_and_votes_for_itself_on_timeout() {
    let mut follower = member(3, &[1, 1]);
    follower.time_out();
    assert_eq!(
        (follower.raft.role(), follower.raft.term(), follower.raft.vote()),
        (Role::Candidate, 2, Some(id(1)))
    );
    assert_eq!(follower.sent(), [], "nothing is sent before the vote is durable");
    let request = Body::RequestVote { last: at(1, 2), transfer: false };
    follower.sync();
    assert_eq!(follower.sent(), [(2, 2, request.clone()), (3, 2, request)]);
}

// §5.2: "wins an election if it receives votes from a majority"
#[test]
fn a_majority_of_votes_elects() {
    // (members, votes from peers, rejections, expected role)
    let follower = Role::Follower { leader: None };
    let cases = [
        (1, 0, 0, Role::Leader),
        (2, 1, 0, Role::Leader),
        (3, 1, 0, Role::Leader),
        (3, 0, 2, follower),
        (4, 1, 0, Role::Candidate),
        (4, 2, 0, Role::Leader),
        (4, 1, 2, follower),
        (5, 1, 2, Role::Candidate),
        (5, 2, 2, Role::Leader),
        (5, 1, 3, follower),
    ];
    for (members, votes, rejections, expected) in cases {
        let mut candidate = member(members, &[]);
        candidate.time_out();
        candidate.sync();
        for voter in 2..2 + votes + rejections {
            candidate.receive(voter, 1, Body::Vote { granted: voter >= 2 + rejections });
        }
        assert_eq!(
            candidate.raft.role(),
            expected,
            "{votes} for and {rejections} against of {members}"
        );
    }
}

// §5.2: a candidate's own vote also counts only once it is durable (thesis §3.8).
#[test]
fn a_candidate_counts_itself_only_once_its_vote_is_on_disk() {
    let mut sole_voter = member(1, &[]);
    sole_voter.time_out();
    assert_eq!(sole_voter.raft.role(), Role::Candidate);
    sole_voter.sync();
    assert_eq!(sole_voter.raft.role(), Role::Leader);
}

// §5.2: "at most one candidate in a given term, on a first-come-first-served basis"
#[test]
fn member_votes_once_per_term() {
    let request = Body::RequestVote { last: Position::ZERO, transfer: false };
    let mut voter = member(3, &[]);
    voter.receive(2, 1, request.clone());
    assert_eq!(voter.sent(), [], "the vote is sent only once it is durable");
    voter.sync();
    assert_eq!(voter.sent(), [(2, 1, Body::Vote { granted: true })]);
    voter.receive(3, 1, request.clone());
    assert_eq!(voter.sent(), [(3, 1, Body::Vote { granted: false })]);
    voter.receive(2, 1, request);
    assert_eq!(
        voter.sent(),
        [(2, 1, Body::Vote { granted: true })],
        "a repeated request gets the same response"
    );
}

// §5.2: "It then sends heartbeat messages to all of the other servers"
#[test]
fn new_leader_contacts_peers_immediately() {
    let mut leader = member(3, &[]);
    leader.elect();
    let to: BTreeSet<u64> = leader.sent().into_iter().map(|(to, _, _)| to).collect();
    assert_eq!(to, BTreeSet::from([2, 3]));
}

// §5.2: "recognizes the leader as legitimate and returns to follower state"
#[test]
fn a_candidate_yields_to_the_leader_of_its_term() {
    let mut candidate = member(3, &[]);
    candidate.time_out();
    candidate.receive(2, 1, append(Position::ZERO, &[], 0));
    assert_eq!(candidate.raft.role(), Role::Follower { leader: Some(id(2)) });
}

// §5.2: "rejects the RPC and continues in candidate state"
#[test]
fn a_candidate_ignores_a_leader_of_an_old_term() {
    let mut candidate = member(3, &[3]);
    candidate.time_out();
    candidate.receive(2, 3, append(at(3, 1), &[(3, 2)], 0));
    assert_eq!((candidate.raft.role(), candidate.raft.last()), (Role::Candidate, at(3, 1)));
}

// §5.2: "each candidate will time out and start a new election"
#[test]
fn a_split_vote_is_followed_by_another_election() {
    let mut candidate = member(4, &[]);
    candidate.time_out();
    candidate.sync();
    candidate.receive(2, 1, Body::Vote { granted: true });
    candidate.time_out();
    assert_eq!((candidate.raft.role(), candidate.raft.term()), (Role::Candidate, 2));
}

// §5.2: "election timeouts are chosen randomly from a fixed interval"
#[test]
fn election_timeout_is_randomized_on_each_reset() {
    let timeout = Config::new(id(1)).election_timeout;
    let recovered = Disk::default().recovered(Configuration::of((1..=3).map(id)));
    let mut timeouts = BTreeSet::new();
    for seed in 0..50 {
        let mut config = Config::new(id(1));
        disable_extensions(&mut config);
        let mut raft = Raft::new(config, recovered.clone(), seed, Instant::ZERO);
        for _ in 0..10 {
            let now = raft.deadline();
            let mut out = Vec::new();
            raft.step(now, Input::Timeout, &mut out);
            let delay = raft.deadline().since(now);
            assert!(timeout <= delay && delay < timeout * 2, "{delay:?}");
            timeouts.insert(delay);
            // Complete the write, because a member with a stalled disk stops campaigning.
            let ticket = out.iter().find_map(|out| {
                if let Output::Persist(persist) = out { Some(persist.ticket) } else { None }
            });
            raft.step(now, Input::Persisted { ticket: ticket.unwrap() }, &mut out);
        }
    }
    assert!(timeouts.len() > 490, "only {} distinct timeouts", timeouts.len());
}

// §5.3: "The leader appends the command to its log as a new entry"
// §5.3: "issues AppendEntries RPCs in parallel"
#[test]
fn command_is_written_and_sent_in_parallel() {
    let mut leader = leader(3, &[]);
    for follower in [2, 3] {
        leader.receive(follower, 1, Body::Appended { upto: 1 });
    }
    leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    let append = Append { after: at(1, 1), entries: vec![entry(1, 2, "x")] };
    let written: Vec<_> = leader
        .out
        .iter()
        .filter_map(
            |out| if let Output::Persist(persist) = out { persist.append.clone() } else { None },
        )
        .collect();
    assert_eq!(written, [append]);
    let body = Body::Append { previous: at(1, 1), entries: vec![entry(1, 2, "x")], commit: 1 };
    assert_eq!(leader.sent(), [(2, 1, body.clone()), (3, 1, body)]);
}

// §5.3: "committed once the leader … has replicated it on a majority"
#[test]
fn entry_commits_once_majority_has_synced_it() {
    // (members, follower acks, whether the leader synced the entry, committed)
    let cases = [
        (1, 0, true, true),
        (1, 0, false, false),
        (3, 0, true, false),
        (3, 1, true, true),
        (3, 1, false, false),
        (3, 2, false, true),
        (4, 1, true, false),
        (4, 2, true, true),
        (5, 1, true, false),
        (5, 2, true, true),
        (5, 2, false, false),
        (5, 3, false, true),
    ];
    for (members, acks, synced, committed) in cases {
        let mut leader = leader(members, &[]);
        for follower in 2..=members {
            leader.receive(follower, 1, Body::Appended { upto: 1 });
        }
        leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
        if synced {
            leader.sync();
        }
        for follower in 2..2 + acks {
            leader.receive(follower, 1, Body::Appended { upto: 2 });
        }
        assert_eq!(
            leader.raft.commit_index() == 2,
            committed,
            "{acks} follower acks, {members} members, leader synced: {synced}"
        );
    }
}

// §5.3: "also commits all preceding entries in the leader's log"
#[test]
fn commit_includes_preceding_entries() {
    for terms in [&[][..], &[2], &[1, 2], &[1]] {
        let mut leader = leader(3, terms);
        let last = leader.raft.last().index;
        let term = leader.raft.term();
        let mut seen = applied(leader.receive(2, term, Body::Appended { upto: last }));
        while let Some(&last) = seen.last() {
            // Recovered entries are read from disk.
            let position = at(leader.raft.term_at(last).unwrap(), last);
            let more = applied(leader.step(Input::Applied { position }));
            if more.is_empty() {
                break;
            }
            seen.extend(more);
        }
        assert_eq!(leader.raft.commit_index(), last, "log {terms:?}");
    }
}

// §5.3: "it includes that index in future AppendEntries RPCs"
// §5.3: "applies the entry to its local state machine (in log order)"
#[test]
fn follower_applies_committed_entries_in_order() {
    let mut follower = member(3, &[]);
    follower.receive(2, 1, append(Position::ZERO, &[(1, 1), (1, 2)], 1));
    assert_eq!(applied(&follower.out), [] as [u64; 0], "unsynced entries are not applied");
    follower.sync();
    assert_eq!(applied(&follower.out), [1]);
    follower.step(Input::Applied { position: at(1, 1) });
    follower.receive(2, 1, Body::Heartbeat { commit: 2, context: Bytes::new() });
    assert_eq!(applied(&follower.out), [2]);
}

// §5.3: "the leader retries AppendEntries RPCs indefinitely"
#[test]
fn leader_retries_appends_until_follower_responds() {
    let mut cluster = Cluster::with(3, disable_extensions);
    let leader = cluster.elect();
    let isolated = leader % 3 + 1;
    cluster.command(&format!("isolate {isolated}"));
    cluster.propose(leader, "a");
    cluster.run(millis(500));
    assert_eq!(cluster.data(leader), ["a"], "writes are not blocked");
    // Without Pre-Vote, the isolated member has incremented its term and forces one election.
    cluster.command("heal");
    cluster.run(millis(5_000));
    assert_eq!(cluster.data(isolated), ["a"]);
}

// §5.3: "then it refuses the new entries"
#[test]
fn mismatched_append_is_rejected() {
    // (previous, whether the log with terms 1 1 2 contains it)
    let cases = [
        (at(1, 2), true),
        (at(2, 3), true),
        (at(0, 0), true),
        (at(1, 3), false),
        (at(2, 4), false),
        (at(3, 2), false),
    ];
    for (previous, accepted) in cases {
        let mut follower = member(3, &[1, 1, 2]);
        follower.receive(2, 4, append(previous, &[], 0));
        follower.sync();
        let rejected =
            follower.sent().iter().any(|(_, _, body)| matches!(body, Body::Refused { .. }));
        assert_eq!(rejected, !accepted, "{previous}");
    }
}

// §5.3: "conflicting entries in follower logs will be overwritten"
#[test]
fn only_conflicting_suffix_is_overwritten() {
    // (previous, entries, resulting terms of the log 1 1 2)
    let cases = [
        (at(2, 3), vec![(3, 4)], vec![1, 1, 2, 3]),
        (at(1, 1), vec![(3, 2)], vec![1, 3]),
        (at(0, 0), vec![(3, 1), (3, 2)], vec![3, 3]),
        // Stale appends must not truncate later entries.
        (at(0, 0), vec![(1, 1)], vec![1, 1, 2]),
        (at(1, 1), vec![(1, 2), (2, 3)], vec![1, 1, 2]),
        (at(1, 1), vec![], vec![1, 1, 2]),
    ];
    for (previous, entries, expected) in cases {
        let mut follower = member(3, &[1, 1, 2]);
        follower.receive(2, 3, append(previous, &entries, 0));
        let last = follower.raft.last().index;
        let terms: Vec<u64> =
            (1..=last).map(|index| follower.raft.term_at(index).unwrap()).collect();
        assert_eq!(terms, expected, "{entries:?} after {previous}");
    }
}

// §5.3, figure 7: a new leader makes every log equal to its own.
#[test]
fn follower_logs_converge_to_leader_log() {
    let logs = [
        "1x3 4x2 5x2 6x3 term=7",
        "1x3 4x2 5x2 6x2",
        "1x3 4x1",
        "1x3 4x2 5x2 6x4",
        "1x3 4x2 5x2 6x3 7x2",
        "1x3 4x4",
        "1x3 2x3 3x5",
    ];
    let mut cluster = cluster_with_logs(&logs);
    cluster.time_out(1);
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.core(1).term()), (Some(1), 8));
    cluster.run(millis(300));
    for member in 2..=7 {
        assert_eq!(cluster.log(member), cluster.log(1), "member {member}");
    }
}

// §5.3: "one AppendEntries RPC will be required for each term with conflicting entries"
#[test]
fn backtracking_takes_one_probe_for_each_divergent_term() {
    let mut cluster =
        cluster_with_logs(&["1x10 2x10 6x10", "1x10 3x20 4x20 5x20", "1x10 2x10 6x10"]);
    cluster.time_out(1);
    cluster.settle();
    assert_eq!(cluster.log(2), cluster.log(1));
    let rejected = cluster.outputs(2).iter();
    let rejected = rejected
        .filter(|out| {
            matches!(out, Output::Send { message: Message { body: Body::Refused { .. }, .. }, .. })
        })
        .count();
    assert!(rejected <= 3, "{rejected} probes were rejected");
}

// §5.3: "A leader never overwrites or deletes entries in its own log"
#[test]
fn a_leader_only_appends() {
    let mut leader = leader(3, &[1, 1]);
    let before = leader.raft.last();
    leader.receive(2, leader.raft.term(), append(at(1, 1), &[(2, 2)], 0));
    assert_eq!(leader.raft.last(), before);
}

// §5.3: "nextIndex … the index just after the last one in its log"
#[test]
fn next_index_starts_after_last_entry() {
    let mut leader = member(3, &[1, 1, 2]);
    leader.elect();
    for (_, progress) in leader.raft.progress() {
        assert_eq!((progress.matched(), progress.next()), (0, 4));
    }
}

// §5.4.1: "denies its vote if its own log is more up-to-date"
#[test]
fn vote_requires_up_to_date_log() {
    // The voter's log ends at (2, 3): (candidate's last, vote)
    let cases = [
        (at(2, 3), true),
        (at(2, 4), true),
        (at(3, 1), true),
        (at(3, 9), true),
        (at(2, 2), false),
        (at(1, 9), false),
        (at(1, 3), false),
        (at(0, 0), false),
    ];
    for (last, expected) in cases {
        let mut voter = member(3, &[1, 2, 2]);
        voter.receive(2, 5, Body::RequestVote { last, transfer: false });
        voter.sync();
        assert_eq!(voter.sent(), [(2, 5, Body::Vote { granted: expected })], "{last}");
    }
}

// §5.4.2: "Only log entries from the leader's current term are committed by counting replicas"
#[test]
fn old_term_entry_commits_only_with_current_term_entry() {
    // Figure 8: entry 2 of term 2 is on a majority, and must not be counted by the leader of term 4.
    let mut leader = leader(5, &[1, 2]);
    let term = leader.raft.term();
    for follower in [2, 3] {
        leader.receive(follower, term, Body::Appended { upto: 2 });
    }
    assert_eq!(leader.raft.commit_index(), 0);
    for follower in [2, 3] {
        leader.receive(follower, term, Body::Appended { upto: 3 });
    }
    assert_eq!(leader.raft.commit_index(), 3, "a current-term entry commits all earlier ones");
}

// §5.5: "Raft RPCs are idempotent, so this causes no harm."
#[test]
fn duplicate_messages_are_idempotent() {
    let mut follower = member(3, &[]);
    for _ in 0..3 {
        follower.receive(2, 1, append(Position::ZERO, &[(1, 1), (1, 2)], 2));
        follower.sync();
    }
    assert_eq!((follower.raft.last(), follower.raft.commit_index()), (at(1, 2), 2));
    let mut leader = leader(3, &[]);
    for _ in 0..3 {
        leader.receive(2, 1, Body::Appended { upto: 1 });
    }
    assert_eq!(leader.raft.commit_index(), 1);
    assert_eq!(leader.raft.progress().next().unwrap().1.matched(), 1);
}

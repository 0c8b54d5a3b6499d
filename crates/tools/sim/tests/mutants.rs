//! Mutation tests for the invariants. Each known bug is reintroduced in isolation and must be detected within 100 seeds, or
//! within the test's seed range.
//!
//! `cargo test -p sim --profile proof mutants::`

use sim::{Invariant, Mutant, Scenario, SimOptions, SimTarget, run};
use std::ops::RangeInclusive;

/// Returns options for the simulation target that exposes `mutant`.
fn options(mutant: Mutant) -> SimOptions {
    let protocol = match mutant {
        Mutant::Zab(_) | Mutant::NewestLinkWins => SimTarget::Zab,
        Mutant::ZooKeeper(_) | Mutant::IgnoresLeadership | Mutant::ShedsWrites => SimTarget::ZooKeeper,
        Mutant::ForwardDue
        | Mutant::Etcd(_)
        | Mutant::ReadsUnneededValues
        | Mutant::RestartsLeasesInFull
        | Mutant::AppliedAheadOfData => SimTarget::Etcd,
        Mutant::Raft(_)
        | Mutant::ForwardTwice
        | Mutant::ProbesNeverTimeOut
        | Mutant::ReusesDirId
        | Mutant::AcceptsCopyOfDownMember
        | Mutant::DeliversOverLostLinks
        | Mutant::RemovesLogFilesAtOnce => SimTarget::Raft,
    };
    SimOptions { protocol, mutant: Some(mutant), scenario: Some(Scenario::Chaos), ..SimOptions::new(1) }
}

fn assert_detected(mutant: Mutant) {
    assert_detected_within(1..=100, mutant);
}

/// To save time, slow searches start at the seed that currently detects the bug.
fn assert_detected_within(seeds: RangeInclusive<u64>, mutant: Mutant) {
    assert_detected_with(seeds, &options(mutant));
}

/// Enables membership changes in a cluster with an initial size of `members`.
fn assert_detected_with_member_changes(seeds: RangeInclusive<u64>, mutant: raft::Mutant, members: usize) {
    assert_detected_with(seeds, &SimOptions { members, member_changes: Some(true), ..options(Mutant::Raft(mutant)) });
}

fn assert_detected_with(seeds: RangeInclusive<u64>, options: &SimOptions) {
    let mutant = options.mutant;
    let mut violations = seeds.clone().filter_map(|seed| Some((seed, run(&SimOptions { seed, ..options.clone() }).violation?)));
    // A crash alone does not count.
    let found = violations.find(|(_, violation)| violation.invariant != Invariant::NoCrash);
    let (seed, violation) = found.unwrap_or_else(|| panic!("{mutant:?} was not detected by seeds {seeds:?}"));
    println!("{mutant:?}, seed {seed}: {violation}");
}

#[test]
fn detects_vote_granted_before_sync() {
    assert_detected(Mutant::Raft(raft::Mutant::VoteBeforeSync));
}

#[test]
fn detects_old_term_commit_by_counting() {
    assert_detected(Mutant::Raft(raft::Mutant::CommitOldTermByCounting));
}

#[test]
fn detects_append_acked_before_sync() {
    assert_detected(Mutant::Raft(raft::Mutant::AppendAnsweredBeforeSync));
}

#[test]
fn detects_proposal_forwarded_twice() {
    assert_detected_within(65..=200, Mutant::ForwardTwice);
}

#[test]
fn detects_proposal_prepared_under_earlier_leadership() {
    let options = SimOptions { two_threads: Some(true), ..options(Mutant::IgnoresLeadership) };
    let found =
        (1..=100).find_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation).expect("some seed detects the mutant");
    // The data tree detects this before any other check.
    assert!(found.to_string().contains("transaction zxid does not match the entry position"), "{found}");
}

#[test]
fn detects_raft_member_mistaking_own_pause_for_peer_failure() {
    assert_detected(Mutant::Raft(raft::Mutant::BlamesOthersForAbsence));
}

#[test]
fn detects_step_down_when_all_disks_are_slow() {
    assert_detected(Mutant::Raft(raft::Mutant::LeavesAnySlowDisk));
}

#[test]
fn detects_leader_staying_with_hung_disk() {
    assert_detected(Mutant::Raft(raft::Mutant::StaysWithStuckDisk));
}

#[test]
fn detects_missed_last_commit() {
    assert_detected(Mutant::Raft(raft::Mutant::MissesLastCommit));
}

#[test]
fn detects_rounds_sharing_a_context() {
    assert_detected(Mutant::Raft(raft::Mutant::RoundsShareContext));
}

#[test]
fn detects_retry_that_discards_slow_responses() {
    assert_detected_within(16..=100, Mutant::Raft(raft::Mutant::AsksAnewEachTime));
}

#[test]
fn detects_starved_lagging_follower() {
    assert_detected(Mutant::Raft(raft::Mutant::StarvesLaggards));
}

#[test]
fn detects_compaction_of_entries_a_follower_needs() {
    assert_detected_within(110..=300, Mutant::Raft(raft::Mutant::CutsAheadOfReceivers));
}

#[test]
fn detects_dropped_snapshot_from_old_leader() {
    assert_detected_within(224..=400, Mutant::Raft(raft::Mutant::DropsOldLeadersSnapshot));
}

#[test]
fn detects_overlapping_membership_changes() {
    assert_detected_with_member_changes(1..=100, raft::Mutant::TakesSecondChange, 5);
}

#[test]
fn detects_learner_counted_in_quorum() {
    assert_detected_with_member_changes(1..=100, raft::Mutant::CountsLearners, 5);
}

#[test]
fn detects_campaign_before_membership_change_is_applied() {
    // A member that is the only voter in its last snapshot campaigns as soon as it starts. One seed in fifty reaches that state.
    assert_detected_with_member_changes(195..=500, raft::Mutant::StandsBeforeChange, 1);
}

#[test]
fn detects_delivery_over_lost_link() {
    assert_detected_within(8..=100, Mutant::DeliversOverLostLinks);
}

#[test]
fn detects_log_files_removed_all_at_once() {
    assert_detected(Mutant::RemovesLogFilesAtOnce);
}

#[test]
fn detects_rebootstrap_with_old_identity() {
    assert_detected(Mutant::ReusesDirId);
}

#[test]
fn detects_vote_comparing_index_before_term() {
    // Few seeds have an isolated leader grow a longer log than its successor and then campaign again.
    assert_detected_within(216..=300, Mutant::Raft(raft::Mutant::VoteComparesIndexBeforeTerm));
}

#[test]
fn detects_truncation_on_any_append() {
    assert_detected(Mutant::Raft(raft::Mutant::TruncateOnAnyAppend));
}

#[test]
fn detects_read_index_before_first_commit_in_term() {
    assert_detected(Mutant::Raft(raft::Mutant::ReadIndexBeforeFirstCommit));
}

#[test]
fn detects_pre_vote_without_log_check() {
    assert_detected(Mutant::Raft(raft::Mutant::PreVoteWithoutLogCheck));
}

#[test]
fn detects_lease_without_check_quorum() {
    assert_detected(Mutant::Raft(raft::Mutant::LeaseWithoutCheckQuorum));
}

#[test]
fn detects_vote_comparing_id_before_zxid() {
    assert_detected_within(1..=500, Mutant::Zab(zab::Mutant::VoteComparesIdBeforeZxid));
}

#[test]
fn detects_current_epoch_written_before_history() {
    assert_detected_within(1..=500, Mutant::Zab(zab::Mutant::CurrentEpochBeforeHistory));
}

#[test]
fn detects_new_leader_acked_before_sync() {
    assert_detected_within(1..=500, Mutant::Zab(zab::Mutant::NewLeaderAckedBeforeSync));
}

#[test]
fn detects_diff_instead_of_trunc() {
    assert_detected_within(1..=500, Mutant::Zab(zab::Mutant::DiffWhereTruncWasDue));
}

#[test]
fn detects_quorum_from_only_one_membership() {
    assert_detected_within(337..=700, Mutant::Zab(zab::Mutant::OnlyOneListCounts));
}

#[test]
fn detects_quorum_ignoring_pending_membership() {
    let mutant = Mutant::Zab(zab::Mutant::PendingListDoesNotCount);
    assert_detected_with(1..=100, &SimOptions { member_changes: Some(true), ..options(mutant) });
}

#[test]
fn detects_quorum_ignoring_pending_client_reconfig() {
    let mutant = Some(Mutant::Zab(zab::Mutant::PendingListDoesNotCount));
    let options = SimOptions { protocol: SimTarget::ZooKeeper, member_changes: Some(true), mutant, ..SimOptions::new(1) };
    assert_detected_with(1..=100, &options);
}

#[test]
fn detects_zab_server_mistaking_own_pause_for_peer_failure() {
    assert_detected(Mutant::Zab(zab::Mutant::BlamesOthersForAbsence));
}

#[test]
fn detects_sweep_before_watch_delivery() {
    assert_detected_within(66..=200, Mutant::Etcd(etcd_member::Mutant::SweepBeforeWatches));
}

#[test]
fn detects_log_compaction_ahead_of_flush() {
    assert_detected(Mutant::Etcd(etcd_member::Mutant::CompactsAheadOfFlush));
}

#[test]
fn detects_stale_flush_accepted_after_snapshot() {
    assert_detected_within(20..=200, Mutant::Etcd(etcd_member::Mutant::AcceptsStaleFlush));
}

#[test]
fn detects_watch_events_for_unreadable_data() {
    assert_detected_within(80..=300, Mutant::Etcd(etcd_member::Mutant::IgnoresReadErrors));
}

#[test]
fn detects_response_before_view_is_published() {
    assert_detected(Mutant::Etcd(etcd_member::Mutant::RespondsBeforePublishing));
}

#[test]
fn detects_serving_before_joining() {
    assert_detected(Mutant::Etcd(etcd_member::Mutant::ServesBeforeJoining));
}

#[test]
fn detects_streams_closed_immediately_on_leader_loss() {
    assert_detected(Mutant::Etcd(etcd_member::Mutant::ClosesStreamsImmediately));
}

#[test]
fn detects_unneeded_value_reads() {
    assert_detected(Mutant::ReadsUnneededValues);
}

#[test]
fn detects_lease_ttl_reset_on_leader_change() {
    assert_detected(Mutant::RestartsLeasesInFull);
}

#[test]
fn detects_revocation_forwarded_by_deposed_leader() {
    assert_detected_within(2..=100, Mutant::ForwardDue);
}

#[test]
fn detects_applied_index_ahead_of_data() {
    assert_detected(Mutant::AppliedAheadOfData);
}

#[test]
fn detects_accepted_duplicate_of_down_member() {
    assert_detected(Mutant::AcceptsCopyOfDownMember);
}

#[test]
fn detects_duplicate_replacing_server_link() {
    assert_detected(Mutant::NewestLinkWins);
}

#[test]
fn detects_reply_before_preceding_watch_event() {
    assert_detected(Mutant::ZooKeeper(zookeeper_member::Mutant::RepliesBeforeWatches));
}

#[test]
fn detects_write_shed_from_pipeline() {
    assert_detected_within(22..=200, Mutant::ShedsWrites);
}

#[test]
fn detects_read_overtaking_write_in_same_session() {
    assert_detected(Mutant::ZooKeeper(zookeeper_member::Mutant::ReadsPassWrites));
}

#[test]
fn detects_session_expiry_before_heartbeats_are_processed() {
    assert_detected(Mutant::ZooKeeper(zookeeper_member::Mutant::ExpiresBeforeTouches));
}

#[test]
fn detects_node_invalidated_after_replies() {
    assert_detected_within(12..=100, Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterReplies));
}

#[test]
fn detects_read_older_than_its_zxid() {
    let options = options(Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterReplies));
    let mut violations = (12..=100).filter_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation);
    let found = violations.find(|violation| violation.invariant == Invariant::ReadsMatchTheirZxid);
    println!("{}", found.expect("some seed detects the mutant"));
}

#[test]
fn detects_zxid_published_before_watch_events() {
    assert_detected_within(16..=100, Mutant::ZooKeeper(zookeeper_member::Mutant::PublishesBeforeEvents));
}

/// Searches from seed 1 for a violation of exactly `invariant`.
fn assert_violates(mutant: zookeeper_member::Mutant, invariant: Invariant) {
    let options = options(Mutant::ZooKeeper(mutant));
    let mut violations = (1..=400).filter_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation);
    let found = violations.find(|violation| violation.invariant == invariant);
    println!("{mutant:?}, {}", found.unwrap_or_else(|| panic!("{mutant:?} was not detected")));
}

#[test]
fn detects_reply_without_session_lease() {
    assert_violates(zookeeper_member::Mutant::RepliesWithoutLease, Invariant::OneLockHolder);
}

#[test]
fn detects_connection_held_through_snapshot() {
    assert_violates(zookeeper_member::Mutant::HoldsThroughSnapshot, Invariant::WatchesPrecedeReplies);
}

#[test]
fn detects_connection_held_after_session_moved() {
    assert_violates(zookeeper_member::Mutant::HoldsMovedSession, Invariant::FifoClientOrder);
}

#[test]
fn detects_session_expiry_despite_relayed_reads() {
    assert_detected_within(80..=300, Mutant::ZooKeeper(zookeeper_member::Mutant::IgnoresRelayedReads));
}

/// Prints how many of 100 seeds detect each mutant.
#[test]
#[ignore = "informational; takes minutes"]
fn print_detection_rates() {
    let mutants = [
        Mutant::Raft(raft::Mutant::VoteBeforeSync),
        Mutant::Raft(raft::Mutant::CommitOldTermByCounting),
        Mutant::Raft(raft::Mutant::AppendAnsweredBeforeSync),
        Mutant::ForwardTwice,
        Mutant::Raft(raft::Mutant::VoteComparesIndexBeforeTerm),
        Mutant::Raft(raft::Mutant::TruncateOnAnyAppend),
        Mutant::Raft(raft::Mutant::ReadIndexBeforeFirstCommit),
        Mutant::Raft(raft::Mutant::PreVoteWithoutLogCheck),
        Mutant::Raft(raft::Mutant::LeaseWithoutCheckQuorum),
        Mutant::AcceptsCopyOfDownMember,
    ];
    for mutant in mutants {
        let summary = sim::search(1..=100, &SimOptions { mutant: Some(mutant), ..SimOptions::new(1) }, 2, |_| true);
        println!("{mutant:?}: {} of 100 seeds", summary.violations.len());
    }
}

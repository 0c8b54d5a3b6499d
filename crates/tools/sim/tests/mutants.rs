//! Mutation tests for the invariants. Each known bug is reintroduced in isolation. The search starts at seed 1 and
//! ends at the first violation, so no test depends on a particular schedule.
//!
//! `cargo test -p sim --profile proof mutants::`

use sim::{Fault, Invariant, Mutant, Scenario, SimOptions, SimTarget, SwitchableMechanism, Violation, run};

/// Maximum number of seeds in a search. Most searches end within the first 30.
const SEEDS_MAX: u64 = 1_000;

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
        | Mutant::ForgetsLostEntries
        | Mutant::ReusesDirId
        | Mutant::AcceptsCopyOfDownMember
        | Mutant::DeliversOverLostLinks
        | Mutant::RemovesLogFilesAtOnce => SimTarget::Raft,
    };
    SimOptions { protocol, mutant: Some(mutant), scenario: Some(Scenario::Chaos), ..SimOptions::new(1) }
}

/// Aims a search at a bug that few seeds find otherwise: a small cluster, a short run, and only the faults that expose it.
fn aimed(mutant: Mutant, members: usize, faults: &[Fault]) -> SimOptions {
    SimOptions { members, seconds: 20, faults: faults.to_vec(), member_changes: Some(false), ..options(mutant) }
}

fn assert_detected(mutant: Mutant) {
    assert_detected_with(&options(mutant));
}

fn assert_detected_with_member_changes(mutant: Mutant) {
    assert_detected_with(&SimOptions { member_changes: Some(true), ..options(mutant) });
}

fn assert_detected_with(options: &SimOptions) {
    // A crash alone does not count.
    find_violation(options, |violation| violation.invariant != Invariant::NoCrash);
}

fn assert_violates(invariant: Invariant, options: &SimOptions) {
    find_violation(options, |violation| violation.invariant == invariant);
}

fn find_violation(options: &SimOptions, is_expected: impl Fn(&Violation) -> bool) {
    let mutant = options.mutant;
    let found = (1..=SEEDS_MAX).filter_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation).find(is_expected);
    println!("{mutant:?}, {}", found.unwrap_or_else(|| panic!("{mutant:?} was not detected by {SEEDS_MAX} seeds")));
}

#[test]
fn detects_failover_that_waits_for_timeouts() {
    for protocol in [SimTarget::Raft, SimTarget::Zab] {
        let options = SimOptions { protocol, scenario: Some(Scenario::Recovery), ..options(Mutant::ProbesNeverTimeOut) };
        assert_violates(Invariant::RecoveryTime, &options);
    }
}

#[test]
fn detects_outage_in_partial_partition() {
    // A leader without a quorum keeps its last follower from voting.
    let options =
        SimOptions { scenario: Some(Scenario::Recovery), disabled: vec![SwitchableMechanism::CheckQuorum], ..SimOptions::new(1) };
    find_violation(&options, |violation| violation.detail.contains("partial partition"));
}

#[test]
fn detects_vote_granted_before_sync() {
    assert_detected(Mutant::Raft(raft::Mutant::VoteBeforeSync));
}

#[test]
fn detects_vote_that_ignores_lost_entries() {
    let options = aimed(Mutant::ForgetsLostEntries, 3, &[Fault::CorruptLog, Fault::Kill]);
    assert_violates(Invariant::AbstainAfterDataLoss, &options);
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
    let options = aimed(Mutant::ForwardTwice, 3, &[Fault::Transfer, Fault::Delay]);
    assert_violates(Invariant::AppliedOnce, &options);
}

#[test]
fn detects_proposal_prepared_under_earlier_leadership() {
    let options = SimOptions { two_threads: Some(true), ..options(Mutant::IgnoresLeadership) };
    // The data tree detects this before any other check.
    find_violation(&options, |violation| violation.detail.contains("transaction zxid does not match the entry position"));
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
    let options = aimed(Mutant::Raft(raft::Mutant::AsksAnewEachTime), 3, &[Fault::Reset]);
    assert_violates(Invariant::Liveness, &SimOptions { seconds: 2, ..options });
}

#[test]
fn detects_starved_lagging_follower() {
    assert_detected(Mutant::Raft(raft::Mutant::StarvesLaggards));
}

#[test]
fn detects_compaction_of_entries_a_follower_needs() {
    let options = aimed(Mutant::Raft(raft::Mutant::CutsAheadOfReceivers), 5, &[Fault::Reset]);
    assert_violates(Invariant::Liveness, &SimOptions { seconds: 1, two_threads: Some(false), ..options });
}

#[test]
fn detects_dropped_snapshot_from_old_leader() {
    let options = aimed(Mutant::Raft(raft::Mutant::DropsOldLeadersSnapshot), 3, &[Fault::Transfer, Fault::Kill, Fault::SlowDisk]);
    assert_violates(Invariant::SnapshotIntegrity, &SimOptions { seconds: 30, ..options });
}

#[test]
fn detects_overlapping_membership_changes() {
    assert_detected_with_member_changes(Mutant::Raft(raft::Mutant::TakesSecondChange));
}

#[test]
fn detects_learner_counted_in_quorum() {
    assert_detected_with_member_changes(Mutant::Raft(raft::Mutant::CountsLearners));
}

#[test]
fn detects_campaign_before_membership_change_is_applied() {
    // A member that is the only voter in its last snapshot campaigns as soon as it starts.
    let options = aimed(Mutant::Raft(raft::Mutant::StandsBeforeChange), 1, &[Fault::Kill]);
    assert_detected_with(&SimOptions { member_changes: Some(true), ..options });
}

#[test]
fn detects_delivery_over_lost_link() {
    let options = aimed(Mutant::DeliversOverLostLinks, 3, &[Fault::Kill, Fault::Delay, Fault::Reorder]);
    assert_detected_with(&options);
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
    let options = aimed(
        Mutant::Raft(raft::Mutant::VoteComparesIndexBeforeTerm),
        3,
        &[Fault::IsolateLeader, Fault::FalseSuspicion, Fault::Transfer],
    );
    assert_detected_with(&SimOptions { two_threads: Some(false), ..options });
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
    assert_detected(Mutant::Zab(zab::Mutant::VoteComparesIdBeforeZxid));
}

#[test]
fn detects_current_epoch_written_before_history() {
    assert_detected(Mutant::Zab(zab::Mutant::CurrentEpochBeforeHistory));
}

#[test]
fn detects_new_leader_acked_before_sync() {
    assert_detected(Mutant::Zab(zab::Mutant::NewLeaderAckedBeforeSync));
}

#[test]
fn detects_diff_instead_of_trunc() {
    assert_detected(Mutant::Zab(zab::Mutant::DiffWhereTruncWasDue));
}

#[test]
fn detects_quorum_from_only_one_membership() {
    let options = aimed(Mutant::Zab(zab::Mutant::OnlyOneListCounts), 5, &[Fault::ServerListChange, Fault::Partition]);
    assert_detected_with(&SimOptions { seconds: 30, ..options });
}

#[test]
fn detects_quorum_ignoring_pending_membership() {
    assert_detected_with_member_changes(Mutant::Zab(zab::Mutant::PendingListDoesNotCount));
}

#[test]
fn detects_quorum_ignoring_pending_client_reconfig() {
    let options = options(Mutant::Zab(zab::Mutant::PendingListDoesNotCount));
    assert_detected_with(&SimOptions { protocol: SimTarget::ZooKeeper, member_changes: Some(true), ..options });
}

#[test]
fn detects_zab_server_mistaking_own_pause_for_peer_failure() {
    assert_detected(Mutant::Zab(zab::Mutant::BlamesOthersForAbsence));
}

#[test]
fn detects_sweep_before_watch_delivery() {
    let options = aimed(Mutant::Etcd(etcd_member::Mutant::SweepBeforeWatches), 3, &[Fault::PacketLoss, Fault::Pause]);
    assert_violates(Invariant::WatchesReportCompaction, &SimOptions { two_threads: Some(true), ..options });
}

#[test]
fn detects_log_compaction_ahead_of_flush() {
    assert_detected(Mutant::Etcd(etcd_member::Mutant::CompactsAheadOfFlush));
}

#[test]
fn detects_stale_flush_accepted_after_snapshot() {
    let options = aimed(Mutant::Etcd(etcd_member::Mutant::AcceptsStaleFlush), 3, &[Fault::IsolateLeader, Fault::OneWay]);
    assert_violates(Invariant::SyncBeforeAck, &SimOptions { seconds: 30, two_threads: Some(false), ..options });
}

#[test]
fn detects_watch_events_for_unreadable_data() {
    let options = aimed(Mutant::Etcd(etcd_member::Mutant::IgnoresReadErrors), 1, &[Fault::FailedRead]);
    assert_violates(Invariant::WatchesAreReliable, &options);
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
    let options = aimed(Mutant::ForwardDue, 3, &[Fault::Transfer]);
    assert_violates(Invariant::LeasesExpireInLeaderTerm, &SimOptions { two_threads: Some(true), ..options });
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
    let options = aimed(Mutant::ShedsWrites, 3, &[Fault::SlowDisk]);
    assert_violates(Invariant::FifoClientOrder, &SimOptions { seconds: 10, ..options });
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
    let options = aimed(Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterReplies), 1, &[Fault::Reset]);
    assert_detected_with(&options);
}

#[test]
fn detects_read_older_than_its_zxid() {
    let options = aimed(Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterReplies), 1, &[Fault::Reset]);
    assert_violates(Invariant::ReadsMatchTheirZxid, &options);
}

#[test]
fn detects_zxid_published_before_watch_events() {
    let options = aimed(Mutant::ZooKeeper(zookeeper_member::Mutant::PublishesBeforeEvents), 1, &[Fault::Reset]);
    assert_violates(Invariant::WatchesPrecedeReplies, &options);
}

#[test]
fn detects_reply_without_session_lease() {
    assert_violates(Invariant::OneLockHolder, &options(Mutant::ZooKeeper(zookeeper_member::Mutant::RepliesWithoutLease)));
}

#[test]
fn detects_connection_held_through_snapshot() {
    let options = aimed(Mutant::ZooKeeper(zookeeper_member::Mutant::HoldsThroughSnapshot), 3, &[Fault::Reset]);
    assert_violates(Invariant::WatchesPrecedeReplies, &options);
}

#[test]
fn detects_connection_held_after_session_moved() {
    assert_violates(Invariant::FifoClientOrder, &options(Mutant::ZooKeeper(zookeeper_member::Mutant::HoldsMovedSession)));
}

#[test]
fn detects_session_expiry_despite_relayed_reads() {
    let options = aimed(Mutant::ZooKeeper(zookeeper_member::Mutant::IgnoresRelayedReads), 1, &[Fault::Reset]);
    assert_violates(Invariant::NoEarlySessionExpiry, &SimOptions { seconds: 30, ..options });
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

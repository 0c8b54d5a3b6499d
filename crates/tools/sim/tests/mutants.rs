//! Mutation tests for the invariants. Each known bug is reintroduced in isolation and must be detected within 100 seeds, or
//! within the test's seed range.
//!
//! `cargo test -p sim --profile proof mutants::`

use sim::{Invariant, Mutant, SimOptions, SimTarget, run};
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
        | Mutant::ReusesBirth
        | Mutant::AcceptsCopyOfDownMember
        | Mutant::DeliversOverLostLinks
        | Mutant::RemovesLogFilesAtOnce => SimTarget::Raft,
    };
    SimOptions { protocol, mutant: Some(mutant), ..SimOptions::new(1) }
}

fn is_found(mutant: Mutant) {
    is_found_within(1..=100, mutant);
}

/// To save time, slow searches start at the seed that currently detects the bug.
fn is_found_within(seeds: RangeInclusive<u64>, mutant: Mutant) {
    is_found_in(seeds, &options(mutant));
}

/// Enables membership changes in a cluster with an initial size of `members`.
fn is_found_while_members_change(seeds: RangeInclusive<u64>, mutant: raft::Mutant, members: usize) {
    is_found_in(seeds, &SimOptions { members, member_changes: Some(true), ..options(Mutant::Raft(mutant)) });
}

fn is_found_in(seeds: RangeInclusive<u64>, options: &SimOptions) {
    let mutant = options.mutant;
    let mut violations = seeds.clone().filter_map(|seed| Some((seed, run(&SimOptions { seed, ..options.clone() }).violation?)));
    // A crash alone does not count.
    let found = violations.find(|(_, violation)| violation.invariant != Invariant::NoCrash);
    let (seed, violation) = found.unwrap_or_else(|| panic!("{mutant:?} was not detected by seeds {seeds:?}"));
    println!("{mutant:?}, seed {seed}: {violation}");
}

#[test]
fn a_vote_answered_before_it_is_on_disk_is_found() {
    is_found(Mutant::Raft(raft::Mutant::VoteBeforeSync));
}

#[test]
fn an_old_terms_entry_committed_by_counting_is_found() {
    is_found(Mutant::Raft(raft::Mutant::CommitOldTermByCounting));
}

#[test]
fn an_append_answered_before_sync_is_found() {
    is_found(Mutant::Raft(raft::Mutant::AppendAnsweredBeforeSync));
}

#[test]
fn a_forwarded_proposal_sent_twice_is_found() {
    is_found_within(65..=200, Mutant::ForwardTwice);
}

#[test]
fn a_proposal_that_was_prepared_under_an_earlier_leadership_is_found() {
    let options = SimOptions { two_threads: Some(true), ..options(Mutant::IgnoresLeadership) };
    let found = (1..=100).find_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation).expect("some seed detects the mutant");
    // The data tree detects this before any other check.
    assert!(found.to_string().contains("a transaction that stands elsewhere"), "{found}");
}

#[test]
fn a_member_that_blames_others_for_its_absence_is_found() {
    is_found(Mutant::Raft(raft::Mutant::BlamesOthersForAbsence));
}

#[test]
fn a_leader_that_leaves_where_all_disks_are_slow_is_found() {
    is_found(Mutant::Raft(raft::Mutant::LeavesAnySlowDisk));
}

#[test]
fn a_leader_that_stays_while_its_disk_hangs_is_found() {
    is_found(Mutant::Raft(raft::Mutant::StaysWithStuckDisk));
}

#[test]
fn a_last_commit_that_is_learned_only_with_the_next_entries_is_found() {
    is_found(Mutant::Raft(raft::Mutant::MissesLastCommit));
}

#[test]
fn rounds_of_a_leader_that_share_a_context_are_found() {
    is_found(Mutant::Raft(raft::Mutant::RoundsShareContext));
}

#[test]
fn a_question_that_only_a_quick_answer_counts_for_is_found() {
    is_found_within(16..=100, Mutant::Raft(raft::Mutant::AsksAnewEachTime));
}

#[test]
fn a_follower_that_gets_no_old_entries_while_others_write_is_found() {
    is_found(Mutant::Raft(raft::Mutant::StarvesLaggards));
}

#[test]
fn a_log_that_is_cut_while_a_follower_still_reads_it_is_found() {
    is_found_within(110..=300, Mutant::Raft(raft::Mutant::CutsAheadOfReceivers));
}

#[test]
fn a_snapshot_that_outlived_its_senders_term_and_is_dropped_is_found() {
    is_found_within(224..=400, Mutant::Raft(raft::Mutant::DropsOldLeadersSnapshot));
}

#[test]
fn a_second_change_of_members_before_the_first_is_applied_is_found() {
    is_found_while_members_change(1..=100, raft::Mutant::TakesSecondChange, 5);
}

#[test]
fn a_learner_that_is_counted_is_found() {
    is_found_while_members_change(1..=100, raft::Mutant::CountsLearners, 5);
}

#[test]
fn a_member_that_stands_before_it_has_applied_a_change_is_found() {
    // A member that is the only voter in its last snapshot campaigns as soon as it starts. One seed in fifty reaches that state.
    is_found_while_members_change(195..=500, raft::Mutant::StandsBeforeChange, 1);
}

#[test]
fn a_lost_link_that_goes_on_speaking_is_found() {
    is_found_within(8..=100, Mutant::DeliversOverLostLinks);
}

#[test]
fn a_log_whose_old_files_go_all_at_once_is_found() {
    is_found(Mutant::RemovesLogFilesAtOnce);
}

#[test]
fn a_cluster_that_is_founded_anew_under_its_old_identity_is_found() {
    is_found(Mutant::ReusesBirth);
}

#[test]
fn a_vote_that_compares_index_before_term_is_found() {
    // Few seeds have an isolated leader grow a longer log than its successor and then campaign again.
    is_found_within(216..=300, Mutant::Raft(raft::Mutant::VoteComparesIndexBeforeTerm));
}

#[test]
fn a_follower_that_truncates_on_any_append_is_found() {
    is_found(Mutant::Raft(raft::Mutant::TruncateOnAnyAppend));
}

#[test]
fn a_read_index_before_the_first_commit_of_the_term_is_found() {
    is_found(Mutant::Raft(raft::Mutant::ReadIndexBeforeFirstCommit));
}

#[test]
fn a_pre_vote_without_the_log_check_is_found() {
    is_found(Mutant::Raft(raft::Mutant::PreVoteWithoutLogCheck));
}

#[test]
fn a_lease_without_check_quorum_is_found() {
    is_found(Mutant::Raft(raft::Mutant::LeaseWithoutCheckQuorum));
}

#[test]
fn a_vote_that_compares_the_id_before_the_zxid_is_found() {
    is_found_within(1..=500, Mutant::Zab(zab::Mutant::VoteComparesIdBeforeZxid));
}

#[test]
fn a_current_epoch_written_before_the_history_is_found() {
    is_found_within(1..=500, Mutant::Zab(zab::Mutant::CurrentEpochBeforeHistory));
}

#[test]
fn a_new_leader_acknowledged_before_its_history_is_durable_is_found() {
    is_found_within(1..=500, Mutant::Zab(zab::Mutant::NewLeaderAckedBeforeSync));
}

#[test]
fn a_diff_where_a_truncation_was_due_is_found() {
    is_found_within(1..=500, Mutant::Zab(zab::Mutant::DiffWhereTruncWasDue));
}

#[test]
fn counting_by_one_list_while_lists_differ_is_found() {
    is_found_within(337..=700, Mutant::Zab(zab::Mutant::OnlyOneListCounts));
}

#[test]
fn counting_by_the_old_list_while_a_change_is_pending_is_found() {
    let mutant = Mutant::Zab(zab::Mutant::PendingListDoesNotCount);
    is_found_in(1..=100, &SimOptions { member_changes: Some(true), ..options(mutant) });
}

#[test]
fn counting_by_the_old_list_while_a_client_changes_it_is_found() {
    let mutant = Some(Mutant::Zab(zab::Mutant::PendingListDoesNotCount));
    let options = SimOptions { protocol: SimTarget::ZooKeeper, member_changes: Some(true), mutant, ..SimOptions::new(1) };
    is_found_in(1..=100, &options);
}

#[test]
fn a_server_that_blames_others_for_its_absence_is_found() {
    is_found(Mutant::Zab(zab::Mutant::BlamesOthersForAbsence));
}

#[test]
fn a_sweep_before_watchers_have_heard_is_found() {
    is_found_within(66..=200, Mutant::Etcd(etcd_member::Mutant::SweepBeforeWatches));
}

#[test]
fn a_log_that_may_be_cut_above_what_the_data_file_holds_is_found() {
    is_found(Mutant::Etcd(etcd_member::Mutant::CutsAheadOfFlush));
}

#[test]
fn a_flush_of_what_a_snapshot_replaced_that_counts_for_it_is_found() {
    is_found_within(20..=200, Mutant::Etcd(etcd_member::Mutant::TakesOldFlush));
}

#[test]
fn watchers_that_are_told_what_cannot_be_read_are_found() {
    is_found_within(80..=300, Mutant::Etcd(etcd_member::Mutant::TellsWhatCannotBeRead));
}

#[test]
fn answers_that_leave_before_their_view_is_published_are_found() {
    is_found(Mutant::Etcd(etcd_member::Mutant::AnswersBeforePublishing));
}

#[test]
fn a_member_that_serves_before_it_has_joined_is_found() {
    is_found(Mutant::Etcd(etcd_member::Mutant::ServesBeforeJoining));
}

#[test]
fn streams_that_end_as_soon_as_no_leader_is_known_are_found() {
    is_found(Mutant::Etcd(etcd_member::Mutant::EndsStreamsAtOnce));
}

#[test]
fn values_that_are_read_for_nobody_are_found() {
    is_found(Mutant::ReadsUnneededValues);
}

#[test]
fn leases_that_begin_whole_with_each_leader_are_found() {
    is_found(Mutant::RestartsLeasesInFull);
}

#[test]
fn a_deposed_leaders_revocation_that_is_forwarded_is_found() {
    is_found_within(2..=100, Mutant::ForwardDue);
}

#[test]
fn an_applied_index_ahead_of_its_data_is_found() {
    is_found(Mutant::AppliedAheadOfData);
}

#[test]
fn a_copy_that_is_taken_for_a_member_that_is_down_is_found() {
    is_found(Mutant::AcceptsCopyOfDownMember);
}

#[test]
fn a_copy_whose_link_replaces_that_of_the_server_is_found() {
    is_found(Mutant::NewestLinkWins);
}

#[test]
fn an_answer_that_leaves_before_the_watch_event_that_precedes_it_is_found() {
    is_found(Mutant::ZooKeeper(zookeeper_member::Mutant::AnswersBeforeWatches));
}

#[test]
fn a_write_that_is_shed_from_a_pipeline_is_found() {
    is_found_within(22..=200, Mutant::ShedsWrites);
}

#[test]
fn a_read_that_passes_its_sessions_own_write_is_found() {
    is_found(Mutant::ZooKeeper(zookeeper_member::Mutant::ReadsPassWrites));
}

#[test]
fn a_leader_that_looks_who_has_expired_before_it_hears_of_its_clients_is_found() {
    is_found(Mutant::ZooKeeper(zookeeper_member::Mutant::ExpiresUnheard));
}

#[test]
fn a_node_that_is_withdrawn_after_clients_were_told_of_its_change_is_found() {
    is_found_within(12..=100, Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterAnswers));
}

#[test]
fn a_read_that_is_older_than_its_zxid_is_found_in_a_node_that_others_write() {
    let options = options(Mutant::ZooKeeper(zookeeper_member::Mutant::WithdrawsAfterAnswers));
    let mut violations = (12..=100).filter_map(|seed| run(&SimOptions { seed, ..options.clone() }).violation);
    let found = violations.find(|violation| violation.invariant == Invariant::ReadsMatchTheirZxid);
    println!("{}", found.expect("some seed detects the mutant"));
}

#[test]
fn a_zxid_that_is_published_before_its_watch_events_have_left_is_found() {
    is_found_within(16..=100, Mutant::ZooKeeper(zookeeper_member::Mutant::PublishesBeforeEvents));
}

#[test]
fn a_session_that_expires_while_its_relay_answers_reads_is_found() {
    is_found_within(80..=300, Mutant::ZooKeeper(zookeeper_member::Mutant::IgnoresRelayedReads));
}

/// Prints how many of 100 seeds detect each mutant.
#[test]
#[ignore = "informational; takes minutes"]
fn how_many_of_a_hundred_seeds_find_each() {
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

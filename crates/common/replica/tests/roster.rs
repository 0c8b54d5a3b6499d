//! The rules for membership changes and fencing tokens.

use consensus::{DirId, NodeId, Position, Role};
use replica::{Readiness, Roster, RosterChange, fencing_token};

fn after_removal_of_first(size: u64) -> Roster {
    let mut roster = Roster::new((1..=size).map(|id| (id, id.to_string())).collect());
    assert!(roster.apply(Position::new(1, 5), 0, &RosterChange::Remove { id: 1 }));
    roster
}

#[test]
fn change_that_was_checked_against_an_older_roster_is_void() {
    let mut roster = after_removal_of_first(3);
    assert!(!roster.apply(Position::new(1, 6), 0, &RosterChange::Remove { id: 2 }));
    assert_eq!(roster, after_removal_of_first(3));
}

#[test]
fn first_promotion_binds_a_voter_to_its_directory() {
    let mut roster = after_removal_of_first(3)
        .after(&RosterChange::AddLearner { id: 4, address: "4".to_owned() })
        .unwrap();
    assert!(roster.admits(NodeId(4), DirId::new(8)));
    for dir_id in [Some(7), Some(8)] {
        roster = roster.after(&RosterChange::Promote { id: 4, dir_id }).unwrap();
    }
    assert_eq!(
        [0, 7, 8].map(|dir_id| roster.admits(NodeId(4), DirId::new(dir_id))),
        [false, true, false]
    );
    assert_eq!(roster.committed_dir_ids().to_string(), "4=7");
}

#[test]
fn roster_commits_only_its_own_entry() {
    let roster = after_removal_of_first(2);
    assert_eq!(roster.proven_commit(4, |_| true), Some(Position::new(1, 5)));
    assert_eq!(roster.proven_commit(4, |_| false), None);
    assert_eq!(roster.proven_commit(5, |_| true), None);
}

#[test]
fn removed_member_is_needed_until_every_quorum_knows() {
    assert!(!after_removal_of_first(2).releases(1, &[1].into()));
    assert!(after_removal_of_first(3).releases(1, &[2].into()));
    assert!(!after_removal_of_first(4).releases(1, &[2].into()));
    assert!(!after_removal_of_first(3).releases(2, &[2, 3].into()));
}

#[test]
fn only_voters_that_are_up_to_date_are_ready() {
    let readiness = |applied: &[Option<u64>]| {
        Readiness::of(&[1, 2, 3].into(), 10, &(1..).zip(applied.iter().copied()).collect())
    };
    assert_eq!(readiness(&[Some(10), Some(12), Some(11)]), Readiness::Ready { successor: 2 });
    assert_eq!(readiness(&[Some(10), Some(9), None, Some(10)]), Readiness::Pending);
    assert_eq!(readiness(&[None]), Readiness::Pending);
    assert_eq!(readiness(&[None, None]), Readiness::Unavailable);
}

#[test]
fn only_an_established_leader_has_a_token() {
    assert_eq!(fencing_token(Role::Leader, 3, Some(3), false), Some(3));
    assert_eq!(fencing_token(Role::Leader, 3, Some(2), false), None);
    assert_eq!(fencing_token(Role::Leader, 3, Some(3), true), None);
    assert_eq!(fencing_token(Role::Follower { leader: None }, 3, Some(3), false), None);
}

#[test]
fn recovery_is_needed_only_without_a_quorum() {
    let mut roster = Roster::new((1..=3).map(|id| (id, format!("host{id}:1"))).collect());
    roster.addresses.insert(4, "host4:1".into());
    let needs_none = |survivor, running: &[u64]| {
        roster.needs_no_recovery(survivor, &running.iter().copied().collect())
    };
    assert!(needs_none(1, &[2]) && needs_none(4, &[1, 2]));
    assert!(!needs_none(1, &[]) && !needs_none(1, &[4]) && !needs_none(4, &[1]));
}

#[test]
fn term_after_a_recovery_rises_with_any_clock() {
    let term = |known, seconds| {
        replica::term_after_recovery(
            known,
            consensus::WallTime(std::time::Duration::from_secs(seconds)),
        )
    };
    assert!(term(7, 0) > 7);
    // An old backup is restored after a recovery.
    assert!(term(3, 1_800_000_001) > term(7, 1_800_000_000) + 1000);
    // One backup is restored twice with a clock that is behind.
    let known = term(7, 1_800_000_000);
    assert!(
        term(known, 0) > known && term(known, 1_000_000_010) > term(known, 1_000_000_000) + 1000
    );
    assert!((known..1 << 53).contains(&term(known, u64::MAX)));
}

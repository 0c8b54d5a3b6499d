//! Injects known membership change bugs, and checks that the `chaos` test detects each within a few seeds.

use crate::chaos;
use raft::Mutant;
use std::panic;

fn is_found(mutant: Mutant) {
    let fails = |seed| panic::catch_unwind(|| chaos::run(seed, &|config| config.mutant = Some(mutant))).is_err();
    assert!((0..500).any(fails), "{mutant:?} was not detected");
}

#[test]
fn a_second_change_before_the_first_is_applied() {
    is_found(Mutant::TakesSecondChange);
}

#[test]
fn a_learner_that_is_counted() {
    is_found(Mutant::CountsLearners);
}

#[test]
fn new_members_that_decide_before_the_old_ones_are_done() {
    is_found(Mutant::LeavesJointEarly);
}

#[test]
fn a_member_that_stands_with_a_committed_change_that_it_has_not_applied() {
    is_found(Mutant::StandsBeforeChange);
}

//! Injects known membership change bugs, and checks that the `chaos` test detects each within a few seeds.

use crate::chaos;
use raft::Mutant;
use std::panic;

fn assert_detected(mutant: Mutant) {
    let fails = |seed| panic::catch_unwind(|| chaos::run(seed, &|config| config.mutant = Some(mutant))).is_err();
    assert!((0..500).any(fails), "{mutant:?} was not detected");
}

#[test]
fn detects_overlapping_changes() {
    assert_detected(Mutant::TakesSecondChange);
}

#[test]
fn detects_learner_counted_in_quorum() {
    assert_detected(Mutant::CountsLearners);
}

#[test]
fn detects_early_exit_from_joint_configuration() {
    assert_detected(Mutant::LeavesJointEarly);
}

#[test]
fn detects_campaign_with_unapplied_change() {
    assert_detected(Mutant::StandsBeforeChange);
}

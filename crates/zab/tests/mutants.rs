//! Mutation tests: the randomized search must detect each injected bug.

use crate::support::search::{run, small_limits};
use std::panic::{AssertUnwindSafe, catch_unwind};
use zab::{Config, Mutant};

fn assert_detected(setup: fn(&mut Config)) {
    let caught = (0..500).find_map(|seed| {
        let result = catch_unwind(AssertUnwindSafe(|| drop(run(seed, setup))));
        result.err().map(|panic| (seed, panic.downcast_ref::<String>().cloned().unwrap_or_default()))
    });
    let (seed, message) = caught.expect("mutant is detected within 500 seeds");
    println!("seed {seed}: {message}");
    assert!(message.contains("seed"), "expected an invariant violation, got another panic: {message}");
}

#[test]
fn detects_id_compared_before_zxid() {
    assert_detected(|config| {
        small_limits(config);
        config.mutant = Some(Mutant::VoteComparesIdBeforeZxid);
    });
}

#[test]
fn detects_current_epoch_written_before_history() {
    assert_detected(|config| {
        small_limits(config);
        config.mutant = Some(Mutant::CurrentEpochBeforeHistory);
    });
}

#[test]
fn detects_newleader_acked_before_sync() {
    assert_detected(|config| {
        small_limits(config);
        config.mutant = Some(Mutant::NewLeaderAckedBeforeSync);
    });
}

#[test]
fn detects_diff_instead_of_trunc() {
    assert_detected(|config| {
        small_limits(config);
        config.mutant = Some(Mutant::DiffWhereTruncWasDue);
    });
}

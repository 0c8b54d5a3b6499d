//! When a learner has caught up.

use consensus::Instant;
use replica::CatchUp;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

fn at(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(ms)
}

/// The leader starts with 100,000 entries and appends one per millisecond.
fn promoted_at(matched: impl Fn(u64) -> u64) -> Option<u64> {
    let mut catch_up = CatchUp::new(at(0), TIMEOUT);
    (0..200_000)
        .step_by(200)
        .find(|&ms| catch_up.on_progress(at(ms), matched(ms).min(100_000 + ms), 100_000 + ms))
}

#[test]
fn promotion_requires_lag_within_election_timeout() {
    for lag in (0..3000).step_by(50) {
        assert_eq!(promoted_at(|ms| 100_000 + ms - lag).is_some(), lag <= 1000, "{lag} ms");
    }
}

#[test]
fn rounds_shrink_while_a_backlog_is_replicated() {
    let promoted = promoted_at(|ms| 3 * ms).expect("replication outpaces the writes");
    assert!((49_000..51_000).contains(&promoted), "{promoted}");
}

#[test]
fn interrupted_round_is_discarded_and_promotion_becomes_overdue() {
    let mut catch_up = CatchUp::new(at(0), TIMEOUT);
    assert!(!catch_up.on_progress(at(0), 0, 5));
    catch_up.interrupt();
    assert!(!catch_up.on_progress(at(9000), 5, 9000));
    assert!(!catch_up.is_overdue(at(9999)) && catch_up.is_overdue(at(10_000)));
}

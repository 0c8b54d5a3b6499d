//! Decides when a leader may act on external resources.

use consensus::{Role, WallTime};

/// Number of elections that a recovered member or a backup may have missed, if the clock is wrong.
const MISSED_TERMS_MAX: u64 = 100_000;

/// The time above which a clock is wrong: the year 2112, in microseconds.
const MICROS_MAX: u64 = 1 << 52;

/// The token is the term, which has one leader and which a quorum has stored. The leader holds it
/// once it has applied an entry of that term, and thus all earlier ones. It withdraws the token
/// before it transfers its leadership in order to stop.
pub fn fencing_token(
    role: Role,
    term: u64,
    applied_term: Option<u64>,
    is_stopping: bool,
) -> Option<u64> {
    (role == Role::Leader && applied_term == Some(term) && !is_stopping).then_some(term)
}

/// The term in which a cluster continues after a recovery or a restore, above every token of the
/// history that it abandons. A new cluster starts there too, because it may replace one that has
/// lost its disks.
///
/// No margin above `known_term` is enough by itself: a second restore of one backup would repeat
/// the tokens of the first. Terms grow more slowly than microseconds pass, so the time is above all
/// of them. It stays below 2^53, which JSON can represent.
///
/// If the clock is not above `known_term`, it is wrong or an earlier one was. It then only
/// separates one attempt from the next.
pub fn term_after_recovery(known_term: u64, now: WallTime) -> u64 {
    let micros = u64::try_from(now.0.as_micros()).unwrap_or(u64::MAX);
    let by_known_term = known_term.saturating_add(MISSED_TERMS_MAX);
    if (known_term.saturating_add(1)..MICROS_MAX).contains(&micros) {
        return by_known_term.max(micros);
    }
    by_known_term.saturating_add(micros.min(2 * MICROS_MAX) / 1000)
}

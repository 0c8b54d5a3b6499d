//! Pauses the leader's proposals for a server that would otherwise fall behind.
//!
//! # A learner that forwards writes faster than it receives their proposals
//!
//! Java's learners limit the number of forwarded writes, not their size
//! (`FollowerZooKeeperServer.getGlobalOutstandingLimit`). If the rest of the quorum is faster, such
//! a learner would exceed `inflight_bytes_max` with its own writes, and lose its clients. So the
//! leader pauses proposals shortly before that limit. It does not wait for a learner that is
//! silent, or that causes little of the load.
//!
//! # A state machine that is delayed on purpose
//!
//! For a short time after [`Zab::pace_writes`](crate::Zab::pace_writes), the leader stays close to
//! that server's applied position. A learner reports it in a PING with a reserved zxid, whose
//! payload is the position and the remaining time. Other implementations, and an observer master,
//! take that for a touch of an unknown session.

use crate::follow::{Following, Stage};
use crate::lead::Leading;
use crate::learner::Learner;
use crate::log::Log;
use crate::outputs::Outputs;
use crate::{Config, Packet};
use alloc::vec;
use consensus::{Instant, Position};
use core::time::Duration;

/// Credit per forwarded byte. Every proposed byte costs one, so credit grows for a learner with
/// more than a quarter of the load.
const CREDIT_PER_BYTE: u64 = 4;
/// Maximum credit, in multiples of `inflight_bytes_max`.
const CREDIT_MAX: u64 = 16;
/// Time for which one request paces the leader.
pub(crate) const PACING_TIME: Duration = Duration::from_secs(2);
/// The zxid of a learner's report. It follows those of `unleased`.
pub(crate) const APPLIED_REPORT: Position = Position { epoch: 0x7d00_0000, index: 6 };

/// A server's request to pace the leader.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct PacingRequest {
    applied: Position,
    until: Instant,
}

impl PacingRequest {
    pub(crate) fn decode(now: Instant, payload: &[(i64, i32)]) -> PacingRequest {
        let &[(zxid, remaining_ms)] = payload else { return PacingRequest::default() };
        let remaining = Duration::from_millis(remaining_ms.max(0) as u64).min(PACING_TIME);
        PacingRequest { applied: Position::from_zxid(zxid as u64), until: now + remaining }
    }
}

/// Sends a learner's request if it is in effect and has changed.
pub(crate) fn report_applied(
    following: &mut Following,
    out: &mut Outputs,
    now: Instant,
    applied: Position,
) {
    let until = following.paced_until;
    let request = PacingRequest { applied, until };
    if now < until && following.stage == Stage::Serving && following.reported_pacing != request {
        following.reported_pacing = request;
        let touched = vec![(applied.zxid() as i64, until.since(now).as_millis() as i32)];
        out.send(following.leader, Packet::Ping { last: APPLIED_REPORT, touched });
    }
}

/// Whether proposals wait for a delayed state machine. `applied` is the leader's position.
pub(crate) fn waits_for_machine(
    leading: &Leading,
    config: &Config,
    log: &Log,
    applied: Position,
    now: Instant,
) -> bool {
    let history = log.history();
    let limit = config.apply_bytes_max as u64 / 4;
    let own = PacingRequest { applied, until: leading.paced_until };
    let mut requests = leading.learners.values().map(|learner| learner.pacing).chain([own]);
    requests.any(|it| now < it.until && history.bytes() - history.bytes_upto(it.applied) > limit)
}

/// Credits a learner for a forwarded write.
pub(crate) fn credit_forwarded(config: &Config, log: &Log, learner: &mut Learner, bytes: usize) {
    let proposed = log.history().bytes();
    let credit_max = CREDIT_MAX.saturating_mul(config.inflight_bytes_max as u64);
    let credit = learner.credit_until.saturating_sub(proposed) + CREDIT_PER_BYTE * bytes as u64;
    learner.credit_until = proposed + credit.min(credit_max);
}

/// Whether proposals wait for a learner to catch up.
pub(crate) fn waits_for_forwarder(
    leading: &Leading,
    config: &Config,
    log: &Log,
    now: Instant,
) -> bool {
    let proposed = log.history().bytes();
    let limit = config.inflight_bytes_max as u64;
    leading.learners.values().any(|learner| {
        learner.credit_until.saturating_sub(proposed) > limit
            && proposed - learner.acked_bytes > limit - limit / 4
            && now.since(learner.last_contact) < config.tick
    })
}

//! Logs slow requests and administrative writes.

use crate::admin_log::{Actor, RejectedActionLog};
use consensus::{Instant, Position};
use logfile::{Phases, RateLimit, Timeline};
use runtime::clock::Clock;
use std::time::Duration;
use tracing::warn;
use znodes::ErrorCode;
use zookeeper_member::{RequestTrace, operation_name};

#[derive(Default)]
pub(crate) struct SlowRequestLog(RateLimit);

impl SlowRequestLog {
    /// Logs a request that ended at `now`, unless the rate limit is reached.
    pub(super) fn record(
        &self,
        trace: &RequestTrace,
        timeline: &Timeline,
        clock: Clock,
        now: Instant,
    ) {
        let Some(suppressed) = self.0.admit(std::time::Instant::now()) else { return };
        let Phases { queue, fsync, replication, apply, send } = phases(trace, timeline, clock, now);
        let millis = |duration: Duration| duration.as_micros() as f64 / 1000.0;
        warn!(
            operation = operation_name(trace.op),
            path = Some(trace.path.as_str()).filter(|path| !path.is_empty()),
            client = %trace.address,
            session = format!("0x{:x}", trace.session),
            user = Some(trace.users.as_str()).filter(|users| !users.is_empty()),
            result = result(trace),
            zxid = trace.position.map(|position| format!("0x{:x}", position.zxid())),
            disconnected = trace.is_abandoned.then_some(true),
            took_ms = millis(now.since(trace.arrived_at)),
            queue_ms = millis(queue),
            fsync_ms = millis(fsync),
            replication_ms = millis(replication),
            apply_ms = millis(apply),
            send_ms = millis(send),
            suppressed = (suppressed > 0).then_some(suppressed),
            "slow request"
        );
    }

    /// Reports the lines that were suppressed at the end of a burst.
    pub(crate) fn flush(&self) {
        if let Some(suppressed) = self.0.take_suppressed(std::time::Instant::now()) {
            warn!(suppressed, "further slow requests were not logged");
        }
    }
}

pub(super) fn log_admin_write(action: &str, trace: &RequestTrace, rejected: &RejectedActionLog) {
    let actor =
        Actor { address: Some(trace.address), session: Some(trace.session), users: &trace.users };
    match trace.code {
        // A write without a known result may still take effect.
        None | Some(0) => actor.log(action, &result(trace)),
        Some(_) => rejected.record(actor, action, &result(trace)),
    }
}

fn phases(trace: &RequestTrace, timeline: &Timeline, clock: Clock, now: Instant) -> Phases {
    let replied_at = trace.replied_at.unwrap_or(now);
    let started_at = trace.started_at.unwrap_or(replied_at);
    let mut phases = Phases::default();
    if !trace.is_replicated {
        phases.apply = replied_at.since(started_at);
    } else if trace.position.is_none() && trace.op == zookeeper_wire::opcode::SYNC {
        phases.replication = replied_at.since(started_at);
    } else if let [Some(started), Some(replied)] =
        [started_at, replied_at].map(|at| clock.tokio_deadline(at))
    {
        // The reply is ready as soon as its batch is applied, so the timeline needs no mark for
        // that.
        phases = timeline.phases(
            started.into_std(),
            trace.position.map(Position::zxid),
            replied.into_std(),
        );
        if trace.position.is_none() {
            phases.replication += std::mem::take(&mut phases.apply);
        }
    }
    Phases {
        queue: started_at.since(trace.arrived_at) + phases.queue,
        send: now.since(replied_at),
        ..phases
    }
}

fn result(trace: &RequestTrace) -> String {
    match trace.code {
        Some(0) => "ok".to_owned(),
        Some(code) => ErrorCode::from_number(code)
            .map_or_else(|| code.to_string(), |error| format!("{error:?}")),
        None if trace.started_at.is_none() => "dropped".to_owned(),
        None => "unknown".to_owned(),
    }
}

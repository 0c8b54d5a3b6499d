//! Distinguishes an etcd member from a process that runs on a copy of its data directory. Both send
//! a valid claim.
//!
//! A member may connect from any address, so only two *live* processes prove that one of them is a
//! copy. The connected process, the *incumbent*, therefore stays accepted for as long as it sends
//! data, and other processes are rejected meanwhile. The exception is a process that responds when
//! this member dials the member's own address: it always becomes the incumbent.

use consensus::Instant;
use core::time::Duration;

/// Maximum time for which a silent incumbent keeps other processes out. A live member sends a probe
/// every four seconds, even if it cannot be dialed.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The process that is, or last was, connected as one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Incumbent {
    /// The id of the process. It is random for each start, and 0 for Go etcd.
    process: u64,
    /// When the process last sent data. `None` once it may have exited.
    heard_at: Option<Instant>,
    /// The last other process that connected as this member, and whether the incumbent has sent
    /// data since its first attempt.
    challenger: Option<(u64, bool)>,
}

/// Why a connecting process is rejected although its claim is valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallerRejection {
    /// The incumbent may have died without closing its connections. The caller must retry.
    Undecided,
    /// Another process, with this id, is running as the same member.
    Duplicate(u64),
    /// The member's addresses name a Kubernetes pod, but the caller does not run in a pod.
    OutsidePod,
}

impl Incumbent {
    /// Records a new stream to or from `process`.
    pub fn on_connected(&mut self, now: Instant, process: u64) {
        if process != self.process {
            *self = Incumbent { process, ..Incumbent::default() };
        }
        self.on_heard(now);
    }

    /// Records that the incumbent has sent data.
    pub fn on_heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
        self.challenger = self.challenger.map(|(process, _)| (process, true));
    }

    /// Records that the incumbent has closed a stream, or was disconnected.
    pub fn on_closed(&mut self) {
        self.heard_at = None;
        self.challenger = None;
    }

    /// Accepts or rejects a request from `process`. See
    /// [`PodName::has_member`](crate::PodName::has_member) for `is_outside_pod`.
    pub fn admit(
        &mut self,
        now: Instant,
        process: u64,
        is_outside_pod: bool,
    ) -> Result<(), CallerRejection> {
        if process == self.process && self.heard_at.is_some() {
            self.on_heard(now);
        }
        // Go etcd sends no process id, so it cannot be told from a copy.
        if process == self.process || process == 0 {
            return Ok(());
        }
        if is_outside_pod {
            return Err(CallerRejection::OutsidePod);
        }
        if self.heard_at.is_none_or(|heard_at| now.since(heard_at) >= SILENCE_MAX) {
            return Ok(());
        }

        // Data that the incumbent sent after the caller's first attempt proves that both were
        // running at the same time.
        if self.challenger == Some((process, true)) {
            return Err(CallerRejection::Duplicate(self.process));
        }
        self.challenger = Some((process, false));
        Err(CallerRejection::Undecided)
    }
}

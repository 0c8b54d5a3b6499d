//! Retries of S3 requests, with exponential backoff and jitter.
//!
//! The S3 library's retries are off. They repeat a single request, but a conditional write must
//! read and compare again. They also count the whole time of a slow transfer against their timeout,
//! and wait as long for a wrong address as for an outage.

use super::failure::{Failure, Kind};
use super::progress::STALL_TIMEOUT;
use std::time::{Duration, Instant};

const FIRST_DELAY: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct Retries {
    count_max: u32,
    /// A failure after this time is final. An attempt counts with at most [`STALL_TIMEOUT`], so a
    /// long transfer is retried too.
    timeout: Duration,
}

impl Retries {
    pub(super) const COMMAND: Retries =
        Retries { count_max: u32::MAX, timeout: Duration::from_secs(120) };
    /// The uploader has its own retries, at a bounded rate.
    pub(super) const MEMBER: Retries = Retries { count_max: 2, timeout: Duration::from_secs(30) };
    /// For a request that is part of a retried operation.
    pub(super) const NONE: Retries = Retries { count_max: 0, timeout: Duration::ZERO };
    const UNREACHABLE: Retries = Retries { count_max: 4, timeout: Duration::from_secs(5) };

    pub(super) fn run<T>(
        self,
        mut attempt: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut elapsed = Duration::ZERO;
        let mut count = 0;
        let mut delay = FIRST_DELAY;
        loop {
            let start = Instant::now();
            let result = attempt();
            elapsed += start.elapsed().min(STALL_TIMEOUT);
            if !result.as_ref().is_err_and(|failure| self.permits(failure.kind, count, elapsed)) {
                return result;
            }

            let percent = 50 + (runtime::clock::random_u64() % 51) as u32;
            let pause = delay * percent / 100;
            std::thread::sleep(pause);
            elapsed += pause;
            count += 1;
            delay = (delay * 2).min(DELAY_MAX);
        }
    }

    fn permits(self, kind: Kind, count: u32, elapsed: Duration) -> bool {
        let is_within = |limits: Retries| count < limits.count_max && elapsed < limits.timeout;
        match kind {
            Kind::Transient | Kind::ConcurrentWrite => is_within(self),
            Kind::Unreachable => is_within(self) && is_within(Retries::UNREACHABLE),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_keeps_retrying_and_only_if_the_server_has_responded() {
        let minute = Duration::from_secs(60);
        assert!(Retries::COMMAND.permits(Kind::Transient, 15, minute));
        assert!(!Retries::COMMAND.permits(Kind::Transient, 15, minute * 3));
        assert!(!Retries::COMMAND.permits(Kind::Unreachable, 1, minute));
        assert!(!Retries::MEMBER.permits(Kind::Unreachable, 2, Duration::ZERO));
    }
}

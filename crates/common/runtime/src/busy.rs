//! Logs slow startup steps, so that the operator knows why the server is not serving requests yet.

use std::fmt::Display;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::Builder;
use std::time::{Duration, Instant};
use tracing::info;

/// Duration after which a step is logged as slow.
const SLOW_THRESHOLD: Duration = Duration::from_secs(1);
/// Interval between subsequent progress messages.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Runs `work` on the current thread, and logs `description` if it is slow.
pub fn log_if_slow<T>(description: impl Display, work: impl FnOnce() -> T) -> T {
    let description = description.to_string();
    let start = Instant::now();
    let step = description.clone();
    let result = with_progress_reports(
        SLOW_THRESHOLD,
        move || info!("still {step}; the server cannot serve requests until this completes"),
        work,
    );
    if start.elapsed() > SLOW_THRESHOLD {
        info!("finished {description} in {:.1} s", start.elapsed().as_secs_f64());
    }
    result
}

/// Runs `work`. Until it completes, calls `report` after `delay` and then periodically.
fn with_progress_reports<T>(
    delay: Duration,
    report: impl Fn() + Send + 'static,
    work: impl FnOnce() -> T,
) -> T {
    let (done, done_rx) = channel::<()>();
    let reporter = move || {
        let mut delay = delay;
        while done_rx.recv_timeout(delay) == Err(RecvTimeoutError::Timeout) {
            report();
            delay = REPORT_INTERVAL;
        }
    };
    // If the thread cannot be started, the work runs without these reports.
    let _ = Builder::new().name("busy".to_owned()).spawn(reporter);
    let result = work();
    drop(done);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_work_is_reported_while_running() {
        let (report, reports) = channel();
        let report = move || report.send("busy").expect("receiver is alive");
        let message = with_progress_reports(Duration::from_millis(1), report, || reports.recv());
        assert_eq!(message, Ok("busy"));
    }
}

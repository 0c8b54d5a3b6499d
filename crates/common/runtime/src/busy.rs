//! Logs slow startup steps, so that the operator knows why the server is not serving requests yet.

use std::fmt::Display;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::Builder;
use std::time::{Duration, Instant};
use tracing::info;

/// Duration after which a step is logged as slow.
const PATIENCE: Duration = Duration::from_secs(1);
/// Interval between subsequent progress messages.
const AGAIN: Duration = Duration::from_secs(30);

/// Runs `work` on the current thread, and logs `description` if it is slow.
pub fn busy<T>(what: impl Display, work: impl FnOnce() -> T) -> T {
    let (what, began) = (what.to_string(), Instant::now());
    let begun = what.clone();
    let result = telling(PATIENCE, move || info!("still {begun}; the server cannot serve requests until this completes"), work);
    if began.elapsed() > PATIENCE {
        info!("finished {what} in {:.1} s", began.elapsed().as_secs_f64());
    }
    result
}

/// Runs `work`. Until it completes, calls `report` after `delay` and then periodically.
fn telling<T>(patience: Duration, tell: impl Fn() + Send + 'static, work: impl FnOnce() -> T) -> T {
    let (done, waiting) = channel::<()>();
    let watch = move || {
        let mut patience = patience;
        while waiting.recv_timeout(patience) == Err(RecvTimeoutError::Timeout) {
            tell();
            patience = AGAIN;
        }
    };
    // If the thread cannot be started, the work runs without these reports.
    let _ = Builder::new().name("busy".to_owned()).spawn(watch);
    let result = work();
    drop(done);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_takes_long_is_told_of_while_it_goes_on() {
        let (tell, told) = channel();
        let tell = move || tell.send("busy").expect("receiver is alive");
        let word = telling(Duration::from_millis(1), tell, || told.recv());
        assert_eq!(word, Ok("busy"));
    }
}

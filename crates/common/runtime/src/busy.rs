//! Logs startup steps that take long. No request is answered during them, and the operator needs to know why.

use std::fmt::Display;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::Builder;
use std::time::{Duration, Instant};
use tracing::info;

/// So long nobody wonders.
const PATIENCE: Duration = Duration::from_secs(1);
/// How often it is said again.
const AGAIN: Duration = Duration::from_secs(30);

/// Does `work`, for which this thread is needed; `what` it is stands in the log if it takes long.
pub fn busy<T>(what: impl Display, work: impl FnOnce() -> T) -> T {
    let (what, began) = (what.to_string(), Instant::now());
    let begun = what.clone();
    let result = telling(PATIENCE, move || info!("still {begun}: this server serves nobody until that is done"), work);
    if began.elapsed() > PATIENCE {
        info!("done with {what} after {:.1} s", began.elapsed().as_secs_f64());
    }
    result
}

/// Does `work`, and `tell`s each time that it has taken so long.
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
        let tell = move || tell.send("busy").expect("somebody listens");
        let word = telling(Duration::from_millis(1), tell, || told.recv());
        assert_eq!(word, Ok("busy"));
    }
}

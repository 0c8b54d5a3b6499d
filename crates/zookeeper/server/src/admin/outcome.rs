//! Errors and bounded waits of the `snapshot` and `restore` commands.

use hyper::StatusCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Polling interval of `wait_until`.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The HTTP status and error message of a failed command.
pub(super) type Refusal = (StatusCode, String);

pub(super) fn failed(why: impl ToString) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, why.to_string())
}

/// The command cannot run on this server or at this time. Nothing was changed.
pub(super) fn unavailable(why: impl ToString) -> Refusal {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// Polls `condition` for at most `limit`. Returns false on timeout.
pub(super) async fn until(limit: Duration, has_come: impl Fn() -> bool) -> bool {
    let begun = Instant::now();
    while !has_come() {
        if begun.elapsed() >= limit {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

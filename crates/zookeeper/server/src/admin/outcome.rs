//! Errors and bounded waits of the `snapshot` and `restore` commands.

use hyper::StatusCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Polling interval of `wait_until`.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The HTTP status and error message of a failed command.
pub(super) type Rejection = (StatusCode, String);

pub(super) fn internal_error(reason: impl ToString) -> Rejection {
    (StatusCode::INTERNAL_SERVER_ERROR, reason.to_string())
}

/// The command cannot run on this server or at this time. Nothing was changed.
pub(super) fn unavailable(reason: impl ToString) -> Rejection {
    (StatusCode::SERVICE_UNAVAILABLE, reason.to_string())
}

/// Polls `condition` for at most `limit`. Returns false on timeout.
pub(super) async fn wait_until(limit: Duration, condition: impl Fn() -> bool) -> bool {
    let started = Instant::now();
    while !condition() {
        if started.elapsed() >= limit {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

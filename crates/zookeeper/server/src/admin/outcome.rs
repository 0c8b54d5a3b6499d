//! Errors and bounded waits of the `snapshot` and `restore` commands.

use hyper::StatusCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How often something is looked at that is waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The HTTP status and the reason with which a command is refused.
pub(super) type Refusal = (StatusCode, String);

/// It went wrong.
pub(super) fn failed(why: impl ToString) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, why.to_string())
}

/// It cannot be done here or now, and nothing was changed.
pub(super) fn unavailable(why: impl ToString) -> Refusal {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// Waits for something, for `limit` at most. False if it did not come.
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

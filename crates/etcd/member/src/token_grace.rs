//! Lets Go's client replace a token that became invalid before its watch stream arrived.
//!
//! ```text
//!   client:  Authenticate ──▶ token ──▶ waits for a connection ──▶ Watch
//!   member:                       restarts, and forgets the token      ╰─▶ invalid auth token
//! ```
//!
//! The client cancels its watches permanently after that error. But it authenticates again before
//! it reopens a stream that ended with Unavailable. An old client, or one with a fixed token, only
//! repeats the token, so it gets etcd's error after a grace period.

use core::time::Duration;

/// Duration of the grace period. The streams that waited for a connection all arrive as soon as it
/// is ready.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The grace period of one connection.
#[derive(Debug, Default)]
pub struct TokenGrace {
    /// Arrival of the first stream with an invalid token since the last one with a valid token.
    invalid_since: Option<Duration>,
}

impl TokenGrace {
    /// Whether to make the client reopen a new watch stream. `now` is the time since any fixed
    /// point.
    pub fn should_reopen(&mut self, now: Duration, is_token_valid: bool) -> bool {
        self.invalid_since = if is_token_valid { None } else { self.invalid_since.or(Some(now)) };
        self.invalid_since.is_some_and(|since| now < since + GRACE_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_period_ends_unless_the_client_replaces_its_token() {
        let mut grace = TokenGrace::default();
        for (now, is_valid, reopens) in [
            (5, false, true),
            (6, false, true),
            (7, false, false),
            (8, true, false),
            (9, false, true),
        ] {
            assert_eq!(
                grace.should_reopen(Duration::from_secs(now), is_valid),
                reopens,
                "at {now}"
            );
        }
    }
}

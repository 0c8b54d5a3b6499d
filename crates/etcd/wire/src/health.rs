//! The responses of `/health`, `/livez` and `/readyz`.
//!
//! `/health` returns JSON ([`crate::json::Health`]). The other two run named checks and return one
//! line of text per check:
//!
//! ```text
//! [+]serializable_read ok
//! [-]linearizable_read failed: etcdserver: request timed out
//! ```

use crate::json::{self, Health};
use std::fmt::Write;

/// No CORRUPT alarm is raised.
pub const DATA_CORRUPTION: &str = "data_corruption";
/// A local read succeeds.
pub const SERIALIZABLE_READ: &str = "serializable_read";
/// A linearizable read succeeds.
pub const LINEARIZABLE_READ: &str = "linearizable_read";

/// This member is not a learner.
pub const NON_LEARNER: &str = "non_learner";

/// The HTTP response of a health endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthHttpResponse {
    /// The HTTP status: 200 if healthy, otherwise 503.
    pub status: u16,
    /// The body.
    pub body: String,
}

/// The result of one health check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckOutcome {
    /// The check name.
    pub name: &'static str,
    /// The failure reason, or `None` if the check passed.
    pub failure: Option<String>,
}

/// Builds the `/health` response.
pub fn health(health: &Health) -> HealthHttpResponse {
    let body = json::to_string(health);
    // Go's http.Error ends its body with a newline.
    if health.health == "true" {
        HealthHttpResponse { status: 200, body }
    } else {
        HealthHttpResponse { status: 503, body: body + "\n" }
    }
}

/// Builds the response of `/livez`, `/readyz` or one of their checks. Checks are listed if
/// `verbose` is set or any failed.
pub fn report(checks: &[CheckOutcome], verbose: bool) -> HealthHttpResponse {
    let mut lines = String::new();
    for CheckOutcome { name, failure } in checks {
        let written = match failure {
            None => writeln!(lines, "[+]{name} ok"),
            Some(reason) => writeln!(lines, "[-]{name} failed: {reason}"),
        };
        written.expect("writing to a String cannot fail");
    }
    if checks.iter().any(|check| check.failure.is_some()) {
        return HealthHttpResponse { status: 503, body: lines + "\n" };
    }
    let listed = if verbose { lines } else { String::new() };
    HealthHttpResponse { status: 200, body: listed + "ok\n" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_is_json() {
        let response = health(&Health::healthy());
        assert_eq!(
            (response.status, response.body.as_str()),
            (200, r#"{"health":"true","reason":""}"#)
        );
        let response = health(&Health::unhealthy("RAFT NO LEADER"));
        assert_eq!(
            (response.status, response.body.as_str()),
            (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n")
        );
    }

    #[test]
    fn checks_are_listed_if_verbose_or_failing() {
        let mut checks = vec![
            CheckOutcome { name: DATA_CORRUPTION, failure: None },
            CheckOutcome { name: LINEARIZABLE_READ, failure: None },
        ];
        assert_eq!(report(&checks, false), HealthHttpResponse { status: 200, body: "ok\n".into() });
        let body = "[+]data_corruption ok\n[+]linearizable_read ok\nok\n".into();
        assert_eq!(report(&checks, true), HealthHttpResponse { status: 200, body });
        checks[1].failure = Some("etcdserver: request timed out".into());
        let body =
            "[+]data_corruption ok\n[-]linearizable_read failed: etcdserver: request timed out\n\n"
                .into();
        assert_eq!(report(&checks, false), HealthHttpResponse { status: 503, body });
    }
}

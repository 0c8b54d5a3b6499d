//! The log line for administrative actions, which no log level hides. Only rejected attempts have a
//! rate limit.

use cli::logging::ADMINISTRATIVE;
use logfile::RateLimit;
use std::net::SocketAddr;
use std::time::Instant;
use tracing::field::display;
use tracing::info;

/// The origin of an action. The default is the server itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Actor<'a> {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) session: Option<i64>,
    /// Comma-separated. Empty without authentication.
    pub(crate) users: &'a str,
}

impl Actor<'_> {
    pub(crate) fn log(self, action: &str, result: &str) {
        self.write_line(action, result, None);
    }

    fn write_line(self, action: &str, result: &str, suppressed: Option<u64>) {
        let client = self.address.map(display);
        let session = self.session.map(|session| format!("0x{session:x}"));
        let user = Some(self.users).filter(|users| !users.is_empty());
        info!(target: ADMINISTRATIVE, action, client, session, user, result, suppressed, "administrative action");
    }
}

/// Logs attempts that had no effect. They need no permission, so any client could otherwise fill
/// the log.
#[derive(Default)]
pub(crate) struct RejectedActionLog(RateLimit);

impl RejectedActionLog {
    pub(crate) fn record(&self, actor: Actor<'_>, action: &str, result: &str) {
        let Some(suppressed) = self.0.admit(Instant::now()) else { return };
        actor.write_line(action, result, (suppressed > 0).then_some(suppressed));
    }

    /// Reports the lines that were suppressed at the end of a burst.
    pub(crate) fn flush(&self) {
        if let Some(suppressed) = self.0.take_suppressed(Instant::now()) {
            info!(target: ADMINISTRATIVE, suppressed, "further rejected administrative actions were not logged");
        }
    }
}

//! The log line for administrative actions, which no rate limit or log level hides.

use cli::logging::ADMINISTRATIVE;
use std::net::SocketAddr;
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
        let (client, session) = (self.address.map(display), self.session.map(|session| format!("0x{session:x}")));
        let user = Some(self.users).filter(|users| !users.is_empty());
        info!(target: ADMINISTRATIVE, action, client, session, user, result, "administrative action");
    }
}

//! Log lines for events on client connections.

use tracing::field::display;
use tracing::{Level, debug, enabled, info, warn};
use zookeeper_member::{ConnectionEvent, ConnectionEventKind, Severity};

pub(super) fn write(event: &ConnectionEvent) {
    let ConnectionEvent { address, session, reason } = event;
    if reason.severity() == Severity::Debug && !enabled!(Level::DEBUG) {
        return;
    }

    // Omit the session field if the message already contains the id.
    let mentions_session = matches!(
        reason,
        ConnectionEventKind::ClientAhead { .. }
            | ConnectionEventKind::SessionEstablished { .. }
            | ConnectionEventKind::InvalidSession
    );
    let session = (*session != 0 && !mentions_session).then(|| display(format!("0x{session:x}")));
    let scheme = match reason {
        ConnectionEventKind::Authenticated { scheme }
        | ConnectionEventKind::AuthenticationFailed { scheme, .. } => Some(scheme.as_str()),
        _ => None,
    };

    match reason.severity() {
        Severity::Warning => warn!(%address, session, scheme, "{event}"),
        Severity::Info => info!(%address, session, scheme, "{event}"),
        Severity::Debug => debug!(%address, session, scheme, "{event}"),
    }
}

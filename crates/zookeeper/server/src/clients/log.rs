//! Log lines for events on client connections.

use tracing::field::display;
use tracing::{Level, debug, enabled, info, warn};
use zookeeper_member::{ConnectionEvent, ConnectionEventKind, Severity};

pub(super) fn write(notice: &ConnectionEvent) {
    let ConnectionEvent { address, session, reason } = notice;
    if reason.weight() == Severity::Detail && !enabled!(Level::DEBUG) {
        return;
    }
    // Omit the session field if the message already contains the id.
    let is_named = matches!(
        reason,
        ConnectionEventKind::SeenMore { .. }
            | ConnectionEventKind::SessionEstablished { .. }
            | ConnectionEventKind::InvalidSession
    );
    let session = (*session != 0 && !is_named).then(|| display(format!("0x{session:x}")));
    let scheme = match reason {
        ConnectionEventKind::Authenticated { scheme } | ConnectionEventKind::AuthenticationFailed { scheme, .. } => {
            Some(scheme.as_str())
        }
        _ => None,
    };
    match reason.weight() {
        Severity::Warning => warn!(%address, session, scheme, "{notice}"),
        Severity::Information => info!(%address, session, scheme, "{notice}"),
        Severity::Detail => debug!(%address, session, scheme, "{notice}"),
    }
}

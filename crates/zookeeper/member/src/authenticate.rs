//! Client authentication.

use crate::connection::host;
use crate::event::WARNING_INTERVAL;
use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::{vec, vec::Vec};
use core::net::SocketAddr;
use znodes::{ErrorCode, Id};
use zookeeper_wire::client::encode_header;

/// Maximum length of a wrong ensemble name in the log.
const LOGGED_NAME_BYTES_MAX: usize = 256;

impl Connections {
    /// Adds the identity of a client that presented a valid certificate for `subject`, before its first request (Java:
    /// `X509AuthenticationProvider`).
    pub fn authenticate_x509(&mut self, id: ConnectionId, subject: String) {
        let ids = self.settings.tree.x509_ids(subject);
        self.log_event(id, ConnectionEventKind::Authenticated { scheme: "x509".to_owned() });
        if let Some(connection) = self.get_mut(id) {
            ids.into_iter().for_each(|id| connection.add_id(id));
        }
    }

    /// Counts a client that was rejected because it failed to authenticate.
    pub fn count_auth_failure(&mut self) {
        self.totals.auth_failed += 1;
    }

    /// Returns the identities of a client at `address` with these credentials. Empty if the scheme is unsupported or the
    /// credentials are missing.
    pub fn identify(&self, address: SocketAddr, scheme: &str, credentials: Option<&[u8]>) -> Vec<Id> {
        match (scheme, credentials) {
            ("digest", Some(credentials)) if self.settings.tree.schemes.digest => {
                self.settings.tree.digest_ids(self.settings.logins.digest_algorithm.digest(&String::from_utf8_lossy(credentials)))
            }
            ("ip", _) => vec![Id { scheme: "ip".to_owned(), id: host(address) }],
            _ => Vec::new(),
        }
    }

    /// Handles an auth packet (Java: `ZooKeeperServer.processPacket`). Later requests carry the new identities in addition to the
    /// existing ones.
    pub(crate) fn authenticate(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        scheme: &str,
        credentials: Option<&[u8]>,
    ) {
        if scheme == "ensemble" && self.settings.logins.ensemble_names.is_some() {
            return self.check_ensemble_name(view, id, xid, credentials.unwrap_or_default());
        }
        let Some(connection) = self.get(id) else { return };
        let address = connection.address;
        let ids = self.identify(address, scheme, credentials);
        let failure = if ids.is_empty() {
            Some("unsupported scheme or missing credentials")
        } else if !connection.can_add_ids(&ids) {
            Some("the connection's identities exceed the limit of 4096, or of 512 KiB")
        } else {
            None
        };
        if let Some(reason) = failure {
            self.log_event(
                id,
                ConnectionEventKind::AuthenticationFailed { scheme: scheme.to_owned(), reason: reason.to_owned() },
            );
            self.totals.auth_failed += 1;
            let error = ErrorCode::AuthFailed.number();
            return self.reply_in_order(view, id, true, |out| encode_header(xid, 0, error, out));
        }
        self.log_event(id, ConnectionEventKind::Authenticated { scheme: scheme.to_owned() });
        if let Some(connection) = self.get_mut(id) {
            ids.into_iter().for_each(|id| connection.add_id(id));
        }
        self.reply_in_order(view, id, false, |out| encode_header(xid, 0, 0, out));
    }

    /// Disconnects a client that expects another ensemble. It gets no error, so it tries its next server (Java:
    /// `EnsembleAuthenticationProvider`).
    fn check_ensemble_name(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, name: &[u8]) {
        let names = self.settings.logins.ensemble_names.as_deref().unwrap_or_default();
        if name.is_empty() || names.is_empty() {
            self.counters.ensemble_auth_skip += 1;
        } else if names.iter().any(|known| known.as_bytes() == name) {
            self.counters.ensemble_auth_success += 1;
        } else {
            self.counters.ensemble_auth_fail += 1;
            if view.now >= self.next_warning {
                self.next_warning = view.now + WARNING_INTERVAL;
                let name = String::from_utf8_lossy(&name[..name.len().min(LOGGED_NAME_BYTES_MAX)]).into_owned();
                self.log_event(id, ConnectionEventKind::UnexpectedEnsemble { name });
            }
            return self.close(id);
        }
        self.reply_in_order(view, id, false, |out| encode_header(xid, 0, 0, out));
    }
}

//! Client authentication.

use crate::connection::host;
use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::{format, vec, vec::Vec};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use core::net::SocketAddr;
use sha1::{Digest, Sha1};
use znodes::{ErrorCode, Id};
use zookeeper_wire::client::encode_header;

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
                self.settings.tree.digest_ids(digest(&String::from_utf8_lossy(credentials)))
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
        let Some(connection) = self.get(id) else { return };
        let address = connection.address;
        let ids = self.identify(address, scheme, credentials);
        let failure = if ids.is_empty() {
            Some("unsupported scheme or missing credentials")
        } else if !connection.can_add_ids(&ids) {
            Some("the connection's identities exceed the count or size limit")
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
}

/// `user:base64(sha1(user:password))`.
fn digest(user_and_password: &str) -> String {
    let user = user_and_password.split(':').next().unwrap_or_default();
    format!("{user}:{}", STANDARD.encode(Sha1::digest(user_and_password.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_matches_java() {
        // From ZooKeeper's administrator's guide.
        assert_eq!(digest("super:superpw"), "super:g9oN2HttPfn8MMWJZ2r45Np/LIA=");
    }
}

//! Client authentication.

use crate::connection::{Connection, host};
use crate::counters::Counters;
use crate::event::EventLog;
use crate::reply::EncodedReply;
use crate::{ConnectionEventKind, Settings, ascii_credentials};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::{vec, vec::Vec};
use consensus::Instant;
use core::net::SocketAddr;
use znodes::{ErrorCode, Id};
use zookeeper_wire::client::encode_header;

/// Maximum length of a wrong ensemble name in the log.
const LOGGED_NAME_BYTES_MAX: usize = 256;

/// Authenticates one client. Its replies are returned, to be sent in order.
pub(crate) struct Authenticator<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) connection: &'a mut Connection,
    pub(crate) events: &'a mut EventLog,
    pub(crate) counters: &'a mut Counters,
}

impl Authenticator<'_> {
    /// Handles an auth packet (Java: `ZooKeeperServer.processPacket`). Later requests carry the new
    /// identities in addition to the existing ones. Returns `None` if the client must be
    /// disconnected without a reply.
    pub(crate) fn on_auth(
        &mut self,
        now: Instant,
        xid: i32,
        scheme: &str,
        credentials: Option<&[u8]>,
    ) -> Option<EncodedReply> {
        let success = || EncodedReply::new(false, |out| encode_header(xid, 0, 0, out));
        if scheme == "ensemble" && self.settings.logins.ensemble_names.is_some() {
            return self.check_ensemble_name(now, credentials.unwrap_or_default()).then(success);
        }
        let ids = identify(self.settings, self.connection.address, scheme, credentials);
        let aliases =
            ascii_credentials::aliases(self.settings, scheme, credentials.unwrap_or_default());
        let failure = if ids.is_empty() {
            Some("unsupported scheme or missing credentials")
        } else if !self.connection.can_add_ids(&[&ids[..], &aliases].concat()) {
            Some("the connection's identities exceed the limit of 4096, or of 512 KiB")
        } else {
            None
        };
        if let Some(reason) = failure {
            self.record_failure(scheme, reason);
            return Some(EncodedReply::new(true, |out| {
                encode_header(xid, 0, ErrorCode::AuthFailed.number(), out)
            }));
        }

        self.grant(scheme, ids);
        aliases.into_iter().for_each(|alias| self.connection.add_alias(alias));
        Some(success())
    }

    pub(crate) fn grant(&mut self, scheme: &str, ids: Vec<Id>) {
        self.events
            .log(self.connection, ConnectionEventKind::Authenticated { scheme: scheme.to_owned() });
        ids.into_iter().for_each(|id| self.connection.add_id(id));
    }

    pub(crate) fn record_failure(&mut self, scheme: &str, reason: &str) {
        let scheme = scheme.to_owned();
        let reason = reason.to_owned();
        self.events
            .log(self.connection, ConnectionEventKind::AuthenticationFailed { scheme, reason });
        self.counters.srvr.auth_failed += 1;
    }

    /// Returns `false` if the client expects another ensemble. It gets no error, so it tries its
    /// next server (Java: `EnsembleAuthenticationProvider`).
    fn check_ensemble_name(&mut self, now: Instant, name: &[u8]) -> bool {
        let names = self.settings.logins.ensemble_names.as_deref().unwrap_or_default();
        if name.is_empty() || names.is_empty() {
            self.counters.mntr.ensemble_auth_skip += 1;
        } else if names.iter().any(|known| known.as_bytes() == name) {
            self.counters.mntr.ensemble_auth_success += 1;
        } else {
            self.counters.mntr.ensemble_auth_fail += 1;
            if self.events.admit_warning(now) {
                let name = String::from_utf8_lossy(&name[..name.len().min(LOGGED_NAME_BYTES_MAX)])
                    .into_owned();
                self.events.log(self.connection, ConnectionEventKind::UnexpectedEnsemble { name });
            }
            return false;
        }
        true
    }
}

pub(crate) fn identify(
    settings: &Settings,
    address: SocketAddr,
    scheme: &str,
    credentials: Option<&[u8]>,
) -> Vec<Id> {
    match (scheme, credentials) {
        ("digest", Some(credentials)) if settings.tree.schemes.digest => settings.tree.digest_ids(
            settings.logins.digest_algorithm.digest(&String::from_utf8_lossy(credentials)),
        ),
        ("ip", _) => vec![Id { scheme: "ip".to_owned(), id: host(address) }],
        _ => Vec::new(),
    }
}

//! The identities of a caller on an HTTP port.

use crate::admin_log::Actor;
use crate::clients::Clients;
use crate::login::{self, Login};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use std::net::SocketAddr;
use tracing::warn;
use znodes::Id;

/// The other end of an HTTP connection.
#[derive(Clone)]
pub(super) struct Caller {
    /// The socket's address. `X-Forwarded-For` is ignored, because any caller can send it.
    pub(super) address: SocketAddr,
    /// The subject of a certificate that the clients' trust store accepts.
    pub(super) subject: Option<String>,
}

impl Caller {
    /// The caller under the names `users`, or else under the subject of its certificate.
    pub(super) fn actor<'a>(&'a self, users: &'a str) -> Actor<'a> {
        let users =
            if users.is_empty() { self.subject.as_deref().unwrap_or_default() } else { users };
        Actor { address: Some(self.address), session: None, users }
    }

    /// The identities from `Authorization: SCHEME CREDENTIALS`, or `None` without that header. The
    /// schemes are those of ZooKeeper's clients (`Commands.handleAuthentication`).
    pub(super) fn identify(&self, clients: &Clients, headers: &HeaderMap) -> Option<Vec<Id>> {
        let header = str::from_utf8(headers.get(AUTHORIZATION)?.as_bytes()).unwrap_or_default();
        let mut parts = header.split(' ');
        let scheme = parts.next().unwrap_or_default();
        let credentials = parts.next();
        if parts.next().is_some() {
            return Some(Vec::new());
        }

        Some(match (scheme, &self.subject) {
            ("x509", Some(subject)) => clients.core().tree().settings().x509_ids(subject.clone()),
            ("x509", None) => {
                warn!(
                    "x509 authentication of admin commands requires HTTPS, \
                     admin.needClientAuth=true, the x509 provider, and a certificate that \
                     ssl.trustStore.location trusts"
                );
                Vec::new()
            }
            _ => {
                clients.connections().identify(self.address, scheme, credentials.map(str::as_bytes))
            }
        })
    }

    /// Adds the identities of the address and the certificate to `ids`, as the client port does,
    /// and applies that port's login.
    pub(super) fn login(&self, clients: &Clients, mut ids: Vec<Id>) -> Login {
        ids.extend(clients.connections().identify(self.address, "ip", None));
        if let Some(subject) = &self.subject {
            ids.extend(clients.core().tree().settings().x509_ids(subject.clone()));
        }
        login::over_http(clients.core(), self.address, ids)
    }
}

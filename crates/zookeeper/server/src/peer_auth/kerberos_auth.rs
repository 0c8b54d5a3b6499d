//! Kerberos authentication between servers. Tokens are sent with `IN_PROGRESS`; the final `SUCCESS`
//! packet is empty.

use super::ticket_renewal::TicketRenewal;
use super::{IN_PROGRESS, SUCCESS, read_packet, read_packet_unbuffered, write_packet};
use crate::blocking_pool::BlockingPool;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use consensus::SmallSet;
use kerberos::{Acceptor, Authenticated, HandshakeStep, Initiator, Principal};
use std::collections::BTreeSet;
use std::io::{Error, ErrorKind, Result};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;
use tracing::warn;

/// Maximum number of peer tokens verified concurrently.
const THREADS: usize = 2;
/// KDC latency above which a warning is logged.
const KDC_WARN_THRESHOLD: Duration = Duration::from_secs(1);

/// Authenticates this server to its peers.
#[derive(Debug)]
pub struct PeerInitiator {
    initiator: Arc<Initiator>,
    /// `quorum.auth.kerberos.servicePrincipal`.
    service: String,
    /// A single thread: if the KDC hangs, further attempts queue up and time out.
    pool: BlockingPool,
    renewal: Mutex<TicketRenewal>,
}

/// Authenticates peers that connect to this server.
#[derive(Debug)]
pub struct PeerAcceptor {
    acceptor: Acceptor,
    /// The `NAME@REALM` of the principals that may be peers.
    services: BTreeSet<String>,
    /// The hosts of the known memberships, in lowercase.
    hosts: Mutex<SmallSet<String>>,
    pool: BlockingPool,
}

impl PeerInitiator {
    /// Requests tickets for `service`, in which `_HOST` expands to the peer's host name.
    pub fn new(initiator: Initiator, service: String) -> PeerInitiator {
        PeerInitiator {
            initiator: Arc::new(initiator),
            service,
            pool: BlockingPool::new(1),
            renewal: Mutex::default(),
        }
    }

    /// This server's principal, or `None` if the ticket cache determines it.
    pub fn principal(&self) -> Option<&str> {
        self.initiator.principal()
    }

    /// The service principal of the peer at `host`.
    pub fn service_principal(&self, host: &str) -> String {
        service_principal(&self.service, host)
    }

    /// Keeps valid tickets for the peers at `hosts`.
    pub(super) fn set_hosts(&self, hosts: impl Iterator<Item = String>) {
        let services = hosts.map(|host| self.service_principal(&host)).collect();
        self.renewal
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .set_services(&self.initiator, services);
    }

    pub(super) async fn authenticate(&self, socket: &ClientOrPeerSocket, host: &str) -> Result<()> {
        let auth_error =
            |reason: String| denied(format!("failed to authenticate to the peer: {reason}"));
        let initiator = self.initiator.clone();
        let service = self.service_principal(host);
        let rejected = format!("the ticket for {service} was rejected; see the peer's log");

        let mut ticket_request = pin!(self.pool.run(move || initiator.start_handshake(&service)));
        let started = match timeout(KDC_WARN_THRESHOLD, &mut ticket_request).await {
            Ok(started) => started?,
            Err(_) => {
                // Log the cause here, because the caller reports only a timeout.
                warn!(
                    "still waiting for the KDC to issue a ticket for {}",
                    self.service_principal(host)
                );
                ticket_request.await?
            }
        };

        let (handshake, mut token) = started.map_err(|error| auth_error(error.to_string()))?;
        let mut handshake = Some(handshake);
        loop {
            write_packet(socket, IN_PROGRESS, &token).await?;
            let packet = read_packet_unbuffered(socket).await?;
            (handshake, token) = match (packet.status, handshake) {
                (IN_PROGRESS, Some(handshake)) => {
                    handshake.step(&packet.token).map_err(|error| auth_error(error.to_string()))?
                }
                // Accept success only after the peer has authenticated itself.
                (SUCCESS, None) => return Ok(()),
                _ => {
                    self.renewal
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .on_ticket_rejected();
                    return Err(auth_error(rejected));
                }
            };
        }
    }
}

impl PeerAcceptor {
    /// Accepts `NAME/HOST@REALM` if `services` contains `NAME@REALM`, and a member has that host.
    pub fn new(acceptor: Acceptor, services: BTreeSet<String>) -> PeerAcceptor {
        PeerAcceptor {
            acceptor,
            services,
            hosts: Mutex::default(),
            pool: BlockingPool::new(THREADS),
        }
    }

    /// The service principal for which peers must present tickets.
    pub fn principal(&self) -> &str {
        self.acceptor.0.principal()
    }

    pub(super) fn set_hosts<'a>(&self, hosts: impl Iterator<Item = &'a str>) {
        *self.hosts.lock().unwrap_or_else(PoisonError::into_inner) =
            hosts.map(str::to_lowercase).collect();
    }

    /// Completes the handshake that starts with `token`.
    pub(super) async fn verify(
        &self,
        socket: &ClientOrPeerSocket,
        unread: &mut BytesMut,
        mut token: Vec<u8>,
    ) -> Result<()> {
        let mut handshake = None;
        loop {
            let acceptor = self.acceptor.clone();
            match self.pool.run(move || acceptor.step(handshake, &token)).await?.map_err(denied)? {
                HandshakeStep::Challenge(next, challenge) => {
                    write_packet(socket, IN_PROGRESS, &challenge).await?;
                    (handshake, token) = (Some(next), read_packet(socket, unread).await?.token);
                }
                HandshakeStep::Authenticated(identity) => {
                    authorize_peer(
                        &identity,
                        &self.services,
                        &self.hosts.lock().unwrap_or_else(PoisonError::into_inner),
                    )
                    .map_err(denied)?;
                    return write_packet(socket, SUCCESS, b"").await;
                }
            }
        }
    }
}

/// Java: `SecurityUtils.getServerPrincipal`.
fn service_principal(service: &str, host: &str) -> String {
    match service.split_once("/_HOST") {
        Some((name, realm)) if realm.is_empty() || realm.starts_with('@') => {
            format!("{name}/{}{realm}", host.to_lowercase())
        }
        _ => service.to_owned(),
    }
}

#[derive(Debug, thiserror::Error)]
enum UnauthorizedPeer {
    #[error("{principal} requested a different authorization identity")]
    Impersonation { principal: String },
    #[error(
        "principal {principal} is not authorized: expected NAME/HOST@REALM with a host from the \
         server.N lines: {hosts}"
    )]
    UnknownHost { principal: String, hosts: String },
    #[error(
        "principal {principal} is not authorized: its service name or realm differs from this \
         server's; if it is a peer, add {service} to quorate.quorum.auth.kerberos.allowedServices"
    )]
    UnknownService { principal: String, service: String },
}

/// Any principal in the realm can obtain a service ticket, so accept only those of a member's host
/// (Java: `SaslQuorumServerCallbackHandler.handleAuthorizeCallback`). Java also accepts the host's
/// other services, such as `HTTP`.
fn authorize_peer(
    identity: &Authenticated,
    services: &BTreeSet<String>,
    hosts: &SmallSet<String>,
) -> std::result::Result<(), UnauthorizedPeer> {
    let Authenticated { principal, requests_other_identity: impersonates } = identity;
    if *impersonates {
        return Err(UnauthorizedPeer::Impersonation { principal: principal.clone() });
    }

    let has_member_host =
        |name: &Principal<'_>| name.host.is_some_and(|host| hosts.contains(&host.to_lowercase()));
    let Some(name) = Principal::parse(principal).filter(has_member_host) else {
        let hosts = hosts.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        return Err(UnauthorizedPeer::UnknownHost { principal: principal.clone(), hosts });
    };

    let service = format!("{}@{}", name.service, name.realm);
    if !services.contains(&service) {
        return Err(UnauthorizedPeer::UnknownService { principal: principal.clone(), service });
    }
    Ok(())
}

fn denied(reason: impl ToString) -> Error {
    Error::new(ErrorKind::PermissionDenied, reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_placeholder_expands_to_peer_host() {
        for (service, expected) in [
            ("zk/_HOST", "zk/one"),
            ("zk/_HOST@R", "zk/one@R"),
            ("zk/_HOSTS", "zk/_HOSTS"),
            ("zk/all", "zk/all"),
        ] {
            assert_eq!(service_principal(service, "One"), expected);
        }
    }

    #[test]
    fn only_the_service_of_a_member_host_is_authorized() {
        let services = BTreeSet::from(["zk@R".to_owned()]);
        let hosts = SmallSet::from(["one".to_owned()]);
        let is_authorized = |name: &str, impersonates| {
            authorize_peer(
                &Authenticated {
                    principal: name.to_owned(),
                    requests_other_identity: impersonates,
                },
                &services,
                &hosts,
            )
            .is_ok()
        };
        assert!(is_authorized("zk/One@R", false));
        assert!(!is_authorized("zk/one@R", true));
        for name in [
            "zk/two@R",
            "HTTP/one@R",
            "zk/one@OTHER",
            "one@R",
            "zk@one",
            "zk/one/more@R",
            "zk\\/one@R",
        ] {
            assert!(!is_authorized(name, false), "{name}");
        }
    }
}

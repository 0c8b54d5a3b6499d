//! Kerberos authentication between servers. Tokens are sent with `IN_PROGRESS`; the final `SUCCESS` packet is empty.

use super::{IN_PROGRESS, SUCCESS, hear, hear_exactly, say};
use crate::blocking_pool::BlockingPool;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use consensus::SmallSet;
use kerberos::{Acceptor, Authenticated, HandshakeStep, Initiator, Principal};
use std::io::{Error, ErrorKind, Result};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;
use tracing::warn;

/// Maximum number of peer tokens verified concurrently.
const THREADS: usize = 2;
/// KDC latency above which a warning is logged.
const KDC_SLOW: Duration = Duration::from_secs(1);

/// Authenticates this server to its peers.
#[derive(Debug)]
pub struct PeerInitiator {
    initiator: Arc<Initiator>,
    /// `quorum.auth.kerberos.servicePrincipal`.
    service: String,
    /// A single thread: if the KDC hangs, further attempts queue up and time out.
    pool: BlockingPool,
}

/// Authenticates peers that connect to this server.
#[derive(Debug)]
pub struct PeerAcceptor {
    acceptor: Acceptor,
    /// The hosts of the known memberships, in lowercase.
    hosts: Mutex<SmallSet<String>>,
    pool: BlockingPool,
}

impl PeerInitiator {
    /// Requests tickets for `service`, in which `_HOST` expands to the peer's host name.
    pub fn new(initiator: Initiator, service: String) -> PeerInitiator {
        PeerInitiator { initiator: Arc::new(initiator), service, pool: BlockingPool::new(1) }
    }

    /// This server's principal, or `None` if the ticket cache determines it.
    pub fn principal(&self) -> Option<&str> {
        self.initiator.principal()
    }

    /// The service principal of the peer at `host`.
    pub fn service_at(&self, host: &str) -> String {
        service_at(&self.service, host)
    }

    pub(super) async fn log_in(&self, socket: &ClientOrPeerSocket, host: &str) -> Result<()> {
        let cannot = |why: String| denied(format!("failed to authenticate to the peer: {why}"));
        let (initiator, service) = (self.initiator.clone(), self.service_at(host));
        let refused = format!("the ticket for {service} was rejected; see the peer's log");
        let mut call = pin!(self.pool.run(move || initiator.call(&service)));
        let begun = match timeout(KDC_SLOW, &mut call).await {
            Ok(begun) => begun?,
            Err(_) => {
                // Log the cause here, because the caller reports only a timeout.
                warn!("still waiting for the KDC to issue a ticket for {}", self.service_at(host));
                call.await?
            }
        };
        let (calling, mut token) = begun.map_err(|fault| cannot(fault.to_string()))?;
        let mut calling = Some(calling);
        loop {
            say(socket, IN_PROGRESS, &token).await?;
            let heard = hear_exactly(socket).await?;
            (calling, token) = match (heard.status, calling) {
                (IN_PROGRESS, Some(calling)) => calling.step(&heard.token).map_err(|fault| cannot(fault.to_string()))?,
                // Accept success only after the peer has authenticated itself.
                (SUCCESS, None) => return Ok(()),
                _ => return Err(cannot(refused)),
            };
        }
    }
}

impl PeerAcceptor {
    /// Rejects all peers until the membership is known.
    pub fn new(acceptor: Acceptor) -> PeerAcceptor {
        PeerAcceptor { acceptor, hosts: Mutex::default(), pool: BlockingPool::new(THREADS) }
    }

    /// The service principal for which peers must present tickets.
    pub fn principal(&self) -> &str {
        self.acceptor.0.principal()
    }

    pub(super) fn set_hosts<'a>(&self, hosts: impl Iterator<Item = &'a str>) {
        *self.hosts.lock().unwrap_or_else(PoisonError::into_inner) = hosts.map(str::to_lowercase).collect();
    }

    /// Completes the handshake that starts with `token`.
    pub(super) async fn judge(&self, socket: &ClientOrPeerSocket, unread: &mut BytesMut, mut token: Vec<u8>) -> Result<()> {
        let mut begun = None;
        loop {
            let acceptor = self.acceptor.clone();
            match self.pool.run(move || acceptor.step(begun, &token)).await?.map_err(denied)? {
                HandshakeStep::Asks(called, question) => {
                    say(socket, IN_PROGRESS, &question).await?;
                    (begun, token) = (Some(called), hear(socket, unread).await?.token);
                }
                HandshakeStep::Authenticated(proven) => {
                    is_server(&proven, &self.hosts.lock().unwrap_or_else(PoisonError::into_inner)).map_err(denied)?;
                    return say(socket, SUCCESS, b"").await;
                }
            }
        }
    }
}

/// Java: `SecurityUtils.getServerPrincipal`.
fn service_at(service: &str, host: &str) -> String {
    match service.split_once("/_HOST") {
        Some((name, realm)) if realm.is_empty() || realm.starts_with('@') => format!("{name}/{}{realm}", host.to_lowercase()),
        _ => service.to_owned(),
    }
}

/// Any principal in the realm can obtain a service ticket, so accept only those of a member's host (Java:
/// `SaslQuorumServerCallbackHandler.handleAuthorizeCallback`).
fn is_server(proven: &Authenticated, hosts: &SmallSet<String>) -> std::result::Result<(), String> {
    let Authenticated { principal, claims_another } = proven;
    if *claims_another {
        return Err(format!("{principal} requested a different authorization identity"));
    }
    if Principal::parse(principal).and_then(|principal| principal.host).is_some_and(|host| hosts.contains(&host.to_lowercase())) {
        return Ok(());
    }
    let hosts = hosts.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    Err(format!("principal {principal} is not authorized: expected NAME/HOST@REALM with a host from the server.N lines: {hosts}"))
}

fn denied(why: impl ToString) -> Error {
    Error::new(ErrorKind::PermissionDenied, why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_called_host_stands_in_the_place_of_the_pattern() {
        for (service, meant) in
            [("zk/_HOST", "zk/one"), ("zk/_HOST@R", "zk/one@R"), ("zk/_HOSTS", "zk/_HOSTS"), ("zk/all", "zk/all")]
        {
            assert_eq!(service_at(service, "One"), meant);
        }
    }

    #[test]
    fn only_a_principal_of_a_listed_host_is_a_server() {
        let hosts = SmallSet::from(["one".to_owned()]);
        let is_let_in =
            |name: &str, claims_another| is_server(&Authenticated { principal: name.to_owned(), claims_another }, &hosts).is_ok();
        assert!(is_let_in("zk/One@R", false));
        assert!(!is_let_in("zk/one@R", true));
        for name in ["zk/two@R", "one@R", "zk@one", "zk/one/more@R", "zk\\/one@R"] {
            assert!(!is_let_in(name, false), "{name}");
        }
    }
}

//! The client side of the SASL exchange (Java: `ZooKeeperSaslClient`).
//!
//! A server without SASL, or with `allowSaslFailedClients`, replies without an error and without a
//! token, and leaves the client anonymous. That is a failure here.

use super::connect_string::host;
use super::connection::{ClientError, ConnectError, Connection};
use bytes::Bytes;
use kerberos::Initiator;
use resolver::Resolver;
use runtime::clock::random_u64;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::oneshot;
use znodes::ErrorCode;
use zookeeper_wire::client::{ReplyBody, RequestBody};
use zookeeper_wire::digest_md5::CLIENTS;
use zookeeper_wire::opcode;

/// A mechanism and its credentials.
#[derive(Clone)]
pub(super) enum Sasl {
    Digest { user: String, password: String },
    Kerberos(Arc<KerberosClient>),
}

pub(super) struct KerberosClient {
    initiator: Initiator,
    service: ServicePrincipal,
    /// A server has rejected `whoAmI`, which was added in 3.7.
    lacks_who_am_i: AtomicBool,
}

/// The rules for a server's principal (Java: `SaslServerPrincipal`).
pub(super) struct ServicePrincipal {
    /// The principal of all servers. If `None`, it is `user/HOST`.
    pub(super) fixed: Option<String>,
    pub(super) user: String,
    pub(super) realm: Option<String>,
    pub(super) canonicalizes_host: bool,
    /// Whether an IP address is converted to a name even without `canonicalizes_host`.
    pub(super) resolves_address: bool,
}

impl Sasl {
    pub(super) fn kerberos(initiator: Initiator, service: ServicePrincipal) -> Sasl {
        Sasl::Kerberos(Arc::new(KerberosClient {
            initiator,
            service,
            lacks_who_am_i: AtomicBool::new(false),
        }))
    }

    /// Authenticates a new connection to `server` ("host:port").
    pub(super) async fn authenticate(
        &self,
        connection: &mut Connection,
        server: &str,
    ) -> Result<(), ConnectError> {
        match self {
            Sasl::Digest { user, password } => {
                authenticate_with_digest(connection, user, password).await
            }
            Sasl::Kerberos(client) => client.authenticate(connection, server).await,
        }
    }
}

/// Omits the credentials.
impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Sasl::Digest { .. } => "DIGEST-MD5",
            Sasl::Kerberos(_) => "GSSAPI",
        })
    }
}

async fn authenticate_with_digest(
    connection: &mut Connection,
    user: &str,
    password: &str,
) -> Result<(), ConnectError> {
    let not_offered =
        "the server does not offer DIGEST-MD5; check the Server section of its JAAS file";
    let challenge = exchange(connection, Vec::new(), not_offered).await?.unwrap_or_default();
    let nonce = format!("{:016x}{:016x}", random_u64(), random_u64());
    let response =
        CLIENTS.respond(&challenge, &nonce, user, password).ok_or_else(|| failure(not_offered))?;
    let rejected = format!("the server rejected user {user}; check the name and the password");
    match exchange(connection, response.text, &rejected).await? {
        Some(proof) if proof == response.reply => Ok(()),
        Some(_) => Err(failure("the server failed to prove that it knows the password")),
        None => Err(failure(rejected)),
    }
}

impl KerberosClient {
    async fn authenticate(
        self: &Arc<Self>,
        connection: &mut Connection,
        server: &str,
    ) -> Result<(), ConnectError> {
        let client = self.clone();
        let host = host(server).to_owned();
        let (sender, receiver) = oneshot::channel();
        // DNS and the KDC can block. Unlike a blocking task, a thread does not delay the exit after
        // a timeout.
        std::thread::spawn(move || {
            let service = client.service.for_host(&host);
            let _ = sender.send((client.initiator.start_handshake(&service), service));
        });
        let (started, service) = receiver.await.map_err(failure)?;
        let (handshake, mut token) = started.map_err(failure)?;
        let rejected = format!(
            "the server rejected the ticket for {service}, or does not offer Kerberos; see its log"
        );
        let mut pending = Some(handshake);
        while let Some(handshake) = pending {
            let challenge =
                exchange(connection, token, &rejected).await?.ok_or_else(|| failure(&rejected))?;
            (pending, token) = handshake.step(&challenge).map_err(failure)?;
        }
        exchange(connection, token, &rejected).await?;
        if self.lacks_who_am_i.load(Ordering::Relaxed) {
            return Ok(());
        }
        // The last reply has no token, so it does not distinguish success from a tolerated failure.
        match connection.who_am_i().await {
            Ok(identities) if identities.iter().any(|identity| identity.scheme == "sasl") => Ok(()),
            Ok(_) => Err(failure(rejected)),
            // The server also closes the connection.
            Err(ClientError::Rejected(code)) if code == ErrorCode::Unimplemented.number() => {
                self.lacks_who_am_i.store(true, Ordering::Relaxed);
                Err(ConnectError::Unavailable(format!(
                    "{server}: the server closed the connection"
                )))
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl ServicePrincipal {
    /// May block on DNS.
    fn for_host(&self, host: &str) -> String {
        let principal = self.fixed.clone().unwrap_or_else(|| {
            let uses_dns = self.canonicalizes_host
                || (self.resolves_address && host.parse::<IpAddr>().is_ok());
            let canonical = if uses_dns { canonical_name(host) } else { None };
            format!("{}/{}", self.user, canonical.as_deref().unwrap_or(host).to_lowercase())
        });
        match &self.realm {
            Some(realm) if !principal.contains('@') => format!("{principal}@{realm}"),
            _ => principal,
        }
    }
}

/// A reverse lookup, confirmed by a forward one (Java: `InetAddress.getCanonicalHostName`). Like
/// Java, it prefers IPv4.
fn canonical_name(host: &str) -> Option<String> {
    let resolver = Resolver::system();
    let address = resolver
        .lookup_blocking(host, 0)
        .ok()?
        .into_iter()
        .min_by_key(|address| address.is_ipv6())?;
    let name = resolver
        .name_of_blocking(address.ip())
        .ok()
        .filter(|name| name.parse::<IpAddr>().is_err())?;
    let is_confirmed = resolver.lookup_blocking(&name, 0).ok()?.contains(&address);
    is_confirmed.then_some(name)
}

/// Sends a token and returns the server's. `rejected` explains an error reply.
async fn exchange(
    connection: &mut Connection,
    token: Vec<u8>,
    rejected: &str,
) -> Result<Option<Bytes>, ConnectError> {
    match connection.request(opcode::SASL, RequestBody::Sasl { token: token.into() }).await {
        Ok(ReplyBody::Sasl(token)) => Ok(token),
        Ok(_) | Err(ClientError::Rejected(_)) => Err(failure(rejected)),
        // Older servers reject credentials by closing the connection.
        Err(ClientError::Connection(reason)) => {
            Err(ConnectError::Unavailable(format!("{reason} during SASL authentication")))
        }
    }
}

fn failure(reason: impl fmt::Display) -> ConnectError {
    ConnectError::AuthFailed(format!("SASL authentication failed: {reason}"))
}

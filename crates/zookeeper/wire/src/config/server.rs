//! The value of a `server.N=…` line (Java: `QuorumPeer.QuorumServer`).
//!
//! ```text
//! host:quorum port:election port[:participant|observer][|another address…][;[client address][;secure client address]]
//! ```
//!
//! Either client address is `[host:]port`. ZooKeeper 3.10 added the secure one.

use super::HostPort;
use super::address::host_and_rest;
use std::fmt;

/// A member's addresses and role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Server {
    /// Peer addresses, sorted by host. More than one requires `multiAddress.enabled`.
    pub addresses: Vec<QuorumAndElectionAddress>,
    /// Whether the server is a non-voting observer.
    pub observer: bool,
    /// The plaintext client address, if specified.
    pub client: Option<HostPort>,
    /// The TLS client address, if specified.
    pub secure_client: Option<HostPort>,
}

/// A server's peer address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct QuorumAndElectionAddress {
    /// The host; an IPv6 address without its brackets.
    pub host: String,
    /// The port on which the leader accepts learners.
    pub quorum_port: u16,
    /// The leader election port.
    pub election_port: u16,
}

/// An invalid value of a `server.N` line. Each variant has the invalid text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ServerError {
    #[error(
        "{0}: expected at most two ';', before the client address and the secure client address"
    )]
    TooManyFields(String),
    #[error("{0}: expected host:port:port, optionally followed by :participant or :observer")]
    InvalidAddress(String),
    #[error("{0}: duplicate address")]
    DuplicateAddress(String),
    #[error("invalid port {0}: expected 0 to 65535")]
    InvalidPort(String),
    #[error("{0}: the quorum port and the election port must differ")]
    EqualPorts(String),
    #[error("invalid role {0}: expected participant or observer")]
    InvalidRole(String),
    #[error("{0}: a server cannot be both participant and observer")]
    ConflictingRoles(String),
}

impl QuorumAndElectionAddress {
    /// The address on which the leader accepts learners.
    pub fn quorum(&self) -> HostPort {
        HostPort { host: self.host.clone(), port: self.quorum_port }
    }

    /// The leader election address.
    pub fn election(&self) -> HostPort {
        HostPort { host: self.host.clone(), port: self.election_port }
    }
}

impl Server {
    /// Parses the value of a `server.N` line.
    pub fn parse(text: &str) -> Result<Server, ServerError> {
        let mut parts = text.split(';');
        let servers = parts.next().unwrap_or_default();
        let client = parse_client(parts.next())?;
        let secure_client = parse_client(parts.next())?;
        if parts.next().is_some() {
            return Err(ServerError::TooManyFields(text.to_owned()));
        }

        let mut addresses = Vec::new();
        let mut observer = None;
        for address in servers.split('|') {
            let (address, declared_observer) = parse_address(address.trim())?;
            if addresses.contains(&address) {
                return Err(ServerError::DuplicateAddress(text.to_owned()));
            }
            addresses.push(address);
            if observer.is_some_and(|observer| {
                declared_observer.is_some_and(|declared| declared != observer)
            }) {
                return Err(ServerError::ConflictingRoles(text.to_owned()));
            }
            observer = observer.or(declared_observer);
        }

        // Order is insignificant, so sort to make equivalent lines compare equal.
        addresses.sort();
        Ok(Server { addresses, observer: observer.unwrap_or(false), client, secure_client })
    }

    /// The plaintext and the TLS client address, as far as they are specified.
    pub fn client_addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.client.iter().chain(&self.secure_client)
    }
}

fn parse_address(text: &str) -> Result<(QuorumAndElectionAddress, Option<bool>), ServerError> {
    let invalid = || ServerError::InvalidAddress(text.to_owned());
    let Some((host, Some(rest))) = host_and_rest(text) else { return Err(invalid()) };
    let mut parts = rest.split(':');
    let (Some(quorum), Some(election), role, None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(invalid());
    };
    let quorum_port = port(quorum)?;
    let election_port = port(election)?;
    if quorum_port == election_port {
        return Err(ServerError::EqualPorts(text.to_owned()));
    }
    let observer = match role.map(|role| role.trim().to_ascii_lowercase()).as_deref() {
        None => None,
        Some("participant") => Some(false),
        Some("observer") => Some(true),
        Some(other) => return Err(ServerError::InvalidRole(other.to_owned())),
    };
    Ok((QuorumAndElectionAddress { host: host.to_owned(), quorum_port, election_port }, observer))
}

/// Parses `port`, `host:port` or an empty field.
fn parse_client(field: Option<&str>) -> Result<Option<HostPort>, ServerError> {
    let Some(text) = field.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    match host_and_rest(text) {
        Some((host, Some(port_text))) => {
            Ok(Some(HostPort { host: host.to_owned(), port: port(port_text)? }))
        }
        _ => Ok(Some(HostPort { host: "0.0.0.0".to_owned(), port: port(text)? })),
    }
}

fn port(text: &str) -> Result<u16, ServerError> {
    text.trim().parse().map_err(|_| ServerError::InvalidPort(text.to_owned()))
}

/// Matches Java's format: addresses are sorted by host, and the role is always included.
impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, address) in self.addresses.iter().enumerate() {
            let separator = if index == 0 { "" } else { "|" };
            write!(f, "{separator}{}:{}", address.quorum(), address.election_port)?;
        }
        f.write_str(if self.observer { ":observer" } else { ":participant" })?;
        match (&self.client, &self.secure_client) {
            (Some(client), Some(secure)) => write!(f, ";{client};{secure}"),
            (Some(client), None) => write!(f, ";{client}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (None, None) => Ok(()),
        }
    }
}

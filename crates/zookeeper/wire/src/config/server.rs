//! The value of a `server.N=…` line (Java: `QuorumPeer.QuorumServer`).
//!
//! ```text
//! host:quorum port:election port[:participant|observer][|another address…][;[client host:]client port]
//! ```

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
    /// The client address, if specified.
    pub client: Option<HostPort>,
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
    pub fn parse(text: &str) -> Result<Server, String> {
        let mut parts = text.split(';');
        let (servers, client) = (parts.next().unwrap_or_default(), parts.next());
        if parts.next().is_some() {
            return Err(format!("{text}: expected at most one ';', before the client address"));
        }
        let mut addresses = Vec::new();
        let mut observer = None;
        for address in servers.split('|') {
            let (address, declared_observer) = parse_address(address.trim())?;
            if addresses.contains(&address) {
                return Err(format!("{text}: duplicate address"));
            }
            addresses.push(address);
            if observer.is_some_and(|observer| declared_observer.is_some_and(|declared| declared != observer)) {
                return Err(format!("{text}: a server cannot be both participant and observer"));
            }
            observer = observer.or(declared_observer);
        }
        // Order is insignificant, so sort to make equivalent lines compare equal.
        addresses.sort();
        let client = client.map(|client| parse_client(client.trim())).transpose()?;
        Ok(Server { addresses, observer: observer.unwrap_or(false), client })
    }
}

fn parse_address(text: &str) -> Result<(QuorumAndElectionAddress, Option<bool>), String> {
    let invalid = || format!("{text}: expected host:port:port, optionally followed by :participant or :observer");
    let Some((host, Some(rest))) = host_and_rest(text) else { return Err(invalid()) };
    let mut parts = rest.split(':');
    let (Some(quorum), Some(election), role, None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
        return Err(invalid());
    };
    let (quorum_port, election_port) = (port(quorum)?, port(election)?);
    if quorum_port == election_port {
        return Err(format!("{text}: the quorum port and the election port must differ"));
    }
    let observer = match role.map(|role| role.trim().to_ascii_lowercase()).as_deref() {
        None => None,
        Some("participant") => Some(false),
        Some("observer") => Some(true),
        Some(other) => return Err(format!("invalid role {other}: expected participant or observer")),
    };
    Ok((QuorumAndElectionAddress { host: host.to_owned(), quorum_port, election_port }, observer))
}

/// Parses `port` or `host:port`.
fn parse_client(text: &str) -> Result<HostPort, String> {
    match host_and_rest(text) {
        Some((host, Some(port_text))) => Ok(HostPort { host: host.to_owned(), port: port(port_text)? }),
        _ => Ok(HostPort { host: "0.0.0.0".to_owned(), port: port(text)? }),
    }
}

fn port(text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| format!("invalid port {text}: expected 0 to 65535"))
}

/// Matches Java's format: addresses are sorted by host, and the role is always included.
impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, address) in self.addresses.iter().enumerate() {
            let separator = if index == 0 { "" } else { "|" };
            write!(f, "{separator}{}:{}", address.quorum(), address.election_port)?;
        }
        f.write_str(if self.observer { ":observer" } else { ":participant" })?;
        match &self.client {
            Some(client) => write!(f, ";{client}"),
            None => Ok(()),
        }
    }
}

//! Hosts and ports in configuration texts.

use std::fmt;
use std::net::IpAddr;

/// A host, by name or address, and a port. The connecting server resolves the name again on every
/// attempt.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct HostPort {
    /// The host; an IPv6 address without its brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Parses `host:port` or `[address]:port`.
    pub fn parse(text: &str) -> Option<HostPort> {
        let (host, rest) = host_and_rest(text)?;
        Some(HostPort { host: host.to_owned(), port: rest?.parse().ok()? })
    }

    /// Whether this is a wildcard address, which other machines cannot connect to.
    pub fn is_wildcard(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
    }

    /// Whether it is a wildcard or loopback address, which means a different socket on each
    /// machine.
    pub fn is_machine_local(&self) -> bool {
        let is_loopback = self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        self.is_wildcard() || is_loopback || self.host.eq_ignore_ascii_case("localhost")
    }
}

/// Encloses IPv6 addresses in brackets (Java: `QuorumServer.delimitedHostString`).
impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Splits `text` into the host, without brackets, and the remainder after the next colon (Java:
/// `ConfigUtils.getHostAndPort`).
pub(super) fn host_and_rest(text: &str) -> Option<(&str, Option<&str>)> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']')?;
            match rest.strip_prefix(':') {
                Some(rest) => (host, Some(rest)),
                None if rest.is_empty() => (host, None),
                None => return None,
            }
        }
        None => match text.split_once(':') {
            Some((host, rest)) => (host, Some(rest)),
            None => (text, None),
        },
    };
    (!host.is_empty()).then_some((host, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_are_bracketed() {
        let parsed = HostPort::parse("[::1]:3888").unwrap();
        assert_eq!((parsed.host.as_str(), parsed.port), ("::1", 3888));
        assert_eq!(parsed.to_string(), "[::1]:3888");
        for invalid in ["", ":1", "a", "a:", "a:1:2", "[::1:3888", "[::1]3888", "a:65536", "a:-1"] {
            assert_eq!(HostPort::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn wildcards_are_detected() {
        assert!(HostPort::parse("0.0.0.0:1").unwrap().is_wildcard());
        assert!(HostPort::parse("[::]:1").unwrap().is_wildcard());
        assert!(!HostPort::parse("localhost:1").unwrap().is_wildcard());
    }
}

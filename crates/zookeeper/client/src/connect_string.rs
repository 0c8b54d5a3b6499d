//! ZooKeeper connect strings: `host:port[,host:port…][/path]`.

use anyhow::{Result, anyhow, bail};
use std::fmt;

const DEFAULT_PORT: &str = "2181";

/// A list of servers and a chroot path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectString {
    pub(super) servers: Vec<String>,
    /// Empty if there is no chroot.
    pub(super) chroot: String,
}

impl ConnectString {
    /// Parses a connect string, which must list at least one server.
    pub(super) fn parse(text: &str) -> Result<ConnectString> {
        let (hosts, chroot) = text.find('/').map_or((text, ""), |at| text.split_at(at));
        let has_port = |host: &str| {
            host.rsplit_once(':')
                .is_some_and(|(before, _)| !before.contains(':') || before.ends_with(']'))
        };
        let server = |host: &str| {
            if has_port(host) { host.to_owned() } else { format!("{host}:{DEFAULT_PORT}") }
        };
        let servers: Vec<String> =
            hosts.split(',').map(str::trim).filter(|host| !host.is_empty()).map(server).collect();
        if servers.is_empty() {
            bail!("no server in connect string {text}: expected HOST:PORT or HOST:PORT/PATH");
        }
        let chroot = chroot.trim_end_matches('/').to_owned();
        if chroot.contains("//") {
            bail!("invalid chroot {chroot}: expected a path such as /a/b");
        }
        Ok(ConnectString { servers, chroot })
    }

    /// Whether one chroot contains the other. Ignores the servers.
    pub(super) fn overlaps(&self, other: &ConnectString) -> bool {
        let contains = |outer: &str, inner: &str| {
            inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        contains(&self.chroot, &other.chroot) || contains(&other.chroot, &self.chroot)
    }

    /// Whether both list an identical server address.
    pub(super) fn shares_server(&self, other: &ConnectString) -> bool {
        self.servers.iter().any(|server| other.servers.contains(server))
    }
}

impl fmt::Display for ConnectString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.servers.join(","), self.chroot)
    }
}

/// Parses one element of `--servers`.
pub(super) fn server(text: &str) -> Result<String> {
    match text.trim() {
        text if text.contains("://") => {
            Err(anyhow!("expected HOST:PORT without a scheme; --tls selects TLS"))
        }
        text if text.contains('/') => Err(anyhow!(
            "expected HOST:PORT without a chroot; prepend the chroot to each path instead"
        )),
        text if text.is_empty() || (text.contains(':') && !text.ends_with(']')) => {
            Ok(text.to_owned())
        }
        host => Ok(format!("{host}:{DEFAULT_PORT}")),
    }
}

/// The host of "host:port", without the brackets of an IPv6 address.
pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_and_chroot_are_optional() {
        for (text, servers, chroot) in [
            ("zoo1", &["zoo1:2181"][..], ""),
            ("a:1,b/c/d", &["a:1", "b:2181"], "/c/d"),
            ("[::1]:5,[::1]/", &["[::1]:5", "[::1]:2181"], ""),
        ] {
            let expected = ConnectString {
                servers: servers.iter().map(|&server| server.to_owned()).collect(),
                chroot: chroot.to_owned(),
            };
            assert_eq!(ConnectString::parse(text).unwrap(), expected);
        }
        assert!(ConnectString::parse("/a").is_err() && ConnectString::parse("a:1/b//c").is_err());
    }

    #[test]
    fn server_has_a_default_port_but_no_scheme_or_chroot() {
        assert_eq!(
            ["zoo1", " a:1", "[::1]"].map(|text| server(text).unwrap()),
            ["zoo1:2181", "a:1", "[::1]:2181"]
        );
        assert!(
            server("http://a:1").unwrap_err().to_string().contains("scheme")
                && server("a:1/kafka").unwrap_err().to_string().contains("chroot")
        );
    }

    #[test]
    fn detects_overlapping_trees() {
        let parse_pair = |one, other| {
            [one, other].map(|text| ConnectString::parse(text).expect("valid connect string"))
        };
        let overlap = |one, other| parse_pair(one, other)[0].overlaps(&parse_pair(one, other)[1]);
        assert!(
            overlap("a:1", "a:1") && overlap("a:1,b:1/x", "b:1/x/y") && overlap("a:1/x/y", "a:1/x")
        );
        assert!(!overlap("a:1/x", "a:1/xy"));
        let [one, other] = parse_pair("a:1,b:1", "b:1/x");
        assert!(one.shares_server(&other) && !one.shares_server(&parse_pair("a:2", "a:2")[0]));
    }
}

//! Host name rules of Go and Java. OpenSSL's matcher fits neither: it rejects `*.etcd`, which
//! Kubernetes services use.

use super::certificate::Certificate;
use super::policy::Policy;
use super::session::IDLE_TIMEOUT;
use super::settings::Settings;
use resolver::Resolver;
use std::io::{Error, ErrorKind, Result};
use std::net::IpAddr;
use tokio::time::timeout;

/// Whether a certificate matches the peer's address, directly or through DNS.
pub(crate) async fn check_address(
    settings: &Settings,
    certificate: &Certificate,
    address: IpAddr,
) -> Result<bool> {
    let policy = settings.policy;
    let address = address.to_canonical();
    // In etcd, a certificate without hosts matches any address.
    if policy == Policy::Go && certificate.hosts() == Default::default()
        || policy.matches_host(certificate, &address.to_string())
    {
        return Ok(true);
    }
    if settings.skip_dns_lookups {
        return Ok(false);
    }
    let lookup = timeout(IDLE_TIMEOUT, policy.resolves_to(certificate, address)).await;
    lookup.map_err(|_| {
        Error::new(ErrorKind::TimedOut, "DNS lookup to verify the peer certificate timed out")
    })
}

impl Policy {
    /// Whether a certificate is valid for a host name or IP address (Go: `VerifyHostname`; Java:
    /// `ZKHostnameVerifier`).
    pub(crate) fn matches_host(self, certificate: &Certificate, host: &str) -> bool {
        let (names, addresses) = certificate.hosts();
        if self == Policy::Java && names.is_empty() && addresses.is_empty() {
            return certificate.common_name().is_some_and(|name| self.matches(&name, host));
        }
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => addresses.contains(&address.to_canonical()),
            Err(_) => names.iter().any(|name| self.matches(name, host)),
        }
    }

    pub(crate) fn matches(self, pattern: &str, host: &str) -> bool {
        let pattern = pattern.to_ascii_lowercase();
        let host = host.to_ascii_lowercase();
        if pattern == host {
            return !host.is_empty();
        }
        let host = host.strip_suffix('.').unwrap_or(&host);
        let Some((prefix, suffix)) = pattern.split_once('*') else { return pattern == host };
        let label = host
            .strip_prefix(prefix)
            .and_then(|rest| rest.strip_suffix(suffix))
            .filter(|label| !label.contains('.'));
        match self {
            Policy::Go => {
                prefix.is_empty()
                    && suffix.starts_with('.')
                    && label.is_some_and(|label| !label.is_empty())
            }
            Policy::Java => label.is_some(),
        }
    }

    /// Whether DNS links one of the certificate's names to the address (etcd: `isHostInDNS`;
    /// ZooKeeper: `ZKTrustManager`).
    async fn resolves_to(self, certificate: &Certificate, peer_ip: IpAddr) -> bool {
        let resolver = Resolver::system();
        // `InetAddress.getHostName` confirms a reverse lookup with a forward one.
        if self == Policy::Java {
            let Ok(name) = resolver.name_of(peer_ip).await else { return false };
            return self.matches_host(certificate, &name)
                && resolver.resolves_to(&[name], peer_ip).await;
        }

        let (wildcards, exact): (Vec<String>, Vec<String>) =
            certificate.hosts().0.into_iter().partition(|name| name.starts_with("*."));
        let is_listed = |name: String| {
            exact.contains(&name) || wildcards.iter().any(|wildcard| name.ends_with(&wildcard[1..]))
        };
        // A silent name must not delay the reverse lookup.
        tokio::select! {
            true = resolver.resolves_to(&exact, peer_ip) => true,
            true = async { resolver.name_of(peer_ip).await.is_ok_and(is_listed) } => true,
            else => false,
        }
    }

    /// Whether Go or Java accepts this server name indication. SNI never selects a certificate.
    pub(crate) fn accepts_server_name(self, name: &[u8]) -> bool {
        let is_host_name =
            name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(byte));
        !name.ends_with(b".") && (self == Policy::Go || is_host_name)
    }

    /// Formats a certificate's hosts for error messages.
    pub(crate) fn describe_hosts(self, certificate: &Certificate) -> String {
        let (names, addresses) = certificate.hosts();
        let names = names.iter().map(|name| name.escape_debug().to_string());
        let all: Vec<String> = names.chain(addresses.iter().map(ToString::to_string)).collect();
        match (self, certificate.common_name()) {
            _ if !all.is_empty() => all.join(", "),
            (Policy::Java, Some(name)) => {
                format!("{name:?} (common name; no subject alternative names)")
            }
            _ => "no hosts (no subject alternative names)".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_like_go_and_java() {
        for (pattern, host, go, java) in [
            ("zk1", "ZK1", true, true),
            ("*.example.org", "zk1.Example.org.", true, true),
            ("*.etcd", "etcd-0.etcd", true, true),
            ("*.example.org", "a.b.example.org", false, false),
            ("*.example.org", "example.org", false, false),
            ("zk*.example.org", "zk1.example.org", false, true),
            ("zk.*.org", "zk.example.org", false, true),
            ("*", "localhost", false, true),
            ("a*a", "a", false, false),
            ("zk1\0.example.org", "zk1", false, false),
        ] {
            assert_eq!(
                [Policy::Go, Policy::Java].map(|policy| policy.matches(pattern, host)),
                [go, java],
                "{pattern} {host}"
            );
        }
    }
}

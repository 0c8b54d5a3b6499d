//! Forward and reverse lookups.

use crate::lookups::{Lookup, LookupError, Lookups};
use dns_lookup::{AddrInfoHints, LookupErrorKind, getaddrinfo, getnameinfo};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Maximum time for which a diagnosis waits for a lookup.
const DIAGNOSIS_DELAY_MAX: Duration = Duration::from_millis(50);

static SYSTEM: LazyLock<Resolver> = LazyLock::new(|| Resolver::new(system_addresses));

/// Resolves names. A host that is an IP address needs no lookup.
pub struct Resolver {
    /// The addresses have port 0. Unlike an `IpAddr`, they keep the scope of a link-local address.
    forward: Lookups<String, Vec<SocketAddr>>,
    reverse: Lookups<IpAddr, String>,
}

impl Resolver {
    /// The resolver of this process, which uses the C library.
    pub fn system() -> &'static Resolver {
        &SYSTEM
    }

    pub(crate) fn new(
        query: impl Fn(&str) -> Result<Vec<SocketAddr>, LookupError> + Send + Sync + 'static,
    ) -> Resolver {
        Resolver {
            forward: Lookups::new(move |host: &String| query(host)),
            reverse: Lookups::new(system_name),
        }
    }

    /// Returns the current addresses of `host`, at least one. The caller applies a timeout.
    pub async fn lookup(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
        Ok(with_port(&self.start(host).wait().await?, port))
    }

    /// Like [`Self::lookup`], outside a runtime.
    pub fn lookup_blocking(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
        Ok(with_port(&self.start(host).wait_blocking()?, port))
    }

    /// Like [`Self::lookup`], but returns the last good answer while DNS is slow or fails.
    pub async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
        Ok(with_port(&self.start(host).wait_or_last_good(|_| true).await?, port))
    }

    /// Whether any of `hosts` resolves to `ip`. A silent name delays only a negative result.
    pub async fn resolves_to(&self, hosts: &[String], ip: IpAddr) -> bool {
        let has_ip =
            |addresses: &Vec<SocketAddr>| addresses.iter().any(|address| address.ip() == ip);
        let mut checks = FuturesUnordered::new();
        for host in hosts {
            checks.push(async move {
                self.start(host).wait_or_last_good(has_ip).await.as_ref().is_ok_and(has_ip)
            });
        }

        while let Some(is_match) = checks.next().await {
            if is_match {
                return true;
            }
        }
        false
    }

    /// Returns the name of `ip` in reverse DNS, or the last good answer while DNS is slow or fails.
    pub async fn name_of(&self, ip: IpAddr) -> Result<String, LookupError> {
        self.reverse.join_or_start(ip).wait_or_last_good(|_| true).await
    }

    /// Returns the current name of `ip` in reverse DNS, outside a runtime.
    pub fn name_of_blocking(&self, ip: IpAddr) -> Result<String, LookupError> {
        self.reverse.join_or_start(ip).wait_blocking()
    }

    /// Whether the lookups of `host` fail or hang. Returns promptly in either case.
    pub async fn is_failing(&self, host: &str) -> bool {
        self.start(host).is_failing(DIAGNOSIS_DELAY_MAX).await
    }

    pub(crate) fn start(&self, host: &str) -> Arc<Lookup<Vec<SocketAddr>>> {
        match host.parse() {
            Ok(ip) => Lookup::finished(Ok(vec![SocketAddr::new(ip, 0)])),
            Err(_) => self.forward.join_or_start(host.to_owned()),
        }
    }
}

/// Sets the port, and removes the duplicates that a hosts file can cause.
pub(crate) fn with_port(addresses: &[SocketAddr], port: u16) -> Vec<SocketAddr> {
    let mut distinct = Vec::new();
    for mut address in addresses.iter().copied() {
        address.set_port(port);
        if !distinct.contains(&address) {
            distinct.push(address);
        }
    }
    distinct
}

fn system_addresses(host: &str) -> Result<Vec<SocketAddr>, LookupError> {
    let hints = AddrInfoHints { socktype: libc::SOCK_STREAM, ..AddrInfoHints::default() };
    let found = getaddrinfo(Some(host), None, Some(hints)).map_err(classify)?;
    let addresses: Vec<SocketAddr> = found.flatten().map(|info| info.sockaddr).collect();
    if addresses.is_empty() {
        Err(LookupError::Denied(format!("{host} has no IP address")))
    } else {
        Ok(addresses)
    }
}

fn system_name(ip: &IpAddr) -> Result<String, LookupError> {
    let (name, _) = getnameinfo(&SocketAddr::new(*ip, 0), libc::NI_NUMERICSERV | libc::NI_NAMEREQD)
        .map_err(classify)?;
    Ok(name.trim_end_matches('.').to_owned())
}

fn classify(error: dns_lookup::LookupError) -> LookupError {
    match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => {
            LookupError::Denied(io::Error::from(error).to_string())
        }
        _ => LookupError::Failed(io::Error::from(error).to_string()),
    }
}

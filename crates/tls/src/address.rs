//! Checks that a peer's certificate matches the host that it connects from, as etcd requires of its members.

use super::certificate::Certificate;
use std::net::{IpAddr, ToSocketAddrs};

/// Whether that is clear without a name server. A certificate without hosts is good anywhere.
pub(crate) fn is_named(certificate: &[u8], from: IpAddr) -> bool {
    Certificate::parse(certificate).is_some_and(|certificate| {
        let (names, addresses) = certificate.hosts();
        (names.is_empty() && addresses.is_empty()) || addresses.contains(&from.to_canonical())
    })
}

/// Asks name servers, and blocks meanwhile.
pub(crate) fn check(certificate: &[u8], from: IpAddr) -> Result<(), String> {
    let Some(certificate) = Certificate::parse(certificate) else { return Err("it is damaged".to_owned()) };
    let (names, addresses) = certificate.hosts();
    let from = from.to_canonical();
    if leads_here(&names, from) {
        return Ok(());
    }
    let all: Vec<String> = names.into_iter().chain(addresses.iter().map(ToString::to_string)).collect();
    Err(format!("its certificate is for {}, and it calls from {from}", all.join(", ")))
}

fn leads_here(names: &[String], from: IpAddr) -> bool {
    let (any, plain): (Vec<&String>, Vec<&String>) = names.iter().partition(|name| name.starts_with("*."));
    let forth =
        |name: &&&String| (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut found| found.any(|found| found.ip() == from));
    if plain.iter().find(forth).is_some() {
        return true;
    }
    let Ok(back) = dns_lookup::lookup_addr(&from) else { return false };
    let back = back.trim_end_matches('.');
    plain.iter().any(|name| name.as_str() == back) || any.iter().any(|name| back.ends_with(&name[1..]))
}

//! Looks up DNS SRV records (RFC 2782) under etcd's naming scheme:
//! `_SERVICE[-ssl][-SUFFIX]._tcp.DOMAIN`.
//!
//! The C library's resolver sends the queries. Like Go's, it follows resolv.conf, and asks the name
//! servers in order.

#[allow(unsafe_code, reason = "FFI to the C library")]
mod resolver;

use simple_dns::Packet;
use simple_dns::rdata::RData;
use std::io::{Error, Result};

/// The service whose records list client ports.
pub const ETCD_CLIENT: &str = "etcd-client";
/// The service whose records list peer ports.
pub const ETCD_SERVER: &str = "etcd-server";

/// One SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The target, without the trailing dot.
    pub host: String,
    pub port: u16,
    /// Lower values are preferred.
    pub priority: u16,
    /// Relative share of the connections among records of equal priority.
    pub weight: u16,
    /// Whether the record belongs to the `-ssl` service.
    pub is_secure: bool,
}

impl Record {
    /// Returns `http://host:port` or `https://host:port`.
    pub fn url(&self) -> String {
        format!("{}://{}:{}", if self.is_secure { "https" } else { "http" }, self.host, self.port)
    }
}

/// Returns the TLS records and then the plaintext records of `service`, each ordered by priority.
/// `suffix` is the value of `--discovery-srv-name`, and may be empty. As in etcd, the lookup fails
/// only if it finds no record of either kind.
pub async fn lookup(service: &str, suffix: &str, domain: &str) -> Result<Vec<Record>> {
    let separator = if suffix.is_empty() { "" } else { "-" };
    let name = |ssl: &str| format!("_{service}{ssl}{separator}{suffix}._tcp.{domain}");
    match tokio::join!(query(name("-ssl"), true), query(name(""), false)) {
        (Err(secure), Err(plain)) => Err(Error::other(format!(
            "error querying DNS SRV records for {secure}, and for {plain}"
        ))),
        (secure, plain) => Ok(secure.into_iter().chain(plain).flatten().collect()),
    }
}

async fn query(name: String, is_secure: bool) -> Result<Vec<Record>> {
    let query = move || {
        let records = resolver::search_srv(&name).and_then(|response| parse(&response, is_secure));
        records.map_err(|error| Error::other(format!("{name}: {error}")))
    };
    tokio::task::spawn_blocking(query).await?
}

fn parse(response: &[u8], is_secure: bool) -> Result<Vec<Record>> {
    let packet = Packet::parse(response)
        .map_err(|error| Error::other(format!("invalid DNS response: {error}")))?;
    let records = packet.answers.into_iter().filter_map(|answer| {
        let RData::SRV(srv) = answer.rdata else { return None };
        let host = srv.target.to_string().trim_end_matches('.').to_owned();
        // The target "." means that the service is not available. Go also skips a target that is
        // not a host name.
        let is_host = !host.is_empty()
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        is_host.then_some(Record {
            host,
            port: srv.port,
            priority: srv.priority,
            weight: srv.weight,
            is_secure,
        })
    });
    let mut records: Vec<Record> = records.collect();
    records.sort_by_key(|record| record.priority);
    if records.is_empty() { Err(Error::other(resolver::NOT_FOUND)) } else { Ok(records) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(answers: &[(u8, &str)]) -> Result<Vec<String>> {
        let mut response = vec![
            0,
            1,
            0x85,
            0x80,
            0,
            1,
            0,
            answers.len() as u8,
            0,
            0,
            0,
            0,
            1,
            b'q',
            0,
            0,
            33,
            0,
            1,
        ];
        for (priority, target) in answers {
            let name = target
                .split('.')
                .flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes()));
            let data: Vec<u8> = [0, *priority, 0, 7, 0, 80].into_iter().chain(name).collect();
            response.extend(
                [0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, data.len() as u8].into_iter().chain(data),
            );
        }
        parse(&response, true).map(|records| records.iter().map(Record::url).collect())
    }

    #[test]
    fn host_names_are_returned_by_priority() {
        let found = urls(&[(2, "b.app_default."), (0, "x/y.test."), (1, "A.test.")]).unwrap();
        assert_eq!(found, ["https://A.test:80", "https://b.app_default:80"]);
        assert_eq!(urls(&[(0, "")]).unwrap_err().to_string(), "no such record");
        assert!(parse(&[0; 5], true).is_err());
    }
}

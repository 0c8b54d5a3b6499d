//! Looks up DNS SRV records (RFC 2782) under etcd's naming scheme: `_SERVICE[-ssl][-SUFFIX]._tcp.DOMAIN`.

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;
use std::io::{Error, Result};
use std::net::Ipv4Addr;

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

/// Returns the TLS records and then the plaintext records of `service`, each ordered by priority. `suffix` is the value of
/// `--discovery-srv-name`, and may be empty. As in etcd, the lookup fails only if it finds no record of either kind.
pub async fn lookup(service: &str, suffix: &str, domain: &str) -> Result<Vec<Record>> {
    // Without a usable resolv.conf, Go and the C library query this host.
    let builder = TokioResolver::builder_tokio().unwrap_or_else(|_| {
        let local = ResolverConfig::from_name_servers(vec![NameServerConfig::udp_and_tcp(Ipv4Addr::LOCALHOST.into())]);
        TokioResolver::builder_with_config(local, TokioRuntimeProvider::default())
    });
    lookup_with(&builder.build().map_err(Error::other)?, service, suffix, domain).await
}

async fn lookup_with(resolver: &TokioResolver, service: &str, suffix: &str, domain: &str) -> Result<Vec<Record>> {
    let separator = if suffix.is_empty() { "" } else { "-" };
    let name = |ssl: &str| format!("_{service}{ssl}{separator}{suffix}._tcp.{domain}");
    match tokio::join!(query(resolver, name("-ssl"), true), query(resolver, name(""), false)) {
        (Err(secure), Err(plain)) => Err(Error::other(format!("error querying DNS SRV records for {secure}, and for {plain}"))),
        (secure, plain) => Ok(secure.into_iter().chain(plain).flatten().collect()),
    }
}

async fn query(resolver: &TokioResolver, name: String, is_secure: bool) -> Result<Vec<Record>> {
    let answers = match resolver.srv_lookup(name.as_str()).await {
        Ok(response) => response.answers().to_vec(),
        Err(error) if error.is_no_records_found() => Vec::new(),
        Err(error) => return Err(Error::other(format!("{name}: {error}"))),
    };
    let records = answers.into_iter().filter_map(|answer| match answer.data {
        // The target "." means that the service is not available.
        RData::SRV(srv) if !srv.target.is_root() => {
            let host = srv.target.to_ascii().trim_end_matches('.').to_owned();
            Some(Record { host, port: srv.port, priority: srv.priority, weight: srv.weight, is_secure })
        }
        _ => None,
    });
    let mut records: Vec<Record> = records.collect();
    records.sort_by_key(|record| record.priority);
    if records.is_empty() { Err(Error::other(format!("{name}: no such record"))) } else { Ok(records) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::UdpSocket;

    fn encode_name(name: &str) -> Vec<u8> {
        name.split('.').flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes())).collect()
    }

    /// Starts a DNS server with records of name, priority and target, and returns a resolver that queries it.
    async fn resolver(zone: &'static [(&str, u8, &str)]) -> TokioResolver {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let mut server = NameServerConfig::udp(Ipv4Addr::LOCALHOST.into());
        server.connections[0].port = socket.local_addr().unwrap().port();
        tokio::spawn(async move {
            let mut request = [0; 512];
            while let Ok((_, client)) = socket.recv_from(&mut request).await {
                let name_end = 13 + request[12..].iter().position(|&byte| byte == 0).unwrap();
                let answers = zone.iter().filter(|(name, ..)| encode_name(name) == request[12..name_end]);
                let mut response = request[..name_end + 4].to_vec();
                response[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, answers.clone().count() as u8, 0, 0, 0, 0]);
                for &(_, priority, target) in answers {
                    let data = [vec![0, priority, 0, 7, 0, 80], encode_name(target)].concat();
                    response.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, data.len() as u8]);
                    response.extend(data);
                }
                socket.send_to(&response, client).await.unwrap();
            }
        });
        let config = ResolverConfig::from_name_servers(vec![server]);
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).build().unwrap()
    }

    #[tokio::test]
    async fn finds_tls_and_plaintext_records_under_etcds_names() {
        let resolver = resolver(&[
            ("_etcd-client._tcp.site.test.", 2, "b.site.test."),
            ("_etcd-client._tcp.site.test.", 1, "A.site.test."),
            ("_etcd-client-ssl._tcp.site.test.", 3, "c.site.test."),
            ("_etcd-client-ssl-blue._tcp.site.test.", 0, "d.site.test."),
            ("_etcd-server._tcp.site.test.", 0, ""),
        ])
        .await;
        let urls = async |service: &str, suffix: &str| {
            let records = lookup_with(&resolver, service, suffix, "site.test").await;
            records.map(|records| records.iter().map(Record::url).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(urls(ETCD_CLIENT, "").await.unwrap(), "https://c.site.test:80 http://A.site.test:80 http://b.site.test:80");
        assert_eq!(urls(ETCD_CLIENT, "blue").await.unwrap(), "https://d.site.test:80");
        let error = urls(ETCD_SERVER, "").await.unwrap_err().to_string();
        assert!(error.ends_with("_etcd-server._tcp.site.test: no such record"), "{error}");
    }
}

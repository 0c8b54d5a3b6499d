//! Queries to one client port.

use super::{SrvrOutput, parse_response};
use crate::encryption::Transport;
use crate::{ConnectionArgs, SESSION_TIMEOUT, Session};
use anyhow::{Result, anyhow};
use health::{ClusterFacts, Contact, Member, MemberFacts, Product};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use zookeeper_health::{EnsembleReport, members};
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::words::FACTS_REQUEST;

/// Default timeout for one query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: u64 = 4 << 20;
/// The response to `srvr` from a server without a leader, and from a leader with `leaderServes=no`.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";
const CLOSED: &str = "the server closed the connection: it may be at a connection limit";
/// The first byte of an alert record (RFC 8446 §5.1).
const TLS_ALERT: char = '\x15';

pub(crate) struct Probe {
    pub(super) address: String,
    pub(super) contact: Contact,
    pub(super) srvr: Result<SrvrOutput>,
    /// Whether a process accepted the connection, even if it then closed it or failed the TLS
    /// handshake.
    pub(super) is_listening: bool,
    /// `None` from Java, or if the request failed.
    pub(super) report: Option<EnsembleReport>,
}

/// Queries the servers concurrently, so that their zxids are comparable.
pub(crate) async fn probe_all(addresses: &[String], args: &ConnectionArgs) -> Vec<Probe> {
    let start = |address: &String| {
        tokio::spawn(Probe::run(address.clone(), args.security.transport.clone(), time_limit(args)))
    };
    let mut probes = Vec::new();
    for task in addresses.iter().map(start).collect::<Vec<_>>() {
        probes.push(task.await.expect("a probe does not panic"));
    }
    probes
}

impl Probe {
    async fn run(address: String, transport: Transport, limit: Duration) -> Probe {
        let response = exchange(&address, &transport, b"srvr", limit).await;
        let failure = response.as_ref().err().map_or(Contact::Unknown, failed_contact);
        let is_listening = response
            .as_ref()
            .err()
            .is_none_or(|error| is_closed(error) || tls::is_rejection(error));
        let is_not_serving =
            response.as_ref().is_ok_and(|text| text.lines().next() == Some(NOT_SERVING));
        // A TLS server closes a plaintext connection, with or without an alert.
        let srvr = match response
            .as_ref()
            .map_or_else(is_closed, |text| text.is_empty() || text.starts_with(TLS_ALERT))
        {
            true if matches!(transport, Transport::Plaintext) => {
                Err(anyhow!("{CLOSED}, or require TLS (--tls, --cacert, --cert, --key)"))
            }
            true => Err(anyhow!("{CLOSED}; is this a secureClientPort?")),
            false => parse_response(response),
        };
        let may_report = srvr.as_ref().map_or(is_not_serving, |srvr| srvr.is_quorate);
        let text = if may_report {
            exchange(&address, &transport, FACTS_REQUEST, limit).await.ok()
        } else {
            None
        };
        let contact = if may_report || srvr.is_ok() { Contact::Responded } else { failure };
        Probe {
            address,
            contact,
            srvr,
            is_listening,
            report: text.and_then(|text| serde_json::from_str(&text).ok()),
        }
    }

    /// The table's text for a server that reports no mode.
    pub(super) fn condition(&self) -> &'static str {
        match self.contact {
            Contact::Responded => "not serving",
            _ if self.is_listening => "unknown",
            _ => "down",
        }
    }

    /// Finds the id and the membership of a server that sends no report. Without further
    /// four-letter words, only a session reveals them: its id begins with the server's.
    pub(super) async fn identify(&self, args: &ConnectionArgs) -> Option<EnsembleReport> {
        let read_config = async {
            let mut connection =
                crate::open(&self.address, args, SESSION_TIMEOUT, &Session::default(), 0)
                    .await
                    .ok()?;
            let session = connection.session().id;
            let config = connection.data("/zookeeper/config", false).await;
            connection.close().await;
            let ensemble: Ensemble = std::str::from_utf8(&config.ok()?.0?).ok()?.parse().ok()?;
            let id = ensemble.servers.keys().find(|id| id.0 as u8 == session.to_be_bytes()[0])?.0;
            Some((id, ensemble))
        };
        let (id, ensemble) = match self.srvr.as_ref().ok()?.mode.as_str() {
            "standalone" => (1, Ensemble::default()),
            "read-only" => return None,
            _ => timeout(time_limit(args), read_config).await.ok()??,
        };
        let cluster = ClusterFacts::new(Product::ZooKeeper, members(&ensemble, id));
        Some(EnsembleReport {
            id,
            membership: ensemble.to_string(),
            ports: Default::default(),
            cluster,
        })
    }

    /// Records the result of `srvr`, unless the member has sent its own report.
    pub(super) fn describe(&self, member: &mut Member) {
        if has_report(member)
            || self.contact == Contact::Unknown
            || member.facts.is_some() && self.srvr.is_err()
        {
            return;
        }
        member.contact = self.contact;
        let Ok(srvr) = &self.srvr else { return };
        let zxid = u64::from_str_radix(srvr.zxid.trim_start_matches("0x"), 16).ok();
        let leader = match srvr.mode.as_str() {
            "leader" | "standalone" => Some(member.id.clone()),
            "read-only" => None,
            _ => Some(String::new()),
        };
        member.version = Some(if srvr.is_quorate {
            zookeeper_health::WITHOUT_REPORTS.to_owned()
        } else {
            format!("ZooKeeper {}", srvr.version)
        });
        let term = zxid.unwrap_or(0) >> 32;
        let is_read_only = leader.is_none();
        member.facts = Some(MemberFacts {
            leader,
            term,
            applied: zxid,
            is_read_only,
            ..MemberFacts::default()
        });
    }
}

/// Whether the member's facts are from its own report, rather than from `srvr`.
pub(super) fn has_report(member: &Member) -> bool {
    member.facts.as_ref().is_some_and(|facts| facts.sync.is_some())
}

pub(super) fn time_limit(args: &ConnectionArgs) -> Duration {
    args.timeout.unwrap_or(QUERY_TIMEOUT)
}

fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof
    )
}

/// A failed name lookup or TLS handshake says nothing about the server's health.
pub(super) fn failed_contact(error: &io::Error) -> Contact {
    match error.kind() {
        ErrorKind::ConnectionRefused => Contact::Failed,
        ErrorKind::TimedOut | ErrorKind::HostUnreachable => Contact::TimedOut,
        _ => Contact::Unknown,
    }
}

pub(super) async fn exchange(
    address: &str,
    transport: &Transport,
    request: &[u8],
    limit: Duration,
) -> io::Result<String> {
    let exchange = async {
        let mut stream = transport.connect(address).await?;
        stream.write_all(request).await?;
        // As Java's FourLetterWordMain does. A TLS port would otherwise wait for the fifth byte of
        // a record header.
        if request == b"srvr" && matches!(transport, Transport::Plaintext) {
            stream.shutdown().await?;
        }
        let mut response = String::new();
        stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
        Ok(response)
    };
    let timed_out = |_| {
        io::Error::new(ErrorKind::TimedOut, format!("no response within {} ms", limit.as_millis()))
    };
    timeout(limit, exchange).await.map_err(timed_out)?
}

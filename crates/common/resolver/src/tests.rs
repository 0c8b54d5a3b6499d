//! Tests on a scripted name server and network.

use crate::lookups::{NAMES_MAX, PENDING_MAX};
use crate::{LookupError, Resolver, accept_any, local_addresses, split_host_port};
use futures_util::FutureExt;
use std::collections::HashMap;
use std::future::pending;
use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::{Arc, Condvar, Mutex};
use tokio::net::{TcpListener, TcpStream};

const OLD: &str = "192.0.2.1";
const NEW: &str = "192.0.2.2";
const IPV6: &str = "2001:db8::1";

type Answer = std::result::Result<Vec<SocketAddr>, LookupError>;

/// A name server. A query hangs until its name has an answer.
#[derive(Default)]
struct Dns {
    answers: Mutex<HashMap<String, Answer>>,
    changed: Condvar,
    queries: Mutex<Vec<String>>,
}

impl Dns {
    fn start() -> (Arc<Dns>, Resolver) {
        let dns = Arc::new(Dns::default());
        let server = dns.clone();
        let resolver = Resolver::new(move |host| {
            server.queries.lock().unwrap().push(host.to_owned());
            server
                .changed
                .wait_while(server.answers.lock().unwrap(), |answers| !answers.contains_key(host))
                .unwrap()[host]
                .clone()
        });
        (dns, resolver)
    }

    /// Starts with the name "peer", which has resolved to `OLD` once.
    async fn with_known_peer() -> (Arc<Dns>, Resolver) {
        let (dns, resolver) = Dns::start();
        dns.set("peer", Ok(addresses(&[OLD])));
        resolver.lookup("peer", 1).await.unwrap();
        (dns, resolver)
    }

    fn set(&self, host: &str, answer: Answer) {
        self.answers.lock().unwrap().insert(host.to_owned(), answer);
        self.changed.notify_all();
    }

    fn silence(&self, host: &str) {
        self.answers.lock().unwrap().remove(host);
    }
}

fn addresses(ips: &[&str]) -> Vec<SocketAddr> {
    ips.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), 1)).collect()
}

fn failed() -> Answer {
    Err(LookupError::Failed("failed".to_owned()))
}

fn denied() -> Answer {
    Err(LookupError::Denied("denied".to_owned()))
}

/// Dials "peer", and returns the IP address that accepted. `respond` returns `None` for a silent
/// address.
async fn dial(resolver: &Resolver, respond: impl Fn(&str) -> Option<Result<()>>) -> Result<String> {
    let attempt = |address: SocketAddr| {
        let ip = address.ip().to_string();
        let response = respond(&ip);
        async move {
            if let Some(response) = response { response.map(|()| ip) } else { pending().await }
        }
    };
    resolver.connect_any(&[("peer", 1)], attempt).await
}

fn accept(_: &str) -> Option<Result<()>> {
    Some(Ok(()))
}

fn refuse(_: &str) -> Option<Result<()>> {
    Some(Err(ErrorKind::ConnectionRefused.into()))
}

#[tokio::test]
async fn abandoned_dials_share_one_lookup_that_delays_no_other_name() {
    let (dns, resolver) = Dns::start();
    for _ in 0..100 {
        assert!(dial(&resolver, accept).now_or_never().is_none());
    }
    dns.set("other", Ok(addresses(&[NEW])));
    assert_eq!(resolver.lookup("other", 1).await, Ok(addresses(&[NEW])));

    let lookup = resolver.start("peer");
    dns.set("peer", Ok(addresses(&[OLD])));
    lookup.wait().await.unwrap();
    assert_eq!(dns.queries.lock().unwrap().iter().filter(|host| *host == "peer").count(), 1);

    dns.silence("peer");
    assert_eq!(dial(&resolver, accept).await.unwrap(), OLD, "the answer outlives the dials");
}

#[tokio::test]
async fn last_good_answer_is_dialed_but_its_refusal_is_not_reported() {
    let (dns, resolver) = Dns::with_known_peer().await;
    for answer in [failed(), denied()] {
        dns.set("peer", answer);
        assert_eq!(dial(&resolver, accept).await.unwrap(), OLD);
        assert_eq!(dial(&resolver, refuse).await.unwrap_err().kind(), ErrorKind::Other);
        assert!(resolver.lookup("peer", 1).await.is_err());
        assert!(resolver.is_failing("peer").await);
    }
    assert!(
        dial(&resolver, |_| None).await.is_err(),
        "a denied name's silent address must not hold up the dial"
    );

    dns.set("peer", Ok(addresses(&[OLD])));
    assert_eq!(dial(&resolver, refuse).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn late_answer_replaces_the_last_good_one_during_a_dial() {
    for old_response in [refuse, |_: &str| None] {
        let (dns, resolver) = Dns::with_known_peer().await;
        dns.silence("peer");
        let respond = |ip: &str| {
            dns.set("peer", Ok(addresses(&[NEW])));
            if ip == OLD { old_response(ip) } else { accept(ip) }
        };
        assert_eq!(dial(&resolver, respond).await.unwrap(), NEW);
    }
}

#[tokio::test]
async fn families_alternate_past_silent_addresses_and_refused_ones_are_retried() {
    let (dns, resolver) = Dns::start();
    dns.set("peer", Ok(addresses(&[IPV6, "2001:db8::2", OLD])));
    let tried = Mutex::new(Vec::new());
    let respond = |ip: &str| {
        let mut tried = tried.lock().unwrap();
        tried.push(ip.to_owned());
        match ip {
            OLD if tried.len() == 2 => refuse(ip),
            OLD => accept(ip),
            _ => None,
        }
    };
    assert_eq!(dial(&resolver, respond).await.unwrap(), OLD);
    assert_eq!(tried.lock().unwrap()[..2], [IPV6, OLD]);
}

#[tokio::test]
async fn refusal_needs_every_usable_address() {
    let (dns, resolver) = Dns::start();
    dns.set("peer", Ok(addresses(&[IPV6, OLD])));
    for (ipv6_error, expected) in [
        (ErrorKind::TimedOut, ErrorKind::TimedOut),
        (ErrorKind::AddrNotAvailable, ErrorKind::ConnectionRefused),
    ] {
        let respond = |ip: &str| if ip == IPV6 { Some(Err(ipv6_error.into())) } else { refuse(ip) };
        assert_eq!(dial(&resolver, respond).await.unwrap_err().kind(), expected);
    }
}

#[tokio::test]
async fn silent_name_does_not_block_the_next_target() {
    let (_dns, resolver) = Dns::start();
    let connected =
        resolver.connect_any(&[("peer", 1), (NEW, 1)], |address| async move { Ok(address) }).await;
    assert_eq!([connected.unwrap()], addresses(&[NEW])[..]);
}

#[tokio::test]
async fn host_is_recognized_while_dns_is_down_but_not_after_a_denial() {
    let (dns, resolver) = Dns::with_known_peer().await;
    let hosts = ["silent".to_owned(), "peer".to_owned()];
    let ip = OLD.parse().unwrap();
    dns.silence("peer");
    assert!(resolver.resolves_to(&hosts, ip).await);

    let lookup = resolver.start("peer");
    dns.set("peer", denied());
    lookup.wait().await.unwrap_err();
    dns.set("peer", failed());
    assert!(!resolver.resolves_to(&hosts[1..], ip).await);
}

#[tokio::test]
async fn flood_of_names_is_bounded_and_spares_known_ones() {
    let (dns, resolver) = Dns::with_known_peer().await;
    dns.set("name0", failed());
    resolver.lookup("name0", 1).await.unwrap_err();
    dns.silence("name0");
    for name in (1..=NAMES_MAX).map(|number| format!("name{number}")) {
        dns.set(&name, failed());
        resolver.lookup(&name, 1).await.unwrap_err();
    }
    assert!(!resolver.is_failing("name0").await, "the oldest failure is forgotten");

    let started = (0..2 * PENDING_MAX)
        .filter(|number| resolver.start(&format!("silent{number}")).result().is_none());
    assert_eq!(started.count(), PENDING_MAX - 1);
    dns.set("peer", failed());
    assert_eq!(dial(&resolver, accept).await.unwrap(), OLD);
}

#[tokio::test]
async fn every_local_address_is_selected_and_served() {
    let selected = local_addresses(addresses(&[IPV6, "fe80::1", "127.0.0.1", OLD, "127.0.0.2"]));
    assert_eq!(selected, addresses(&["127.0.0.1", "127.0.0.2"]));
    assert_eq!(local_addresses(addresses(&[IPV6, OLD])), addresses(&[OLD]));

    let listeners = [
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    ];
    let client = TcpStream::connect(listeners[1].local_addr().unwrap()).await.unwrap();
    assert_eq!(accept_any(&listeners).await.unwrap().1, client.local_addr().unwrap());
}

#[test]
fn host_and_port_are_split() {
    assert_eq!(
        ["peer:1", "[::1]:2", "peer"].map(|text| split_host_port(text).ok()),
        [Some(("peer", 1)), Some(("::1", 2)), None]
    );
}

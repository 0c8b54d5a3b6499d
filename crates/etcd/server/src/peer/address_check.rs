//! Determines which process is serving at a member's advertised address ([`consensus::AddressProbeResult`]).

use super::http::HttpClient;
use super::identity::{Identity, incarnation};
use crate::net::address::{Endpoint, resolve};
use bytes::Bytes;
use consensus::{AddressProbeResult, NodeId};
use etcd_wire::url::{Url, authority};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::Empty;
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use identity::Probe::{self as Outcome, Sent, Unresolved};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// How long an incoming request waits for a probe. A slower probe continues, and admits one of the caller's retries.
const CALLER_WAIT: Duration = Duration::from_secs(1);
/// Time from the start of a probe after which its result is discarded. It exceeds what Go etcd allows by default for a dial, a TLS
/// handshake and a response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// Limit for concurrent probes of one member. Only callers that disconnect before [`CALLER_WAIT`] can reach it.
const PROBES_MAX: usize = 32;
/// Lifetime of a cached result. A process opens its streams together, and a duplicate retries continually.
const CACHE_TTL: Duration = Duration::from_millis(100);
/// Not a valid etcd stream path. Every Quorate release rejects it and identifies its process in the response headers.
const PROBE_PATH: &str = "/raft/stream/who";

/// A caller that retries for this long while the member's address is unresponsive cannot be a member that died just after
/// connecting.
const PERSISTENT_CALLER_THRESHOLD: Duration = Duration::from_secs(2);

const UNKNOWN: Outcome = Sent(AddressProbeResult::Unknown);

/// The parameters of a probe.
pub(crate) struct Probe {
    pub(crate) client: HttpClient,
    pub(crate) prober: Identity,
    pub(crate) peer: NodeId,
    pub(crate) urls: Vec<Url>,
    /// The address to which they led when the peer was last connected.
    pub(crate) last_address: Option<SocketAddr>,
    /// The incarnation that the link to the peer has.
    pub(crate) linked: u64,
}

#[derive(Debug, Default)]
struct Probes {
    /// The results are outdated once the link has another incarnation than this.
    linked: u64,
    last: Option<(Instant, Outcome)>,
    /// Each returns its start time and its result.
    running: JoinSet<(Instant, Outcome)>,
}

impl Probes {
    /// Waits for the probe that started at `newest`, or for an earlier one that may admit `caller`.
    async fn result(&mut self, newest: Instant, caller: u64) -> Outcome {
        while let Some(Ok((started, result))) = self.running.join_next().await {
            if started == newest && result != UNKNOWN {
                // The earlier probes are outdated.
                self.running = JoinSet::new();
            }
            let may_admit = result == Sent(AddressProbeResult::Process(caller)) || result == Unresolved;
            if started == newest || (may_admit && started.elapsed() < PROBE_TIMEOUT) {
                return result;
            }
        }
        UNKNOWN
    }
}

/// Probes one member's address, for one request at a time.
#[derive(Debug, Default)]
pub(crate) struct AddressCheck {
    probes: tokio::sync::Mutex<Probes>,
    /// The last incarnation rejected while the member's address was unresponsive, and the time of its first rejection.
    unverified_caller: Mutex<Option<(u64, Instant)>>,
}

impl AddressCheck {
    /// Probes the URLs over new connections, since a pooled one may lead to a dead process.
    pub(crate) async fn probe(&self, probe: Probe, caller: u64) -> Outcome {
        let mut probes = self.probes.lock().await;
        if probes.linked != probe.linked {
            (probes.linked, probes.running) = (probe.linked, JoinSet::new());
        }
        if let Some((_, result)) = probes.last.filter(|(probed_at, _)| probed_at.elapsed() < CACHE_TTL) {
            return result;
        }
        let started = Instant::now();
        if probes.running.len() < PROBES_MAX {
            probes.running.spawn(async move { (started, timeout(PROBE_TIMEOUT, probe_urls(&probe)).await.unwrap_or(UNKNOWN)) });
        }
        let result = timeout(CALLER_WAIT, probes.result(started, caller)).await.unwrap_or(UNKNOWN);
        probes.last = Some((Instant::now(), result));
        result
    }

    /// Returns whether `caller` has kept retrying while the member's address is unresponsive.
    pub(crate) fn is_persistent(&self, caller: u64) -> bool {
        let mut unverified_caller = self.unverified_caller.lock().expect("lock poisoned");
        let since = match *unverified_caller {
            Some((process, since)) if process == caller => since,
            _ => Instant::now(),
        };
        *unverified_caller = Some((caller, since));
        since.elapsed() >= PERSISTENT_CALLER_THRESHOLD
    }
}

/// Probes all URLs concurrently, so that an unreachable network does not hide a response on another.
async fn probe_urls(probe: &Probe) -> Outcome {
    let probes = FuturesUnordered::new();
    for url in &probe.urls {
        probes.push(probe_url(probe, url));
    }
    first_process(probes).await
}

async fn probe_url(probe: &Probe, url: &Url) -> Outcome {
    let Ok(endpoints) = resolve(url).await else { return probe_last_address(probe, url).await };
    let probes = FuturesUnordered::new();
    for endpoint in endpoints {
        probes.push(async move { Sent(probe_endpoint(probe, url, endpoint).await) });
    }
    first_process(probes).await
}

/// Lets a member restart in place while DNS is down, or publishes only healthy members.
async fn probe_last_address(probe: &Probe, url: &Url) -> Outcome {
    let Some(address) = probe.last_address else { return Unresolved };
    match timeout(CALLER_WAIT / 2, probe_endpoint(probe, url, Endpoint::Tcp(address))).await {
        Ok(result @ AddressProbeResult::Process(_)) => Sent(result),
        _ => Unresolved,
    }
}

/// Returns the first process identified. Reports that nothing is listening only if all probes agree.
async fn first_process(mut probes: FuturesUnordered<impl Future<Output = Outcome>>) -> Outcome {
    let mut combined = Sent(AddressProbeResult::NO_LISTENER);
    while let Some(result) = probes.next().await {
        match result {
            Sent(AddressProbeResult::Process(_)) => return result,
            UNKNOWN | Unresolved if combined != Unresolved => combined = result,
            _ => {}
        }
    }
    combined
}

async fn probe_endpoint(probe: &Probe, url: &Url, endpoint: Endpoint) -> AddressProbeResult {
    let socket = match endpoint.connect().await {
        Ok(socket) => socket,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => return AddressProbeResult::NO_LISTENER,
        Err(_) => return AddressProbeResult::Unknown,
    };
    let Ok(stream) = probe.client.wrap_socket(url, socket).await else { return AddressProbeResult::Unknown };
    let Ok((mut sender, connection)) = http1::handshake(TokioIo::new(stream)).await else { return AddressProbeResult::Unknown };
    let request =
        Request::get(format!("{PROBE_PATH}/{}", probe.prober.me)).header(HOST, authority(url)).body(Empty::<Bytes>::new());
    let Ok(mut request) = request else { return AddressProbeResult::Unknown };
    probe.prober.add_pod(request.headers_mut());
    let mut response = pin!(sender.send_request(request));
    // The response may still be buffered when the connection closes.
    let response = tokio::select! {
        response = &mut response => response,
        _ = connection => response.await,
    };
    // A stale DNS record can lead to an unrelated pod, which says nothing about the member.
    let response = response.ok().filter(|response| !probe.prober.is_other_responder(response.headers(), probe.peer));
    match response.map(|response| incarnation(response.headers())) {
        Some(0) | None => AddressProbeResult::Unknown,
        Some(incarnation) => AddressProbeResult::Process(incarnation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, Ipv4Addr};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    async fn probe_host(host: &str, port: u16) -> AddressProbeResult {
        let url = Url::parse(&format!("http://{host}:{port}")).unwrap();
        let Sent(result) = check(&[url], None).await else { panic!("{host} does not resolve") };
        result
    }

    async fn check(urls: &[Url], last_address: Option<SocketAddr>) -> Outcome {
        let prober = Identity::new(NodeId(1), 0xc1, 7, (&[], 0), &[]);
        let probe = Probe { client: client(), prober, peer: NodeId(0xb), urls: urls.to_vec(), last_address, linked: 0 };
        AddressCheck::default().probe(probe, 42).await
    }

    fn client() -> HttpClient {
        HttpClient::new(
            tls::Connector::new(tls::Settings::default(), None).expect("default settings read no files"),
            PROBE_TIMEOUT,
        )
    }

    /// Serves one request with the given response headers. Returns the port.
    async fn serve_once(headers: &'static str) -> u16 {
        let listener = TcpListener::bind((LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let _ = socket.read(&mut [0; 1024]).await;
            let response = format!("HTTP/1.1 412 Precondition Failed\r\n{headers}content-length: 0\r\n\r\n");
            socket.write_all(response.as_bytes()).await.unwrap();
        });
        port
    }

    #[tokio::test]
    async fn probe_returns_the_incarnation() {
        assert_eq!(
            probe_host("127.0.0.1", serve_once("x-quorate-incarnation: 2a\r\n").await).await,
            AddressProbeResult::Process(42)
        );
        assert_eq!(
            probe_host("127.0.0.1", serve_once("").await).await,
            AddressProbeResult::Unknown,
            "a Go member or an unrelated server"
        );
        let listener = TcpListener::bind((LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        drop(listener);
        assert_eq!(probe_host("127.0.0.1", port).await, AddressProbeResult::NO_LISTENER);
    }

    #[tokio::test]
    async fn process_of_another_member_or_cluster_does_not_count() {
        for (headers, is_member) in [
            ("x-quorate-incarnation: 2a\r\nx-etcd-cluster-id: c1\r\nx-quorate-member: b\r\n", true),
            ("x-quorate-incarnation: 2a\r\nx-etcd-cluster-id: c1\r\nx-quorate-member: c\r\n", false),
            ("x-quorate-incarnation: 2a\r\nx-etcd-cluster-id: c2\r\nx-quorate-member: b\r\n", false),
        ] {
            assert_eq!(probe_host("127.0.0.1", serve_once(headers).await).await.is_process(42), is_member, "{headers}");
        }
    }

    #[tokio::test]
    async fn late_result_admits_the_caller_unless_another_process_has_connected() {
        for (linked, is_admitted) in [(0, true), (43, false)] {
            let (check, started) = (AddressCheck::default(), Instant::now());
            check.probes.lock().await.running.spawn(async move { (started, Sent(AddressProbeResult::Process(42))) });
            let prober = Identity::new(NodeId(1), 0xc1, 7, (&[], 0), &[]);
            let probe = Probe { client: client(), prober, peer: NodeId(0xb), urls: Vec::new(), last_address: None, linked };
            assert_eq!(check.probe(probe, 42).await == Sent(AddressProbeResult::Process(42)), is_admitted);
        }
    }

    #[tokio::test]
    async fn unresolvable_name_falls_back_to_its_last_address() {
        // Too long for a DNS label, so no name server is queried.
        let url = Url::parse(&format!("http://{}:2380", "m".repeat(64))).unwrap();
        assert_eq!(check(std::slice::from_ref(&url), None).await, Unresolved);
        let port = serve_once("x-quorate-incarnation: 2a\r\n").await;
        assert_eq!(check(&[url], Some((LOCALHOST, port).into())).await, Sent(AddressProbeResult::Process(42)));
    }

    #[tokio::test]
    async fn unresponsive_url_does_not_hide_other_urls() {
        let silent = TcpListener::bind((LOCALHOST, 0)).await.unwrap();
        let ports = [silent.local_addr().unwrap().port(), serve_once("x-quorate-incarnation: 2a\r\n").await];
        let urls = ports.map(|port| Url::parse(&format!("http://127.0.0.1:{port}")).unwrap());
        assert_eq!(check(&urls, None).await, Sent(AddressProbeResult::Process(42)));
    }
}

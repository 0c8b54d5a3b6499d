//! Determines which process is serving at a member's advertised address ([`consensus::AddressProbeResult`]).

use super::http::HttpClient;
use super::identity::incarnation;
use crate::net::address::{Endpoint, resolve};
use bytes::Bytes;
use consensus::{AddressProbeResult, NodeId};
use etcd_wire::url::{Address, Url, authority};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::Empty;
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for a probe. The incoming request is blocked meanwhile.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Lifetime of a cached result. A process opens its streams together, and a duplicate retries continually.
const CACHE_TTL: Duration = Duration::from_millis(100);
/// Not a valid etcd stream path. Every Quorate release rejects it and identifies its process in the response headers.
const PROBE_PATH: &str = "/raft/stream/who";

/// A caller that retries for this long while the member's address is unresponsive cannot be a member that died just after
/// connecting.
const PERSISTENT_CALLER_THRESHOLD: Duration = Duration::from_secs(2);

/// Probes one member's address, one probe at a time.
#[derive(Debug, Default)]
pub(crate) struct AddressCheck {
    last: tokio::sync::Mutex<Option<(Instant, AddressProbeResult)>>,
    /// The last incarnation rejected while the member's address was unresponsive, and the time of its first rejection.
    unverified_caller: Mutex<Option<(u64, Instant)>>,
}

impl AddressCheck {
    /// Probes `urls` over new connections, since a pooled one may lead to a dead process. If a host name does not resolve, probes
    /// the address from `fallback_ip`, if any.
    pub(crate) async fn probe(
        &self,
        client: &HttpClient,
        urls: &[Url],
        fallback_ip: impl FnOnce() -> Option<IpAddr>,
        me: NodeId,
    ) -> AddressProbeResult {
        let mut last = self.last.lock().await;
        if let Some((_, result)) = last.filter(|(probed_at, _)| probed_at.elapsed() < CACHE_TTL) {
            return result;
        }
        let result = timeout(PROBE_TIMEOUT, probe(client, urls, fallback_ip(), me)).await.unwrap_or(AddressProbeResult::Unknown);
        *last = Some((Instant::now(), result));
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
async fn probe(client: &HttpClient, urls: &[Url], fallback_ip: Option<IpAddr>, me: NodeId) -> AddressProbeResult {
    let probes = FuturesUnordered::new();
    for url in urls {
        probes.push(probe_url(client, url, fallback_ip, me));
    }
    first_process(probes).await
}

async fn probe_url(client: &HttpClient, url: &Url, fallback_ip: Option<IpAddr>, me: NodeId) -> AddressProbeResult {
    // Kubernetes may publish a pod's DNS name only once it is ready, and a member is not ready until its peers accept it. In that
    // case, probe the advertised port at the caller's IP address.
    let endpoints = match (resolve(url).await, url.address(), fallback_ip) {
        (Ok(endpoints), ..) => endpoints,
        (Err(_), Address::Tcp { port, .. }, Some(ip)) => vec![Endpoint::Tcp(SocketAddr::new(ip, *port))],
        (Err(_), ..) => return AddressProbeResult::Unknown,
    };
    let probes = FuturesUnordered::new();
    for endpoint in endpoints {
        probes.push(probe_endpoint(client, url, endpoint, me));
    }
    first_process(probes).await
}

/// Returns the first process identified. Reports that nothing is listening only if all probes agree.
async fn first_process(mut probes: FuturesUnordered<impl Future<Output = AddressProbeResult>>) -> AddressProbeResult {
    let mut combined = AddressProbeResult::Nobody;
    while let Some(result) = probes.next().await {
        match result {
            AddressProbeResult::Process(_) => return result,
            AddressProbeResult::Nobody => {}
            AddressProbeResult::Unknown => combined = AddressProbeResult::Unknown,
        }
    }
    combined
}

async fn probe_endpoint(client: &HttpClient, url: &Url, endpoint: Endpoint, me: NodeId) -> AddressProbeResult {
    let socket = match endpoint.connect().await {
        Ok(socket) => socket,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => return AddressProbeResult::Nobody,
        Err(_) => return AddressProbeResult::Unknown,
    };
    let Ok(stream) = client.wrap_socket(url, socket).await else { return AddressProbeResult::Unknown };
    let Ok((mut sender, connection)) = http1::handshake(TokioIo::new(stream)).await else { return AddressProbeResult::Unknown };
    let request = Request::get(format!("{PROBE_PATH}/{me}")).header(HOST, authority(url)).body(Empty::<Bytes>::new());
    let Ok(request) = request else { return AddressProbeResult::Unknown };
    let mut response = pin!(sender.send_request(request));
    // The response may still be buffered when the connection closes.
    let response = tokio::select! {
        response = &mut response => response,
        _ = connection => response.await,
    };
    match response.map(|response| incarnation(response.headers())) {
        Ok(0) | Err(_) => AddressProbeResult::Unknown,
        Ok(incarnation) => AddressProbeResult::Process(incarnation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    async fn probe_host(host: &str, port: u16) -> AddressProbeResult {
        let url = Url::parse(&format!("http://{host}:{port}")).unwrap();
        AddressCheck::default().probe(&client(), &[url], || Some(LOCALHOST), NodeId(1)).await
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
        assert_eq!(probe_host("127.0.0.1", port).await, AddressProbeResult::Nobody);
    }

    #[tokio::test]
    async fn unresolvable_name_falls_back_to_caller_ip() {
        // Too long for a DNS label, so no name server is queried.
        let unresolvable = "m".repeat(64);
        let port = serve_once("x-quorate-incarnation: 2a\r\n").await;
        let url = Url::parse(&format!("http://{unresolvable}:{port}")).unwrap();
        let without_fallback = AddressCheck::default().probe(&client(), &[url], || None, NodeId(1)).await;
        assert_eq!(without_fallback, AddressProbeResult::Unknown);
        assert_eq!(probe_host(&unresolvable, port).await, AddressProbeResult::Process(42));
    }

    #[tokio::test]
    async fn unresponsive_url_does_not_hide_other_urls() {
        let silent = TcpListener::bind((LOCALHOST, 0)).await.unwrap();
        let ports = [silent.local_addr().unwrap().port(), serve_once("x-quorate-incarnation: 2a\r\n").await];
        let urls = ports.map(|port| Url::parse(&format!("http://127.0.0.1:{port}")).unwrap());
        assert_eq!(AddressCheck::default().probe(&client(), &urls, || None, NodeId(1)).await, AddressProbeResult::Process(42));
    }
}

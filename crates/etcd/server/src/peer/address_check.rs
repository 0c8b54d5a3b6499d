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
const PATIENCE: Duration = Duration::from_secs(1);
/// Lifetime of a cached result. A process opens its streams together, and a duplicate retries continually.
const FRESH: Duration = Duration::from_millis(100);
/// Not a valid etcd stream path. Every Quorate release rejects it and identifies its process in the response headers.
const WHO: &str = "/raft/stream/who";

/// A caller that retries for this long while the member's address is unresponsive cannot be a member that died just after
/// connecting.
const PERSISTENT: Duration = Duration::from_secs(2);

/// Probes one member's address, one probe at a time.
#[derive(Debug, Default)]
pub(crate) struct AddressCheck {
    last: tokio::sync::Mutex<Option<(Instant, AddressProbeResult)>>,
    /// The last incarnation rejected while the member's address was unresponsive, and the time of its first rejection.
    unproven: Mutex<Option<(u64, Instant)>>,
}

impl AddressCheck {
    /// Probes `urls` over new connections, since a pooled one may lead to a dead process. If a host name does not resolve, probes
    /// the address from `fallback_ip`, if any.
    pub(crate) async fn look(
        &self,
        client: &HttpClient,
        urls: &[Url],
        elsewhere: impl FnOnce() -> Option<IpAddr>,
        me: NodeId,
    ) -> AddressProbeResult {
        let mut last = self.last.lock().await;
        if let Some((_, home)) = last.filter(|(when, _)| when.elapsed() < FRESH) {
            return home;
        }
        let home = timeout(PATIENCE, look(client, urls, elsewhere(), me)).await.unwrap_or(AddressProbeResult::Unknown);
        *last = Some((Instant::now(), home));
        home
    }

    /// Returns whether `caller` has kept retrying while the member's address is unresponsive.
    pub(crate) fn persists(&self, caller: u64) -> bool {
        let mut unproven = self.unproven.lock().expect("lock poisoned");
        let since = match *unproven {
            Some((process, since)) if process == caller => since,
            _ => Instant::now(),
        };
        *unproven = Some((caller, since));
        since.elapsed() >= PERSISTENT
    }
}

/// Probes all URLs concurrently, so that an unreachable network does not hide a response on another.
async fn look(client: &HttpClient, urls: &[Url], elsewhere: Option<IpAddr>, me: NodeId) -> AddressProbeResult {
    let looks = FuturesUnordered::new();
    for url in urls {
        looks.push(look_at(client, url, elsewhere, me));
    }
    first_process(looks).await
}

async fn look_at(client: &HttpClient, url: &Url, elsewhere: Option<IpAddr>, me: NodeId) -> AddressProbeResult {
    // Kubernetes may publish a pod's DNS name only once it is ready, and a member is not ready until its peers accept it. In that
    // case, probe the advertised port at the caller's IP address.
    let endpoints = match (resolve(url).await, url.address(), elsewhere) {
        (Ok(endpoints), ..) => endpoints,
        (Err(_), Address::Tcp { port, .. }, Some(ip)) => vec![Endpoint::Tcp(SocketAddr::new(ip, *port))],
        (Err(_), ..) => return AddressProbeResult::Unknown,
    };
    let answers = FuturesUnordered::new();
    for endpoint in endpoints {
        answers.push(ask(client, url, endpoint, me));
    }
    first_process(answers).await
}

/// Returns the first process identified. Reports that nothing is listening only if all probes agree.
async fn first_process(mut answers: FuturesUnordered<impl Future<Output = AddressProbeResult>>) -> AddressProbeResult {
    let mut found = AddressProbeResult::Nobody;
    while let Some(home) = answers.next().await {
        match home {
            AddressProbeResult::Process(_) => return home,
            AddressProbeResult::Nobody => {}
            AddressProbeResult::Unknown => found = AddressProbeResult::Unknown,
        }
    }
    found
}

async fn ask(client: &HttpClient, url: &Url, endpoint: Endpoint, me: NodeId) -> AddressProbeResult {
    let socket = match endpoint.connect().await {
        Ok(socket) => socket,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => return AddressProbeResult::Nobody,
        Err(_) => return AddressProbeResult::Unknown,
    };
    let Ok(stream) = client.speak(url, socket).await else { return AddressProbeResult::Unknown };
    let Ok((mut sender, connection)) = http1::handshake(TokioIo::new(stream)).await else { return AddressProbeResult::Unknown };
    let request = Request::get(format!("{WHO}/{me}")).header(HOST, authority(url)).body(Empty::<Bytes>::new());
    let Ok(request) = request else { return AddressProbeResult::Unknown };
    let mut answer = pin!(sender.send_request(request));
    // The response may still be buffered when the connection closes.
    let answer = tokio::select! {
        answer = &mut answer => answer,
        _ = connection => answer.await,
    };
    match answer.map(|answer| incarnation(answer.headers())) {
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

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    async fn at(host: &str, port: u16) -> AddressProbeResult {
        let url = Url::parse(&format!("http://{host}:{port}")).unwrap();
        AddressCheck::default().look(&client(), &[url], || Some(HERE), NodeId(1)).await
    }

    fn client() -> HttpClient {
        HttpClient::new(tls::Connector::new(tls::Settings::default(), None).expect("default settings read no files"), PATIENCE)
    }

    /// Serves one request with the given response headers. Returns the port.
    async fn answering(headers: &'static str) -> u16 {
        let listener = TcpListener::bind((HERE, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let _ = socket.read(&mut [0; 1024]).await;
            let answer = format!("HTTP/1.1 412 Precondition Failed\r\n{headers}content-length: 0\r\n\r\n");
            socket.write_all(answer.as_bytes()).await.unwrap();
        });
        port
    }

    #[tokio::test]
    async fn a_process_says_which_it_is() {
        assert_eq!(at("127.0.0.1", answering("x-quorate-incarnation: 2a\r\n").await).await, AddressProbeResult::Process(42));
        assert_eq!(at("127.0.0.1", answering("").await).await, AddressProbeResult::Unknown, "a Go member or an unrelated server");
        let listener = TcpListener::bind((HERE, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        drop(listener);
        assert_eq!(at("127.0.0.1", port).await, AddressProbeResult::Nobody);
    }

    #[tokio::test]
    async fn a_name_that_nobody_knows_yet_is_looked_for_where_the_caller_is() {
        // Too long for a DNS label, so no name server is queried.
        let nowhere = "m".repeat(64);
        let port = answering("x-quorate-incarnation: 2a\r\n").await;
        let url = Url::parse(&format!("http://{nowhere}:{port}")).unwrap();
        let while_a_link_stands = AddressCheck::default().look(&client(), &[url], || None, NodeId(1)).await;
        assert_eq!(while_a_link_stands, AddressProbeResult::Unknown);
        assert_eq!(at(&nowhere, port).await, AddressProbeResult::Process(42));
    }

    #[tokio::test]
    async fn an_address_that_does_not_answer_hides_no_other() {
        let silent = TcpListener::bind((HERE, 0)).await.unwrap();
        let ports = [silent.local_addr().unwrap().port(), answering("x-quorate-incarnation: 2a\r\n").await];
        let urls = ports.map(|port| Url::parse(&format!("http://127.0.0.1:{port}")).unwrap());
        assert_eq!(AddressCheck::default().look(&client(), &urls, || None, NodeId(1)).await, AddressProbeResult::Process(42));
    }
}

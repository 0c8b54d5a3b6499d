//! The pod's port: its report for the other pods, and the probes of Kubernetes. No request changes anything.

use crate::args::MemberArgs;
use crate::poller::REPORT_PATH;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use reconciler::Report;
use runtime::web::{Body, full_response, text_response};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tls::{Acceptor, CertificateAndKeyPaths, HandshakeThread, Settings, Stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const BACKLOG: u32 = 1024;
/// Maximum number of connections. A further one closes the oldest, because a probe that has to wait gets the pod restarted.
const CONNECTIONS_MAX: usize = 256;
/// Timeout for a connection's only request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) struct PodState {
    pub(crate) report: watch::Receiver<Report>,
    pub(crate) is_hung: Arc<AtomicBool>,
}

/// Binds the port, and serves it on the current runtime.
pub(crate) fn open(args: &MemberArgs, pod: PodState) -> Result<(), String> {
    let tls = match (&args.cert_file, &args.key_file, &args.set.ca_file) {
        (Some(certificate), Some(key), _) => {
            let identity = Some(CertificateAndKeyPaths { certificate: certificate.clone(), key: key.clone() });
            let thread = HandshakeThread::start("pod").map_err(|error| format!("cannot start a thread: {error}"))?;
            Some(Acceptor::new(Settings { identity, ..Settings::default() }, thread).map_err(|error| error.to_string())?)
        }
        (_, _, Some(_)) => return Err("--ca-file makes the pods use TLS; also set --cert-file and --key-file".to_owned()),
        _ => None,
    };
    let port = args.set.port;
    let listener = cli::socket::bind((Ipv6Addr::UNSPECIFIED, port).into(), false).and_then(|socket| socket.listen(BACKLOG));
    let listener = listener.map_err(|error| format!("cannot listen on port {port}: {error}; choose another with --port"))?;
    tokio::spawn(accept(listener, tls, pod));
    Ok(())
}

async fn accept(listener: TcpListener, tls: Option<Acceptor>, pod: PodState) {
    let mut connections: VecDeque<JoinHandle<_>> = VecDeque::new();
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        connections.push_back(tokio::spawn(timeout(CONNECTION_TIMEOUT, serve(socket, peer.ip(), tls.clone(), pod.clone()))));
        if connections.len() > CONNECTIONS_MAX {
            connections.pop_front().iter().for_each(JoinHandle::abort);
        }
    }
}

async fn serve(socket: TcpStream, peer: IpAddr, tls: Option<Acceptor>, pod: PodState) -> Option<()> {
    let stream = match tls {
        Some(tls) => tls.accept(socket, peer, |socket| socket).await.ok()?.0,
        None => Stream::plain(socket),
    };
    let service = service_fn(|request| std::future::ready(Ok::<_, Infallible>(respond(request.uri().path(), &pod))));
    http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service).await.ok()
}

fn respond(path: &str, pod: &PodState) -> Response<Body> {
    let report = &*pod.report.borrow();
    match (path, &report.problem) {
        ("/livez", _) if pod.is_hung.load(Ordering::Relaxed) => {
            text_response(StatusCode::SERVICE_UNAVAILABLE, "the server is hung\n")
        }
        // A restart does not help a pod that waits, or a member without a quorum.
        ("/livez", _) | ("/readyz", None) => text_response(StatusCode::OK, "ok\n"),
        ("/readyz", Some(problem)) => text_response(StatusCode::SERVICE_UNAVAILABLE, &format!("{problem}\n")),
        (REPORT_PATH, _) => {
            full_response(StatusCode::OK, "application/json", &serde_json::to_string(report).expect("a report has no maps"))
        }
        _ => text_response(StatusCode::NOT_FOUND, "not found: this port serves /livez, /readyz and /pod\n"),
    }
}

//! The pod's port: its report for the other pods, and the probes of Kubernetes. No request changes
//! anything.

use crate::args::MemberArgs;
use crate::poller::REPORT_PATH;
use anyhow::{Context, Result, anyhow, bail};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use reconciler::Report;
use runtime::web::{
    Body, ConnectionPolicy, HttpHandler, PortSettings, accept_with, full_response, text_response,
};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tls::{Acceptor, CertificateAndKeyPaths, HandshakeThread, Settings};
use tokio::sync::watch;

const BACKLOG: u32 = 1024;
/// Maximum number of connections. A further one closes the oldest, because a probe that has to wait
/// gets the pod restarted.
const CONNECTIONS_MAX: usize = 256;
/// Timeout for a connection's only request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct PodState {
    pub(crate) report: watch::Receiver<Report>,
    pub(crate) is_hung: Arc<AtomicBool>,
}

/// Binds the port, and serves it on the current runtime.
pub(crate) fn open(args: &MemberArgs, pod: PodState) -> Result<()> {
    let tls = match (&args.cert_file, &args.key_file, &args.set.ca_file) {
        (Some(certificate), Some(key), _) => {
            let identity =
                Some(CertificateAndKeyPaths { certificate: certificate.clone(), key: key.clone() });
            let thread = HandshakeThread::start("pod").context("cannot start a thread")?;
            Some(Acceptor::new(Settings { identity, ..Settings::default() }, thread)?)
        }
        (_, _, Some(_)) => {
            bail!("--ca-file makes the pods use TLS; also set --cert-file and --key-file")
        }
        _ => None,
    };

    let port = args.set.port;
    let listener = cli::socket::bind((Ipv6Addr::UNSPECIFIED, port).into(), false)
        .and_then(|socket| socket.listen(BACKLOG));
    let listener = listener.map_err(|error| {
        anyhow!("cannot listen on port {port}: {error}; choose another with --port")
    })?;

    let policy = ConnectionPolicy::SingleRequest { timeout: CONNECTION_TIMEOUT };
    tokio::spawn(accept_with(
        listener,
        PortSettings { tls, connections_max: CONNECTIONS_MAX, policy },
        Arc::new(pod),
    ));
    Ok(())
}

impl HttpHandler for PodState {
    async fn handle(&self, request: Request<Incoming>) -> Response<Body> {
        respond(request.uri().path(), self)
    }
}

fn respond(path: &str, pod: &PodState) -> Response<Body> {
    let report = &*pod.report.borrow();
    match (path, &report.problem) {
        ("/livez", _) if pod.is_hung.load(Ordering::Relaxed) => {
            text_response(StatusCode::SERVICE_UNAVAILABLE, "the server is hung\n")
        }
        // A restart does not help a pod that waits, or a member without a quorum.
        ("/livez", _) | ("/readyz", None) => text_response(StatusCode::OK, "ok\n"),
        ("/readyz", Some(problem)) => {
            text_response(StatusCode::SERVICE_UNAVAILABLE, &format!("{problem}\n"))
        }
        (REPORT_PATH, _) => full_response(
            StatusCode::OK,
            "application/json",
            &serde_json::to_string(report).expect("a report has no maps"),
        ),
        _ => text_response(
            StatusCode::NOT_FOUND,
            "not found: this port serves /livez, /readyz and /pod\n",
        ),
    }
}

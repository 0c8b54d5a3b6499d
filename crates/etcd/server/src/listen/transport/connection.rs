//! The lifecycle of a client connection.

use super::chunk_aligned_writer::ChunkAlignedWriter;
use super::guards::Guards;
use super::metered_reader::{BufferedBytes, MeteredReader};
use super::router::PerConnectionRouter;
use super::{ClientPortApis, boxed};
use crate::config::Config;
use crate::listen::connections::Registration;
use crate::listen::limits::frozen::{FROZEN_TIME, harms_others};
use crate::listen::limits::{Budgets, SMALL_MESSAGE_BYTES};
use crate::listen::services::Services;
use crate::listen::services::observer::Client;
use crate::net::acceptor::{ClientCertificateUser, PortAcceptor, Schemes};
use crate::net::connection_slots::{ClientSlot, ClientSlots};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use http2::{ConnectionSettings, KeepAlive, PREFACE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use runtime::send_progress::idle_time;
use std::convert::Infallible;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tls::Stream;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::sync::watch as signal;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tracing::{debug, warn};
use usage::connections::Certificate;

/// Receive window per stream.
const STREAM_WINDOW: u32 = 256 << 10;
/// Receive window per connection. Memory limits apply first: requests that wait must not fill it,
/// because admitted ones need it too.
const CONNECTION_WINDOW: u32 = 1 << 30;
/// Minimum number of a connection's large requests that can wait. Each pins the initial window of
/// its stream.
const WAITING_REQUESTS_MIN: usize = 2048;
/// The maximum is the initial window of Go's gRPC.
const INITIAL_WINDOW_MAX: usize = 64 << 10;
/// Maximum size of a request's headers, as in Go's gRPC.
const HEADER_BYTES_MAX: u32 = 16 << 20;
/// Maximum size of an HTTP/1.1 request head, as in Go's net/http.
const HTTP1_HEAD_BYTES: usize = (1 << 20) + 4096;
/// Timeouts for a client over the connection limit: to send its request, and to receive the
/// response.
const OVER_LIMIT_TIMEOUT: Duration = Duration::from_millis(250);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a withdrawn member completes calls. Its streams would never end.
const WITHDRAWAL_DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// Serves client connections.
#[derive(Clone)]
pub(crate) struct ConnectionServer {
    pub(crate) acceptor: PortAcceptor,
    pub(crate) config: Arc<Config>,
    /// Set once the member has started.
    pub(crate) services: Arc<OnceLock<Services>>,
    pub(crate) closing: signal::Receiver<bool>,
    pub(crate) connected: mpsc::Sender<Infallible>,
    pub(crate) slots: Arc<ClientSlots>,
    pub(crate) budgets: Arc<Budgets>,
}

pub(crate) async fn serve(
    caller: (TcpStream, SocketAddr),
    slot: ClientSlot,
    (apis, schemes): (ClientPortApis, Schemes),
    server: ConnectionServer,
) {
    let ConnectionServer { acceptor, config, services, mut closing, connected, budgets, .. } =
        server;
    let descriptor = caller.0.as_raw_fd();
    let address = caller.1;
    let registration = services
        .get()
        .filter(|_| apis != ClientPortApis::MetricsOnly)
        .map(|services| services.ctx.connections.register(address));
    let activity = registration.as_ref().map(Registration::activity).unwrap_or_default();

    let handshake_timeout = if slot.is_over_limit() { OVER_LIMIT_TIMEOUT } else { Duration::MAX };
    // Boxed, like the HTTP/1.1 future below, so that an open gRPC connection retains the memory of
    // neither.
    let handshake = Box::pin(async {
        let (mut stream, identity) =
            acceptor.accept(caller, schemes, handshake_timeout, |socket| socket).await?;
        if let Some(certificate) = identity.certificate {
            let (subject, issuer) = (certificate.subject(), certificate.issuer());
            activity.set_certificate(Certificate::new(&subject, &issuer, certificate.expires()));
        }
        let user = identity.common_name.map(|name| ClientCertificateUser(name.into()));
        let first = timeout(handshake_timeout, first_bytes(&mut stream)).await.ok()?.ok()?;
        Some((stream, user, first))
    });
    let accepted = tokio::select! {
        accepted = handshake => accepted,
        () = closed(&mut closing) => None,
        () = activity.close_requested() => None,
    };
    let Some((stream, user, first)) = accepted else { return };

    // The certificate name identifies a user only if client certificates are required (etcd:
    // AuthInfoFromTLS).
    let user = if config.client_tls.require_client_certificate { user } else { None };
    if let Some(user) = &user {
        activity.set_user(&user.0);
    }
    let guards = Guards {
        apis,
        is_secure: stream.is_secure(),
        has_certificate_user: user.is_some(),
        is_over_limit: slot.is_over_limit(),
    };
    let client = Client { address, certificate_user: user };
    let budgets = budgets.for_new_connection();
    let router =
        Arc::new(PerConnectionRouter::new(services, guards, client, budgets, activity.clone()));

    let serving = async {
        if first == PREFACE {
            serve_http2(stream, &config, &router, &mut closing).await
        } else {
            Box::pin(serve_http1(first, stream, &router, &mut closing)).await
        }
    };
    tokio::select! {
        biased;
        result = serving => if let Err(error) = result {
            debug!(%error, "client connection closed with an error");
        },
        () = activity.close_requested() => {}
        () = harms_others(&router.budgets.responses, FROZEN_TIME, || idle_time(descriptor)) => {
            warn!(remote = %address, "disconnecting a client that is not reading: other clients wait for the memory of \
                 its responses");
        }
    }
    drop((registration, connected, slot));
}

/// Reads until the HTTP/2 preface is complete or the input diverges from it.
async fn first_bytes(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let mut first = vec![0; PREFACE.len()];
    let mut count = 0;
    while count < PREFACE.len() && PREFACE.starts_with(&first[..count]) {
        match stream.read(&mut first[count..]).await? {
            0 => break,
            read => count += read,
        }
    }
    first.truncate(count);
    Ok(first)
}

async fn serve_http2(
    stream: Stream,
    config: &Config,
    router: &Arc<PerConnectionRouter>,
    closing: &mut signal::Receiver<bool>,
) -> io::Result<()> {
    let pings = KeepAlive {
        interval: config.grpc_keepalive_interval,
        timeout: config.grpc_keepalive_timeout,
    };
    let initial_window = (router.budgets.request_bytes_max() / WAITING_REQUESTS_MIN)
        .clamp(SMALL_MESSAGE_BYTES, INITIAL_WINDOW_MAX);
    let settings = ConnectionSettings {
        stream_window: STREAM_WINDOW,
        withheld_window: STREAM_WINDOW - initial_window as u32,
        connection_window: CONNECTION_WINDOW,
        streams_max: config.max_concurrent_streams,
        head_bytes_max: HEADER_BYTES_MAX,
        // As in etcd, setting either value to 0 disables pings.
        pings: (!pings.interval.is_zero() && !pings.timeout.is_zero()).then_some(pings),
    };

    let routing = router.clone();
    let service = Box::new(move |head, body, responder| routing.call(head, body, responder));
    let mut connection = pin!(http2::Connection::new(Box::new(stream), settings, service));
    connection.limit_memory(router.budgets.buffers());
    if let Some(status) = router.starting() {
        // As with Go etcd, gRPC clients use their other endpoints meanwhile, or wait.
        connection.delay_handshake(Box::pin(async move { status.serving().await }));
    }

    drive_connection(connection, |connection| connection.get_mut().shut_down(), router, closing)
        .await
}

async fn serve_http1(
    first: Vec<u8>,
    stream: Stream,
    router: &Arc<PerConnectionRouter>,
    closing: &mut signal::Receiver<bool>,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let buffered = BufferedBytes::default();
    let reader = MeteredReader::new(
        Cursor::new(first).chain(reader),
        buffered.clone(),
        router.budgets.buffers(),
    );
    let writer = ChunkAlignedWriter(writer);
    let stream = Stream::plain(tokio::io::join(reader, writer));

    let service = service_fn(|request| {
        buffered.clear();
        let buffered = buffered.clone();
        let delivered = move |frame| {
            buffered.clear();
            frame
        };
        let response = router
            .clone()
            .route_http(boxed(request).map(|body| Body::new(body.map_frame(delivered))));
        async { Ok::<_, Infallible>(response.await) }
    });

    let mut http = http1::Builder::new();
    http.header_read_timeout(None).max_buf_size(HTTP1_HEAD_BYTES).max_headers(http2::FIELDS_MAX);
    let connection = pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
    drive_connection(connection, |connection| connection.graceful_shutdown(), router, closing)
        .await
        .map_err(io::Error::other)?;

    let Some((call, services)) = router.take_upgrade() else { return Ok(()) };
    let is_unary = call.is_unary(services);
    let mut call = pin!(call.run(services, &router.client, &buffered));
    tokio::select! {
        () = &mut call => {}
        () = router.withdrawn() => {}
        // Let a unary call finish, so that the client learns the outcome of its write.
        () = closed(closing) => if is_unary {
            let _ = timeout(DRAIN_TIMEOUT, call).await;
        }
    }
    Ok(())
}

/// Drives a connection. Shuts it down gracefully if the member stops or withdraws, or if the
/// connection is over the limit.
async fn drive_connection<E, C: Future<Output = Result<(), E>>>(
    mut connection: Pin<&mut C>,
    shut_down: fn(Pin<&mut C>),
    router: &PerConnectionRouter,
    closing: &mut signal::Receiver<bool>,
) -> Result<(), E> {
    let withdrawn = async {
        // A probe that connects during the withdrawal must be able to send its request.
        if router.withdrawn().now_or_never().is_some() {
            sleep(WITHDRAWAL_DRAIN_TIMEOUT).await;
        }
        router.withdrawn().await;
    };

    let drain_timeout = tokio::select! {
        biased;
        // GOAWAY must precede the end of the watch streams, or their clients reopen them on this
        // connection.
        () = closed(closing) => Duration::MAX,
        result = &mut connection => return result,
        () = withdrawn => WITHDRAWAL_DRAIN_TIMEOUT,
        () = router.dismissed() => DRAIN_TIMEOUT,
        // Serve one request, then close the connection.
        first_request = async { timeout(OVER_LIMIT_TIMEOUT, router.request_received.notified()).await }, if router.guards.is_over_limit => {
            if first_request.is_ok() { DRAIN_TIMEOUT } else { OVER_LIMIT_TIMEOUT }
        }
    };

    shut_down(connection.as_mut());
    timeout(drain_timeout, connection).await.unwrap_or(Ok(()))
}

/// Waits until the client ports are closed.
pub(crate) async fn closed(closing: &mut signal::Receiver<bool>) {
    // A dropped sender also means that the listeners are closed.
    let _ = closing.wait_for(|closing| *closing).await;
}

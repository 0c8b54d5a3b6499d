//! Binds a member's ports and serves the client API.
//!
//! ```text
//!   socket ──▶ transport ──▶ services ──▶ reads
//! ```
//!
//! - [`transport`] turns gRPC, JSON and WebSocket requests into protobuf messages, and serves the
//!   plain HTTP endpoints.
//! - [`services`] dispatches each call to its handler, whichever transport carried it.
//! - [`reads`] reads keys from the published view, and streams responses that are too large to
//!   buffer.
//!
//! Each layer imports only those to its right. All share [`context`], [`caller`], [`access`] and
//! [`limits`].

mod access;
mod caller;
mod connections;
mod context;
mod granted_locks;
mod limits;
mod reads;
mod services;
mod transport;

pub(crate) use context::ClientServiceContext;

use crate::config::Config;
use crate::error::StartError;
use crate::net::acceptor::{PortAcceptor, Schemes, TlsAcceptorsAndConnector};
use crate::net::address::{Listener, listen};
use crate::net::connection_slots::ClientSlots;
use crate::peer_port::{self, PeerPortState, StartGate};
use etcd_migrate::data_dir::inspect_data_dir;
use etcd_storage::layout::Contents;
use etcd_wire::url::{Address, Url};
use limits::Budgets;
use replica::Impairment;
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn;
use runtime::threads::spawn_parallel;
use services::Services;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tls::Connector;
use tokio::sync::{mpsc, watch as signal};
use tracing::warn;
use transport::ClientPortApis;
use transport::connection::{self, ConnectionServer, closed};

/// All sockets on which a member listens.
pub(crate) struct Listeners {
    gate: Arc<StartGate>,
    panic_watch: PanicWatch,
    clients: Mutex<Vec<ClientPortListener>>,
    connector: Connector,
    /// Expiry monitors for the client and peer certificates.
    expiry: [Option<tls::ExpiryMonitor>; 2],
    closing: signal::Sender<bool>,
    /// Each client connection holds a clone. Dropping the last one closes the `drained` channel.
    server: Mutex<Option<ConnectionServer>>,
    drained: tokio::sync::Mutex<mpsc::Receiver<Infallible>>,
}

/// A listening socket for clients.
struct ClientPortListener {
    listener: Listener,
    apis: ClientPortApis,
    schemes: Schemes,
}

impl Listeners {
    /// Binds the ports. Until [`Listeners::open`], peers are told to retry and clients wait.
    /// Liveness probes on a metrics port are served immediately, because members wait for each
    /// other during cluster startup.
    pub(crate) async fn bind(
        config: &Arc<Config>,
        panic_watch: &PanicWatch,
    ) -> Result<Listeners, StartError> {
        let gate = Arc::new(StartGate::new(matches!(
            inspect_data_dir(&config.data_dir),
            Ok(Contents::Empty)
        )));
        let separate = !config.listen_client_http_urls.is_empty();
        let url_groups = [
            (
                &config.listen_client_urls,
                if separate { ClientPortApis::GrpcOnly } else { ClientPortApis::All },
            ),
            (&config.listen_client_http_urls, ClientPortApis::HttpOnly),
            (&config.listen_metrics_urls, ClientPortApis::MetricsOnly),
        ];

        if let Some(address) = config.peer_source_address {
            runtime::peer_socket::set_source_address(address);
        }
        let peers = listen_all(&config.listen_peer_urls, config.reuse_port).await?;
        let mut clients = Vec::new();
        for (urls, apis) in url_groups {
            let listeners = listen_all(urls, config.reuse_port).await?;
            clients.extend(listeners.into_iter().map(|(listener, schemes)| ClientPortListener {
                listener,
                apis,
                schemes,
            }));
        }

        let TlsAcceptorsAndConnector { clients: acceptor, peers: peer_acceptor, connector } =
            TlsAcceptorsAndConnector::open(config)?;
        for (urls, _) in url_groups {
            check_certificate(urls, &acceptor, "--cert-file, --key-file")?;
        }
        check_certificate(
            &config.listen_peer_urls,
            &peer_acceptor,
            "--peer-cert-file, --peer-key-file",
        )?;

        for (listener, schemes) in peers {
            spawn(panic_watch.task(peer_port::serve(
                listener,
                schemes,
                peer_acceptor.clone(),
                gate.clone(),
            )));
        }

        let expiry = [acceptor.expiry(), peer_acceptor.expiry()];
        let (closing, closing_rx) = signal::channel(false);
        let (connected, drained) = mpsc::channel(1);
        let server = ConnectionServer {
            acceptor,
            config: config.clone(),
            services: Arc::default(),
            closing: closing_rx,
            connected,
            slots: Arc::new(ClientSlots::new(config.memory_limit)),
            budgets: Arc::new(Budgets::new(config)),
        };

        for port in clients.extract_if(.., |port| port.apis == ClientPortApis::MetricsOnly) {
            spawn(panic_watch.task(accept(port, server.clone())));
        }

        Ok(Listeners {
            gate,
            panic_watch: panic_watch.clone(),
            clients: Mutex::new(clients),
            connector,
            expiry,
            closing,
            server: Mutex::new(Some(server)),
            drained: tokio::sync::Mutex::new(drained),
        })
    }

    /// The TCP addresses bound for `listen_client_urls`. Must be called before [`Listeners::open`].
    pub(crate) fn client_addresses(&self) -> Vec<SocketAddr> {
        let ports = self.clients.lock().expect("the lock is not poisoned");
        let grpc = ports
            .iter()
            .filter(|port| matches!(port.apis, ClientPortApis::All | ClientPortApis::GrpcOnly));
        grpc.filter_map(|port| port.listener.local_address()).collect()
    }

    /// The connector for dialing peers.
    pub(crate) fn connector(&self) -> Connector {
        self.connector.clone()
    }

    /// The state of the peer port before [`Listeners::open`].
    pub(crate) fn start_gate(&self) -> &StartGate {
        &self.gate
    }

    /// Starts serving peers and clients.
    pub(crate) fn open(&self, peers: PeerPortState, clients: ClientServiceContext) {
        self.gate.open(peers);
        clients.metrics.certificates.set_monitors(self.expiry.clone());
        let listeners = std::mem::take(&mut *self.clients.lock().expect("lock is not poisoned"));
        let Some(server) = self.server.lock().expect("lock is not poisoned").clone() else {
            return;
        };
        let _ = server.services.set(Services::new(Arc::new(clients)));
        for port in listeners {
            spawn(self.panic_watch.task(accept(port, server.clone())));
        }
    }

    /// Stops accepting clients and gracefully shuts down their connections. Peer connections stay
    /// open until exit, because peers detect the exit by their closing.
    pub(crate) fn close(&self) {
        self.closing.send_replace(true);
        *self.server.lock().expect("lock is not poisoned") = None;
    }

    /// Waits, after [`Listeners::close`], until all clients have disconnected.
    pub(crate) async fn drained(&self) {
        let _ = self.drained.lock().await.recv().await;
    }
}

/// Binds all `urls`. An address listed with both http:// and https:// accepts both.
async fn listen_all(
    urls: &[Url],
    reuse_port: bool,
) -> Result<Vec<(Listener, Schemes)>, StartError> {
    // Bind `0.0.0.0` last, so that it leaves an IPv6 address with the same port to that address's
    // own URL.
    let mut urls = urls.to_vec();
    urls.sort_by_key(|url| matches!(url.address(), Address::Tcp { host, .. } if host == "0.0.0.0"));

    let mut listeners = Vec::new();
    for (index, url) in urls.iter().enumerate() {
        let same = |other: &&Url| other.address() == url.address();
        if urls[..index].iter().any(|other| same(&other)) {
            continue;
        }
        let schemes =
            urls.iter().filter(same).map(Schemes::of).fold(Schemes::of(url), Schemes::merge);
        listeners
            .extend(listen(url, reuse_port).await?.into_iter().map(|listener| (listener, schemes)));
    }
    Ok(listeners)
}

fn check_certificate(
    urls: &[Url],
    acceptor: &PortAcceptor,
    flags: &'static str,
) -> Result<(), StartError> {
    match urls.iter().find(|url| url.is_secure() && !acceptor.is_secure()) {
        Some(url) => Err(StartError::NoCertificate { url: url.to_string(), flags }),
        None => Ok(()),
    }
}

async fn accept(port: ClientPortListener, server: ConnectionServer) {
    let ClientPortListener { mut listener, apis, schemes } = port;
    // A metrics port stays open, so that probes learn the reason for a withdrawal.
    let status = match server.services.get() {
        Some(services) if apis != ClientPortApis::MetricsOnly => Some(&services.ctx.status),
        _ => None,
    };
    // Without one, liveness probes use this port. Its connections are then closed right after they
    // were accepted.
    let has_metrics_port = !server.config.listen_metrics_urls.is_empty();
    let closes_port = |withdrawal: Option<Impairment>| {
        withdrawal.is_some_and(|reason| has_metrics_port || !reason.is_recovery())
    };

    let mut closing = server.closing.clone();
    let management = status.and(server.config.managed.as_ref()).map(|managed| &managed.management);
    loop {
        let accepting = async {
            let caller = listener.accept().await?;
            let slot = server.slots.acquire(&caller.0).await;
            Ok((caller, slot))
        };
        let withdrawn = async {
            status?.wait_for_withdrawal(closes_port).await;
            status
        };
        let dismissed = async {
            management?.clients_dismissed().await;
            management
        };

        let accepted: io::Result<_> = tokio::select! {
            biased;
            () = closed(&mut closing) => return,
            Some(management) = dismissed => {
                listener = tokio::select! {
                    listener = listener.pause(server.config.reuse_port, management.clients_admitted()) => listener,
                    () = closed(&mut closing) => return,
                };
                continue;
            }
            Some(status) = withdrawn => {
                let reopened = status.wait_for_withdrawal(|withdrawal| !closes_port(withdrawal));
                listener = tokio::select! {
                    listener = listener.pause(server.config.reuse_port, reopened) => listener,
                    () = closed(&mut closing) => return,
                };
                continue;
            }
            accepted = accepting => accepted,
        };

        match accepted {
            Ok((caller, slot)) => {
                spawn_parallel(connection::serve(caller, slot, (apis, schemes), server.clone()));
            }
            Err(error) => {
                // Most likely out of file descriptors, which is transient.
                warn!(%error, "failed to accept client connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

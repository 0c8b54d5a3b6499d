//! The client port.

use super::halves::{self, Reader, Writer};
use super::{Clients, socket_task};
use crate::config::ClientPort;
use crate::error::StartError;
use crate::net::address::ReservedPort;
use crate::net::encryption::{ClientStream, ClientTls};
use crate::net::movable::MovablePort;
use runtime::descriptors::ClientDescriptors;
use runtime::task::spawn_local;
use runtime::withdrawal::{reopen, reserve_port};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tls::VerifiedPeerCertificate;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tracing::{error, info, warn};
use zookeeper_wire::config::HostPort;

/// Maximum connections on a TLS-enabled port that have neither finished the handshake nor sent
/// plaintext.
const HANDSHAKES_MAX: usize = 1000;
/// Maximum bytes that the kernel holds unsent for a client. By default it takes megabytes at once,
/// which hides a slow client's progress for many seconds, and delivers them long after the
/// session's lease has ended. Bytes in flight are not limited.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 64 << 10;
/// Delay after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts clients on the plaintext and TLS ports, and starts the tasks that maintain their
/// connections.
pub(crate) fn serve(
    clients: &Rc<Clients>,
    plain: Vec<ReservedPort>,
    secure: Vec<ReservedPort>,
) -> Result<(), StartError> {
    let core = &clients.core;
    let panic_watch = &clients.core.panic_watch;
    let tls = &core.config().client_tls;
    let plain_port_mode = tls
        .clone()
        .filter(|tls| tls.port_unification)
        .map_or(Encryption::None, Encryption::Optional);
    if let Some(tls) = tls {
        open(clients, ClientPort::Secure, secure, Encryption::Required(tls.clone()))?;
    }
    open(clients, ClientPort::Plaintext, plain, plain_port_mode)?;

    spawn_local(panic_watch.task(close_idle_connections(clients.clone())));
    spawn_local(panic_watch.task(super::availability::monitor(clients.clone())));
    spawn_local(panic_watch.task(sweep_watches(clients.clone())));
    spawn_local(panic_watch.task(super::kerberos_auth::dispatch_tokens(clients.clone())));
    Ok(())
}

/// Serves one port, at the addresses that were bound at startup and then at those of later
/// memberships.
fn open(
    clients: &Rc<Clients>,
    port: ClientPort,
    reserved: Vec<ReservedPort>,
    encryption: Encryption,
) -> Result<(), StartError> {
    let core = &clients.core;
    let backlog = core.config().client_backlog;
    let serve = {
        let clients = clients.clone();
        move |listener: TcpListener| {
            clients.bound_address(port).set(listener.local_addr().ok());
            spawn_local(clients.core.panic_watch.task(accept(
                clients.clone(),
                port,
                listener,
                encryption.clone(),
            )))
        }
    };

    let mut movable = MovablePort::new(port.name(), false, backlog, serve);
    match reserved
        .into_iter()
        .map(|reserved| reserved.listen(backlog))
        .collect::<Result<Vec<_>, _>>()
    {
        // In reverse, so that the first address is the one that the server reports.
        Ok(listeners) => listeners.into_iter().rev().for_each(|listener| movable.adopt(listener)),
        Err(error) if !core.config().is_reconfigured() => return Err(error),
        Err(_) => {}
    }
    let endpoints = clients.endpoints[port as usize].subscribe();
    spawn_local(core.panic_watch.task(movable.follow(endpoints, core.shared.recorders.clone())));
    Ok(())
}

impl Clients {
    /// Moves a port after a reconfig, and its clients stay connected. Without an endpoint, closes
    /// the port and disconnects them.
    pub(crate) fn move_port(&self, port: ClientPort, endpoint: Option<HostPort>) {
        if port == ClientPort::Secure && self.core.config().client_tls.is_none() {
            self.core.shared.recorders.set_port_bound(port.name(), endpoint.is_none());
            if let Some(endpoint) = endpoint {
                error!(
                    "Error reconfiguring secure client port: cannot serve {endpoint}, because this \
                     server has no usable TLS settings: set ssl.keyStore.location and \
                     ssl.trustStore.location, and restart it"
                );
            }
            return;
        }

        if endpoint.is_none() {
            info!("closing the {} port, which the membership no longer has", port.name());
            self.bound_address(port).set(None);
            self.sockets.borrow().shut_down(port);
        }
        self.endpoints[port as usize].send_replace(Vec::from_iter(endpoint));
    }

    /// Whether a reconfig has removed the port. Its listener and pending handshakes may still
    /// deliver a connection.
    pub(super) fn is_closed(&self, port: ClientPort) -> bool {
        self.endpoints[port as usize].borrow().is_empty()
    }

    fn bound_address(&self, port: ClientPort) -> &Cell<Option<SocketAddr>> {
        match port {
            ClientPort::Plaintext => &self.core.client_address,
            ClientPort::Secure => &self.core.secure_client_address,
        }
    }
}

/// The TLS mode of a client port.
#[derive(Clone)]
enum Encryption {
    None,
    Optional(ClientTls),
    Required(ClientTls),
}

/// Number of pending handshakes per IP address.
type HandshakesPerIp = Rc<RefCell<HashMap<IpAddr, usize>>>;

/// One connection counted in a `HandshakesPerIp`.
struct HandshakeCountGuard(HandshakesPerIp, IpAddr);

impl HandshakeCountGuard {
    /// Returns `None` if `address` has reached `limit`. A limit of 0 means unlimited.
    fn new(counts: &HandshakesPerIp, address: IpAddr, limit: usize) -> Option<HandshakeCountGuard> {
        let mut per_ip = counts.borrow_mut();
        let count = per_ip.entry(address).or_default();
        if limit > 0 && *count >= limit {
            return None;
        }
        *count += 1;
        Some(HandshakeCountGuard(counts.clone(), address))
    }
}

impl Drop for HandshakeCountGuard {
    fn drop(&mut self) {
        let HandshakeCountGuard(counts, address) = self;
        let mut counts = counts.borrow_mut();
        if let Some(count) = counts.get_mut(address) {
            *count -= 1;
            if *count == 0 {
                counts.remove(address);
            }
        }
    }
}

async fn accept(
    clients: Rc<Clients>,
    port: ClientPort,
    mut listener: TcpListener,
    encryption: Encryption,
) {
    if let Ok(address) = listener.local_addr() {
        match encryption {
            Encryption::None => info!(%address, "listening for clients"),
            Encryption::Optional(_) => info!(%address, "listening for clients (TLS and plaintext)"),
            Encryption::Required(_) => info!(%address, "listening for clients (TLS)"),
        }
    }

    let encryption = Rc::new(encryption);
    let handshake_permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let handshakes_per_ip = Rc::default();
    let descriptors = ClientDescriptors::new(0);
    let mut stopping = clients.stopping.subscribe();
    let mut withdrawal = clients.withdrawal.subscribe();
    if clients.core.config().management.is_some() {
        listener = pause(&clients, listener).await;
    }

    loop {
        let accepted = tokio::select! {
            _ = stopping.wait_for(|&stopping| stopping) => return,
            _ = withdrawal.wait_for(Option::is_some) => None,
            accepted = listener.accept() => Some(accepted),
        };
        let Some(accepted) = accepted else {
            listener = tokio::select! {
                _ = stopping.wait_for(|&stopping| stopping) => return,
                listener = pause(&clients, listener) => listener,
            };
            continue;
        };

        match accepted {
            Ok((stream, address)) if !descriptors.admit(&stream) => {
                clients.on_descriptors_exhausted(address, descriptors)
            }
            Ok((stream, address)) => {
                let _ = stream.set_nodelay(true);
                #[cfg(target_os = "linux")]
                let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
                let (tls, is_optional) = match &*encryption {
                    Encryption::None => {
                        let halves = match &clients.threads {
                            Some(threads) => {
                                halves::from_mailbox(threads.serve(stream, address, None))
                            }
                            None => halves::from_stream(ClientStream::Plain(stream)),
                        };
                        spawn_local(socket_task::serve(
                            clients.clone(),
                            port,
                            halves,
                            address,
                            None,
                        ));
                        continue;
                    }
                    Encryption::Optional(tls) => (tls.clone(), true),
                    Encryption::Required(tls) => (tls.clone(), false),
                };

                // Limit pending handshakes per address, so that idle connections cannot starve
                // other clients.
                let per_ip_limit = clients.core.config().max_client_connections as usize;
                let Some(guard) =
                    HandshakeCountGuard::new(&handshakes_per_ip, address.ip(), per_ip_limit)
                else {
                    continue;
                };
                let permit = tokio::select! {
                    _ = stopping.wait_for(|&stopping| stopping) => return,
                    permit = handshake_permits.clone().acquire_owned() => permit,
                };

                let clients = clients.clone();
                spawn_local(async move {
                    let result = handshake(&clients, stream, address, tls, is_optional).await;
                    drop((permit, guard));
                    match result {
                        Ok((halves, certificate)) => {
                            socket_task::serve(clients, port, halves, address, certificate).await
                        }
                        Err(error) => clients.on_handshake_failed(address, &error),
                    }
                });
            }
            Err(error) => {
                warn!(%error, "failed to accept a client connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Refuses connections while the server is withdrawn, or its pod admits no clients.
async fn pause(clients: &Clients, listener: TcpListener) -> TcpListener {
    let address = listener.local_addr().expect("a listener is bound");
    drop(listener);
    let reservation = reserve_port(address, false);
    if let Some(management) = &clients.core.config().management {
        management.clients_admitted().await;
    }
    let _ = clients.withdrawal.subscribe().wait_for(Option::is_none).await;
    drop(reservation);
    reopen(|| async { ReservedPort::new(address)?.listen(clients.core.config().client_backlog) })
        .await
}

/// Performs the TLS handshake in the task that will own the socket.
async fn handshake(
    clients: &Clients,
    socket: TcpStream,
    address: SocketAddr,
    tls: ClientTls,
    is_optional: bool,
) -> io::Result<((Reader, Writer), Option<VerifiedPeerCertificate>)> {
    let Some(threads) = &clients.threads else {
        let (stream, certificate) = tls.accept(socket, address, is_optional).await?;
        return Ok((halves::from_stream(stream), certificate));
    };
    let mailbox = threads.serve(socket, address, Some((tls, is_optional)));
    let halves = halves::from_mailbox(mailbox.clone());
    Ok((halves, poll_fn(|context| mailbox.poll_handshake(context)).await?))
}

/// Removes the watches of disconnected clients in batches, yielding between them.
async fn sweep_watches(clients: Rc<Clients>) {
    loop {
        clients.cleanup_needed.notified().await;
        while clients.sweep() {
            yield_now().await;
        }
    }
}

/// Closes idle connections twice per tick.
async fn close_idle_connections(clients: Rc<Clients>) {
    let mut ticks =
        tokio::time::interval((clients.core.config().tick / 2).max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut stopping = clients.stopping.subscribe();
    loop {
        tokio::select! {
            _ = stopping.wait_for(|&stopping| stopping) => return,
            _ = ticks.tick() => clients.close_idle(),
        }
    }
}
